"""Read the fields of the JSON messages that the page sends, and convert gRPC messages for it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

import orjson
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from holdfast.api.errors import ApiError, Reason

TEXT_CHARACTERS_MAX = 4096
TEXTS_MAX = 300


class JsonFields:
    """A JSON object from the page. Its methods raise ApiError (BadRequest) naming the field."""

    def __init__(self, tree: Any, name: str = "the request") -> None:
        if not isinstance(tree, dict):
            raise ApiError(Reason.BAD_REQUEST, f"{name} must be a JSON object")
        self.tree: dict[str, Any] = tree

    @classmethod
    def parse(cls, data: bytes) -> JsonFields:
        """Parse JSON text."""
        try:
            return cls(orjson.loads(data))
        except orjson.JSONDecodeError:
            raise ApiError(Reason.BAD_REQUEST, "the request is not valid JSON") from None

    def text(self, name: str, characters_max: int = TEXT_CHARACTERS_MAX) -> str:
        """Return a string field, or "" if it is absent."""
        value = self.tree.get(name)
        if value is None:
            return ""
        if not isinstance(value, str) or len(value) > characters_max:
            message = f"{name} must be a string of at most {characters_max} characters"
            raise ApiError(Reason.BAD_REQUEST, message)
        return value

    def required_text(self, name: str) -> str:
        """Return a string field that must not be empty."""
        if not (value := self.text(name)):
            raise ApiError(Reason.BAD_REQUEST, f"{name} is required")
        return value

    def texts(self, name: str) -> list[str]:
        """Return a field that lists strings, or an empty list if it is absent."""
        values = self.tree.get(name, [])
        if not isinstance(values, list) or len(values) > TEXTS_MAX:
            message = f"{name} must be a list of at most {TEXTS_MAX} strings"
            raise ApiError(Reason.BAD_REQUEST, message)
        return [JsonFields({name: value}).required_text(name) for value in values]

    def integer(self, name: str, lowest: int, highest: int, default: int) -> int:
        """Return an integer field, whose range includes both bounds."""
        value = self.tree.get(name, default)
        if type(value) is not int or not lowest <= value <= highest:
            message = f"{name} must be a whole number from {lowest} to {highest}"
            raise ApiError(Reason.BAD_REQUEST, message)
        return value

    def flag(self, name: str) -> bool:
        """Return a boolean field, or False if it is absent."""
        value = self.tree.get(name, False)
        if not isinstance(value, bool):
            raise ApiError(Reason.BAD_REQUEST, f"{name} must be true or false")
        return value


def message_tree(message: Message) -> dict[str, Any]:
    """Return a gRPC message as the page expects it.

    Unlike in protobuf's JSON mapping, 64-bit integers are numbers, bytes are text, and fields with
    default values are present. orjson writes NaN as null.
    """
    tree: dict[str, Any] = {}
    for field in message.DESCRIPTOR.fields:
        if field.has_presence and not message.HasField(field.name):
            continue
        value = getattr(message, field.name)
        if field.message_type is not None and field.message_type.GetOptions().map_entry:
            value_field = field.message_type.fields_by_name["value"]
            tree[field.json_name] = {str(key): _value(value_field, value[key]) for key in value}
        elif field.is_repeated:
            tree[field.json_name] = [_value(field, item) for item in value]
        else:
            tree[field.json_name] = _value(field, value)
    return tree


def _value(field: Any, value: Any) -> Any:
    if field.type == FieldDescriptor.TYPE_MESSAGE:
        return message_tree(value)
    return value.decode(errors="replace") if isinstance(value, bytes) else value
