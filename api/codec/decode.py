"""Decoding of JSON trees into protobuf messages, reporting each error with its field path.

A tree is parsed JSON: plain dicts, lists and scalars. Each message type gets a table from JSON name
to setter, built on first use. Type checks are left to the protobuf library wherever its checks are
strict enough. Fields that Kubernetes' JSON would omit stay unset, so the result is already
normalized.

`FORMS` has the types with a special JSON form, such as Quantity and Time, and `ALTERNATIVES` has
the union types. A `pointer` field is one that is a pointer in Go, so that unset differs from zero.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable
from functools import cache
from typing import Any, TypeVar, cast

from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message

from holdfast.api.codec import decode_errors
from holdfast.api.codec.decode_errors import Location
from holdfast.api.codec.fields import (
    ALTERNATIVES,
    Cardinality,
    FieldRules,
    JsonForm,
    fields_of,
    has_type,
)
from holdfast.api.codec.special_types import (
    FORMS,
    ZERO_QUANTITY,
    SpecialForm,
    WrongTypeError,
    json_text,
)
from holdfast.api.errors import Cause
from holdfast.api.meta.v1.custom_pb2 import CustomObject

M = TypeVar("M", bound=Message)
Setter = Callable[[Any, Any, Location, list[Cause]], None]
# A row describes how to decode one field. It holds the field name, the JSON type that can be
# assigned directly, whether "" and false are assigned too, and a setter for everything else.
Row = tuple[str, type | None, bool, Setter | None]

_TYPES: dict[JsonForm, type] = {JsonForm.STRING: str, JsonForm.BOOLEAN: bool, JsonForm.INTEGER: int}
_FORMS_BY_TYPE: dict[type | None, JsonForm] = {kind: form for form, kind in _TYPES.items()}


def map_entry_setter(
    special: SpecialForm | None, form: JsonForm
) -> Callable[[Any, Any, object], None]:
    """Return a function that sets one entry of a protobuf map from a JSON value.

    `form` is the JSON type of the map's values. If the values are messages with a JSON form of
    their own, such as Quantity, `special` describes that form and `form` is ignored. As in Go,
    null is the zero value.
    """
    if special is None:
        read = _MAP_VALUE_READERS.get(form, _read_text)

        def put_scalar(target: Any, key: Any, item: object) -> None:
            target[key] = read(item)

        return put_scalar
    fill = special.read

    def put_message(target: Any, key: Any, item: object) -> None:
        child = target[key]  # indexing creates the entry in a map of messages
        if item is not None:
            fill(child, item)

    return put_message


def _read_text(value: object) -> str:
    if value is None:
        return ""
    if type(value) is not str:
        raise WrongTypeError(JsonForm.STRING, value)
    return value


def read_bytes(value: object) -> bytes:
    """Decode a base64 string. Raises ValueError."""
    if value is None:
        return b""
    if type(value) is not str:
        raise WrongTypeError(JsonForm.BYTES, value)
    try:
        text = value.replace("\n", "").replace("\r", "").encode("ascii")
        return base64.b64decode(text, validate=True)
    except (binascii.Error, UnicodeEncodeError):
        raise ValueError("expected base64 text, got something else") from None


_MAP_VALUE_READERS: dict[JsonForm, Callable[[object], Any]] = {
    JsonForm.STRING: _read_text,
    JsonForm.BYTES: read_bytes,
}


def from_json(
    message_type: type[M], tree: Any, *, strict: bool = True, path: str = ""
) -> tuple[M, list[Cause]]:
    """Decode a JSON tree as `message_type`, and return the message and the errors in the tree.

    An object's apiVersion and kind are ignored, and null counts as absent. `path` is prefixed to
    the field paths of the errors.

    If `strict` is true, all errors are returned and the message lacks the faulty fields; the caller
    should reject it. Otherwise unknown fields are returned as warnings, and an invalid value raises
    ApiError (BadRequest).
    """
    message = message_type()
    causes: list[Cause] = []
    location = (None, path) if path else None
    if isinstance(message, CustomObject):
        _fill_custom(message, tree, location, causes)
    else:
        _fill(message, tree, _rows(message_type.DESCRIPTOR), location, causes)
    if not strict:
        errors = [cause for cause in causes if not decode_errors.is_unknown(cause)]
        if errors:
            raise decode_errors.refusal(errors)
    return message, causes


def _fill_custom(
    message: CustomObject, tree: Any, location: Location | None, causes: list[Cause]
) -> None:
    """Decode a custom resource: parse its metadata, and keep the rest as JSON."""
    if type(tree) is not dict:
        decode_errors.wrong_type("object", tree, location, causes)
        return
    envelope = {key: tree[key] for key in ("metadata", "apiVersion", "kind") if key in tree}
    _fill(message, envelope, _custom_rows(), location, causes)
    if isinstance(tree.get("apiVersion"), str):
        message.version = tree["apiVersion"].rpartition("/")[2]
    rest = {key: value for key, value in tree.items() if key not in envelope}
    try:
        message.json = json_text(rest)
    except ValueError as error:
        decode_errors.record_value_error(error, rest, (location, ""), causes)


@cache
def _custom_rows() -> dict[str, Row]:
    rows = _rows(CustomObject.DESCRIPTOR)
    return {key: rows[key] for key in ("metadata", "apiVersion", "kind")}


def _fill(
    message: Any, tree: Any, rows: dict[str, Row], location: Location | None, causes: list[Cause]
) -> bool:
    """Set the fields of `message` from `tree`, using the `rows` of its type.

    Returns True if a field was definitely set, which makes the message present in its parent.
    """
    if type(tree) is not dict:
        decode_errors.wrong_type("object", tree, location, causes)
        return False
    is_set = False
    for key, value in tree.items():
        row = rows.get(key)
        if row is None:
            decode_errors.unknown(rows, key, location, causes)
            continue
        if value is None:
            continue
        name, scalar_type, keeps_empty, setter = row
        if setter is not None:
            setter(message, value, (location, key), causes)
        elif type(value) is scalar_type and (value or keeps_empty):
            try:
                setattr(message, name, value)
                is_set = True
            except ValueError:
                decode_errors.wrong_value(
                    decode_errors.why_rejected(value), (location, key), causes
                )
        elif type(value) is not scalar_type:
            decode_errors.wrong_type(_FORMS_BY_TYPE[scalar_type], value, (location, key), causes)
    return is_set


@cache  # one table per message type
def _rows(descriptor: Descriptor) -> dict[str, Row]:
    rows: dict[str, Row] = {}
    for field in fields_of(descriptor):
        if field.inline and field.message is not None:
            for key, row in _rows(field.message).items():
                rows[key] = ("", None, False, _inline(field.name, row))
            continue
        setter = _setter(field)
        scalar_type = None if setter else _TYPES[field.form]
        rows[field.json] = (field.name, scalar_type, field.pointer, setter)
    if has_type(descriptor):
        rows.setdefault("apiVersion", ("", None, False, _ignore))
        rows.setdefault("kind", ("", None, False, _ignore))
    return rows


def _setter(field: FieldRules) -> Setter | None:
    """Return the setter for a field, or None if its value can be assigned directly."""
    special = FORMS.get(field.message.full_name) if field.message is not None else None
    if field.many is Cardinality.MAP and field.message is not None and special is None:
        return _map_of_messages(field)
    if field.many is Cardinality.MAP:
        return _map(field, special)
    if field.many is Cardinality.LIST and field.message is None:
        return _list_of_scalars(field)
    if field.many is Cardinality.LIST:
        return _list_of_special(field, special) if special else _list(field)
    if special is not None:
        return _special(field, special)
    if field.message is not None and field.message.full_name in ALTERNATIVES:
        return _alternatives(field)
    if field.form is JsonForm.MESSAGE:
        return _message(field)
    if field.form is JsonForm.NUMBER:
        return _number(field)
    if field.accepts_number:
        return _string_or_number(field)
    return _bytes(field) if field.form is JsonForm.BYTES else None


def _ignore(_message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
    """Check that apiVersion or kind is a string, and discard it."""
    if type(value) is not str:
        decode_errors.wrong_type(JsonForm.STRING, value, location, causes)


def _inline(name: str, row: Row) -> Setter:
    """Return a setter that applies `row` to the inlined message in the field `name`."""
    inner_setter = row[3]

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        child, key = getattr(message, name), cast(str, location[1])
        if inner_setter is not None:
            inner_setter(child, value, location, causes)
        else:
            _fill(child, {key: value}, {key: row}, location[0], causes)

    return put


def _message(field: FieldRules) -> Setter:
    assert field.message is not None
    name, pointer, descriptor = field.name, field.pointer, field.message
    rows: dict[str, Row] | None = None  # built on first use

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        nonlocal rows
        if rows is None:
            rows = _rows(descriptor)
        child = getattr(message, name)
        if not _fill(child, value, rows, location, causes) and pointer:
            child.SetInParent()

    return put


def _alternatives(field: FieldRules) -> Setter:
    """Return the setter for a union such as JSONSchemaPropsOrBool."""
    name = field.name

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        child = getattr(message, name)
        child.SetInParent()
        _choose(child, value, location, causes)

    return put


def _choose(child: Any, value: Any, location: Location, causes: list[Cause]) -> None:
    """Set the alternative of the union `child` that matches the JSON value's type."""
    fields = child.DESCRIPTOR.fields_by_name
    if type(value) is dict:
        child.schema.SetInParent()
        _fill(child.schema, value, _rows(child.schema.DESCRIPTOR), location, causes)
        if "allows" in fields:
            child.allows = True
    elif type(value) is bool and "allows" in fields:
        child.allows = value
    elif type(value) is list and "property" in fields:
        child.property.extend(item for item in value if type(item) is str)
    elif type(value) is list and "jSONSchemas" in fields:
        for index, item in enumerate(value):
            schema = child.jSONSchemas.add()
            _fill(schema, item, _rows(schema.DESCRIPTOR), (location, index), causes)
    else:
        decode_errors.wrong_type("object", value, location, causes)


