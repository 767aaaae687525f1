"""Protobuf wire format primitives, for code that joins, splits or inspects unparsed messages.

This is the only module that reads or writes tags, varints and lengths. A field is a tag (field
number and wire type) followed by a value: a varint, 4 or 8 bytes, or a length and that many bytes.
See protobuf's encoding guide.

`read_varint`, `value_span` and `first_field_end` trust their input, which the protobuf library must
have written or parsed. Use `checked_field` for untrusted bytes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any

from google.protobuf.descriptor import FieldDescriptor

VARINT, FIXED64, LENGTH, FIXED32 = 0, 1, 2, 5
_FIXED_BYTES = {FIXED64: 8, FIXED32: 4}
_VARINT_BITS = 64
_CONTINUED_DIGITS = tuple(bytes((digit | 0x80,)) for digit in range(0x80))
_WIRE_TYPES: dict[int, int] = {
    FieldDescriptor.TYPE_STRING: LENGTH,
    FieldDescriptor.TYPE_BYTES: LENGTH,
    FieldDescriptor.TYPE_MESSAGE: LENGTH,
    FieldDescriptor.TYPE_DOUBLE: FIXED64,
    FieldDescriptor.TYPE_FIXED64: FIXED64,
    FieldDescriptor.TYPE_SFIXED64: FIXED64,
    FieldDescriptor.TYPE_FLOAT: FIXED32,
    FieldDescriptor.TYPE_FIXED32: FIXED32,
    FieldDescriptor.TYPE_SFIXED32: FIXED32,
}


class MalformedWireError(ValueError):
    """The bytes end in the middle of a field, or are not protobuf."""


def tag_number(field: Any) -> int:
    """Return the tag of a field descriptor as an integer. Packed fields are not supported."""
    number: int = field.number
    return number << 3 | _WIRE_TYPES.get(field.type, VARINT)


def tag(message: Any, name: str) -> bytes:
    """Return the encoded tag of the field `name` of a message type."""
    return encode_varint(tag_number(message.DESCRIPTOR.fields_by_name[name]))


def encode_varint(number: int) -> bytes:
    """Encode a non-negative integer as a varint."""
    if number <= 0x7F:
        return bytes((number,))
    return _CONTINUED_DIGITS[number & 0x7F] + _encode_upper_digits(number >> 7)


_encode_upper_digits = lru_cache(maxsize=256)(encode_varint)
"""Revisions have many digits, and successive ones share all but the lowest."""


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return the varint at offset `at` of trusted bytes, and the offset after it."""
    byte = data[at]
    at += 1
    if byte < 128:
        return byte, at
    value, shift = byte & 127, 7
    while True:
        byte = data[at]
        at += 1
        value |= (byte & 127) << shift
        if byte < 128:
            return value, at
        shift += 7


def value_span(data: bytes, at: int, wire_type: int) -> tuple[int, int]:
    """Return the start and end offsets of a field's value. `at` is the offset after the tag."""
    if wire_type == LENGTH:
        length = data[at]
        if length < 128:
            return at + 1, at + 1 + length
        length, at = read_varint(data, at)
        return at, at + length
    if wire_type == VARINT:
        stop = at
        while data[stop] > 127:
            stop += 1
        return at, stop + 1
    # Protobuf's deprecated groups occur only as unknown fields. The value of a group's tag is
    # treated as empty, so the group's fields are read as the fields that follow.
    return at, at + _FIXED_BYTES.get(wire_type, 0)


def first_field_end(data: bytes) -> int:
    """Return the offset at which a message's first field ends.

    That field must be length-delimited and have a one-byte tag.
    """
    length, offset = read_varint(data, 1)
    return offset + length


def checked_field(data: memoryview, at: int) -> tuple[int, memoryview | None, int]:
    """Read the field at offset `at` of untrusted bytes.

    Returns the field number, the value if it is length-delimited (otherwise None), and the offset
    of the next field. Raises `MalformedWireError`.
    """
    tag, at = _checked_varint(data, at)
    number, wire_type = tag >> 3, tag & 7
    if wire_type == VARINT:
        return number, None, _checked_varint(data, at)[1]
    if wire_type == LENGTH:
        length, at = _checked_varint(data, at)
        end = at + length
        if end > len(data):
            raise MalformedWireError("the bytes end within a field")
        return number, data[at:end], end
    size = _FIXED_BYTES.get(wire_type)
    if size is None or at + size > len(data):
        raise MalformedWireError("the bytes are not a protobuf message")
    return number, None, at + size


def _checked_varint(data: memoryview, offset: int) -> tuple[int, int]:
    value = shift = 0
    while offset < len(data) and shift < _VARINT_BITS:
        byte = data[offset]
        offset += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, offset
        shift += 7
    raise MalformedWireError("the bytes are not a protobuf message")
