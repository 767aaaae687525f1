"""Decode the protobuf bytes of an object that a client sent, and normalize the message.

Protobuf accepts unknown fields and rejects other input without saying where the problem is. This
module rejects invalid UTF-8, unknown fields and malformed bytes with an error that names the field.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from google.protobuf.message import DecodeError

from holdfast.api import codec
from holdfast.api.codec.protowire import MalformedWireError, checked_field
from holdfast.api.errors import ApiError, Reason

DEPTH_MAX = 100


def decode(message_type: type[Any], data: bytes) -> Any:
    """Return the decoded message. Raises ApiError BadRequest, which names the invalid field.

    An unknown field is rejected rather than stored and ignored.
    """
    try:
        message = message_type.FromString(data)
    except DecodeError:
        raise _malformed_error(
            message_type, data, "it is not valid protobuf for that kind"
        ) from None
    message.DiscardUnknownFields()
    # A different size means unknown fields, or only a different encoding of the known ones.
    if message.ByteSize() != len(data) and _has_unknown(message_type, data):
        raise _malformed_error(message_type, data, "it has an unknown field")
    codec.normalize(message, data)
    return message


def _malformed_error(message_type: type[Any], data: bytes, fallback: str) -> ApiError:
    """Return the BadRequest error. `fallback` is its reason if no invalid field can be found."""
    kind = message_type.DESCRIPTOR.name
    reason = describe_first(message_type.DESCRIPTOR, data) or fallback
    return ApiError(Reason.BAD_REQUEST, f"the {kind} sent is malformed: {reason}", kind)


def _has_unknown(message_type: type[Any], data: bytes) -> bool:
    """Return whether a message has unknown fields at any depth."""
    message = message_type.FromString(data)
    size = message.ByteSize()
    message.DiscardUnknownFields()
    return bool(message.ByteSize() != size)


def describe_first(descriptor: Any, data: bytes) -> str:
    """Describe the first problem, such as "metadata.name: invalid UTF-8", or return "" if none."""
    return _walk(descriptor, memoryview(data), "", 0)


def _walk(descriptor: Any, data: memoryview, path: str, depth: int) -> str:
    fields = descriptor.fields_by_number
    location = path or descriptor.name
    if depth > DEPTH_MAX:
        return f"{location}: nested deeper than {DEPTH_MAX} levels"
    offset = 0
    while offset < len(data):
        try:
            field_number, content, offset = checked_field(data, offset)
        except MalformedWireError as error:
            return f"{location}: {error}"
        field = fields.get(field_number)
        if field is None:
            return f"{location}: unknown field number {field_number}"
        if content is None:
            continue
        field_path = f"{path}.{field.name}" if path else str(field.name)
        problem = ""
        if field.type == field.TYPE_STRING:
            problem = _utf8_problem(content, field_path)
        elif field.type == field.TYPE_MESSAGE:
            problem = _walk(field.message_type, content, field_path, depth + 1)
        if problem:
            return problem
    return ""


def _utf8_problem(content: memoryview, path: str) -> str:
    try:
        bytes(content).decode()
    except UnicodeDecodeError as error:
        return f"{path}: invalid UTF-8 at byte {error.start}"
    return ""