def _map_of_messages(field: FieldRules) -> Setter:
    assert field.message is not None
    name, descriptor = field.name, field.message
    is_union = descriptor.full_name in ALTERNATIVES

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        if type(value) is not dict:
            decode_errors.wrong_type(Cardinality.MAP, value, location, causes)
            return
        target = getattr(message, name)
        for key, item in value.items():
            try:
                child = target[key]  # indexing creates the entry in a map of messages
            except ValueError as error:
                decode_errors.record_value_error(error, key, (location, f"[{key}]"), causes)
                continue
            if item is None:
                continue
            if is_union:
                _choose(child, item, (location, f"[{key}]"), causes)
            else:
                _fill(child, item, _rows(descriptor), (location, f"[{key}]"), causes)

    return put


def _number(field: FieldRules) -> Setter:
    name, pointer = field.name, field.pointer

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        if type(value) not in (int, float):
            decode_errors.wrong_type(JsonForm.NUMBER, value, location, causes)
        elif value or pointer:
            setattr(message, name, value)

    return put


def _string_or_number(field: FieldRules) -> Setter:
    name = field.name

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        if type(value) in (int, float):
            setattr(message, name, repr(value))
        else:
            _fill(message, {location[1]: value}, {field.json: plain}, location[0], causes)

    plain: Row = (name, str, field.pointer, None)
    return put


