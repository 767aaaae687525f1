"""Per-field encoding rules, read once from each message's descriptor.

The field options in holdfast/api/meta/v1/rules.proto carry what Go's struct tags express: which
fields are inlined, which are omitted when empty, and which are pointers. The encoder, the decoder,
normalization and patches all get them from this module.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from functools import cache

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from holdfast.api.meta.v1 import rules_pb2

ALWAYS = rules_pb2.Empty.ALWAYS  # The field option behind `FieldRules.always`.
OMIT_ZERO = rules_pb2.Empty.OMIT_ZERO  # The field option behind `FieldRules.omit_zero`.


class JsonForm(StrEnum):
    """The JSON type of a value. The enum's values appear in error messages."""

    STRING = "string"
    BOOLEAN = "boolean"
    INTEGER = "integer"
    NUMBER = "number"
    BYTES = "base64 string"
    MESSAGE = "object"


class Cardinality(StrEnum):
    """Whether a field holds one value, a list or a map."""

    ONE = "one"
    LIST = "array"
    MAP = "object"


_FORMS = {
    FieldDescriptor.TYPE_STRING: JsonForm.STRING,
    FieldDescriptor.TYPE_BOOL: JsonForm.BOOLEAN,
    FieldDescriptor.TYPE_INT32: JsonForm.INTEGER,
    FieldDescriptor.TYPE_INT64: JsonForm.INTEGER,
    FieldDescriptor.TYPE_DOUBLE: JsonForm.NUMBER,
    FieldDescriptor.TYPE_BYTES: JsonForm.BYTES,
    FieldDescriptor.TYPE_MESSAGE: JsonForm.MESSAGE,
}
ALTERNATIVES = tuple(
    f"holdfast.api.apiextensions.v1.JSONSchemaPropsOr{other}"
    for other in ("Array", "Bool", "StringArray")
)
"""Union messages, whose JSON is that of whichever field is set."""

# Templates are the only objects with metadata that have no apiVersion and kind.
_TEMPLATES = ("TemplateSpec", "ClaimTemplate")


@dataclass(frozen=True, slots=True)
class FieldRules:
    """The encoding rules for one field of a message."""

    descriptor: FieldDescriptor
    name: str
    json: str
    """The field's name in JSON."""
    form: JsonForm
    """The JSON type of the value, of a list's elements or of a map's values."""
    many: Cardinality
    """Whether the field is a single value, a list or a map."""
    message: Descriptor | None
    """The message type of those values, or None for scalars."""
    inline: bool
    """Whether JSON puts the message's fields directly into the parent."""
    pointer: bool
    """Whether an unset field differs from a zero value, as with a Go pointer."""
    always: bool
    """Whether JSON includes the field even when it is empty."""
    omit_zero: bool
    """Whether JSON omits an empty message."""
    patch_strategy: str
    """The strategy for strategic merge patches."""
    patch_key: str
    """The merge key for strategic merge patches."""
    accepts_number: bool
    """Whether a string may also be written as a number."""


@cache  # one entry per message type
def fields_of(descriptor: Descriptor) -> tuple[FieldRules, ...]:
    """Return the fields of a message type in declaration order."""
    return tuple(_field(field) for field in descriptor.fields)


@cache
def json_fields(descriptor: Descriptor) -> dict[str, FieldRules]:
    """Return the fields of a message type by JSON name, including those of inlined messages."""
    rules: dict[str, FieldRules] = {}
    for field in fields_of(descriptor):
        if field.inline and field.message is not None:
            rules.update(json_fields(field.message))
        else:
            rules[field.json] = field
    return rules


@cache
def has_type(descriptor: Descriptor) -> bool:
    """Return whether the message is an API object or list, which has apiVersion and kind."""
    metadata = descriptor.fields_by_name.get("metadata")
    return (
        metadata is not None
        and metadata.message_type is not None
        and metadata.message_type.name in ("ObjectMeta", "ListMeta")
        and not descriptor.name.endswith(_TEMPLATES)
    )


def _field(field: FieldDescriptor) -> FieldRules:
    rules = field.GetOptions().Extensions[rules_pb2.rules]
    element, cardinality = field, Cardinality.LIST if field.is_repeated else Cardinality.ONE
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        element, cardinality = field.message_type.fields_by_name["value"], Cardinality.MAP
    return FieldRules(
        descriptor=field,
        name=field.name,
        json=field.json_name,
        form=_FORMS[element.type],
        many=cardinality,
        message=element.message_type,
        inline=rules.inline,
        pointer=rules.pointer,
        always=rules.empty == ALWAYS,
        omit_zero=rules.empty == OMIT_ZERO,
        patch_strategy=rules.patch_strategy,
        patch_key=rules.patch_key,
        accepts_number=rules.accepts_number,
    )
