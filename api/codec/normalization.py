"""Normalization of messages, so that equal objects have equal deterministic bytes.

Go's protobuf encoders write every non-pointer field, including "", 0 and empty messages, whereas
JSON clients omit them. The server calls `normalize` once on each incoming object to clear such
fields, so that template hashes and change detection can compare bytes.

Most messages have nothing to clear, which can be seen without visiting their fields. An empty value
is a zero byte on the wire, so only fields that contain a zero byte are inspected. A message that
does need clearing is walked completely.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import cache
from typing import Any, NamedTuple

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from holdfast.api.codec.fields import Cardinality, FieldRules, JsonForm, fields_of
from holdfast.api.codec.protowire import read_varint, tag_number, value_span
from holdfast.api.codec.special_types import ZERO_QUANTITY


class NormalizationRule(NamedTuple):
    """How normalization treats a field."""

    clears: bool
    """Whether the field is cleared when it is empty."""
    message: Descriptor | None
    """The message type to descend into, if any."""


KEEP = NormalizationRule(False, None)
"""The rule for a field that is neither cleared nor descended into."""


def normalize(message: Message, data: bytes | None = None) -> None:
    """Clear, in place, the empty fields that Kubernetes' JSON treats as absent.

    Pointer fields that are set, list elements and map entries are always kept. Quantities are not
    rewritten; only JSON decoding makes them canonical. If you have the bytes that the message was
    parsed from, pass them as `data` to save a serialization.
    """
    if data is None:
        data = message.SerializeToString()
    has_empties = 0 in data and _holds_empties(data, 0, len(data), _tags(message.DESCRIPTOR))
    if has_empties or data.find(ZERO_QUANTITY) >= 0:
        _clear(message)


def _holds_empties(data: bytes, offset: int, end: int, tags: dict[int, NormalizationRule]) -> bool:
    """Return whether `data[offset:end]`, a valid serialized message, has a field to clear."""
    zero_offset = data.find(0, offset, end)
    while zero_offset >= 0:
        # Skip fields until `tag` is the one that contains the zero byte.
        tag = data[offset]
        offset += 1
        if tag > 127:
            tag, offset = read_varint(data, offset - 1)
        start, stop = value_span(data, offset, tag & 7)
        if stop > zero_offset:
            clears, child_descriptor = tags.get(tag, KEEP)
            if clears and stop - offset == 1:  # the zero byte is the field's whole value or length
                return True
            if child_descriptor is not None and _holds_empties(
                data, start, stop, _tags(child_descriptor)
            ):
                return True
            zero_offset = data.find(0, stop, end)
        offset = stop
    return False


@cache  # one table per message type
def _tags(descriptor: Descriptor) -> dict[int, NormalizationRule]:
    """Return the rules of a message type by wire tag."""
    return {tag_number(field): rule for field, rule in _rules(descriptor).items()}


@cache  # one table per message type
def _rules(descriptor: Descriptor) -> dict[FieldDescriptor, NormalizationRule]:
    """Return the rules of the fields that may need clearing."""
    rules = {field.descriptor: _rule(descriptor, field) for field in fields_of(descriptor)}
    return {field: rule for field, rule in rules.items() if rule is not KEEP}


def _rule(owner: Descriptor, field: FieldRules) -> NormalizationRule:
    if field.many is Cardinality.MAP or (owner.name in _TIMES and field.name == "seconds"):
        return KEEP
    clears = field.many is Cardinality.ONE and not field.pointer
    if field.form is JsonForm.MESSAGE:
        return NormalizationRule(clears, field.message)
    return NormalizationRule(True, None) if clears else KEEP


# In these types, an explicit 0 seconds means 1970, whereas an absent value means no time.
_TIMES = ("Time", "MicroTime")


def _clear(message: Any) -> None:
    """Clear the empty fields of a message recursively."""
    rules = _rules(message.DESCRIPTOR)
    for field, value in message.ListFields():
        clears, child_descriptor = rules.get(field, KEEP)
        if child_descriptor is None:
            if clears and not value:
                message.ClearField(field.name)
        elif field.is_repeated:
            for item in value:
                _clear(item)
        else:
            _clear(value)
            if clears and _is_empty(value, child_descriptor):
                message.ClearField(field.name)


def _is_empty(message: Message, descriptor: Descriptor) -> bool:
    data = message.SerializeToString()
    return not data or (descriptor.name == "Quantity" and data == ZERO_QUANTITY)