def _special(field: FieldRules, form: SpecialForm) -> Setter:
    name, pointer, read = field.name, field.pointer, form.read
    empty = _empty_bytes(field)

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        child = getattr(message, name)
        if pointer:
            child.SetInParent()
        _read(read, child, value, location, causes)
        if not pointer and child.SerializeToString() == empty:
            message.ClearField(name)

    return put


def _empty_bytes(field: FieldRules) -> bytes:
    """Return the serialized value that equals an absent message: empty, or a zero quantity."""
    assert field.message is not None
    return ZERO_QUANTITY if field.message.name == "Quantity" else b""


def _list(field: FieldRules) -> Setter:
    assert field.message is not None
    name, descriptor = field.name, field.message
    rows: dict[str, Row] | None = None  # built on first use

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        nonlocal rows
        if rows is None:
            rows = _rows(descriptor)
        if type(value) is not list:
            decode_errors.wrong_type(Cardinality.LIST, value, location, causes)
            return
        add = getattr(message, name).add
        for index, item in enumerate(value):
            _fill(add(), item, rows, (location, index), causes)

    return put


def _list_of_special(field: FieldRules, form: SpecialForm) -> Setter:
    name, read = field.name, form.read

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        if type(value) is not list:
            decode_errors.wrong_type(Cardinality.LIST, value, location, causes)
            return
        for index, item in enumerate(value):
            child = getattr(message, name).add()
            if item is not None or not form.takes_null:
                _read(read, child, item, (location, index), causes)

    return put


def _list_of_scalars(field: FieldRules) -> Setter:
    name, expected, item_type = field.name, field.form, _TYPES[field.form]

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        if type(value) is not list:
            decode_errors.wrong_type(Cardinality.LIST, value, location, causes)
            return
        append = getattr(message, name).append
        for index, item in enumerate(value):
            if type(item) is not item_type:
                decode_errors.wrong_type(expected, item, (location, index), causes)
                continue
            try:
                append(item)
            except ValueError:
                decode_errors.wrong_value(
                    decode_errors.why_rejected(item), (location, index), causes
                )

    return put


def _map(field: FieldRules, form: SpecialForm | None) -> Setter:
    """Return the setter for a map. As in Go, a null entry becomes the type's zero value."""
    name, put_entry = field.name, map_entry_setter(form, field.form)

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        if type(value) is not dict:
            decode_errors.wrong_type(Cardinality.MAP, value, location, causes)
            return
        target = getattr(message, name)
        for key, item in value.items():
            try:
                put_entry(target, key, item)
            except ValueError as error:
                decode_errors.record_value_error(error, item, (location, f"[{key}]"), causes)

    return put


def _bytes(field: FieldRules) -> Setter:
    name, pointer = field.name, field.pointer

    def put(message: Any, value: Any, location: Location, causes: list[Cause]) -> None:
        def assign(target: Any, value: Any) -> None:
            data = read_bytes(value)
            if data or pointer:
                setattr(target, name, data)

        _read(assign, message, value, location, causes)

    return put


def _read(
    read: Callable[[Any, Any], None],
    target: Any,
    value: Any,
    location: Location,
    causes: list[Cause],
) -> None:
    """Call `read(target, value)`, and record an error if the value is null or is rejected."""
    try:
        if value is None:
            raise WrongTypeError("a value", value)
        read(target, value)
    except ValueError as error:
        decode_errors.record_value_error(error, value, location, causes)
