"""Message types with a special JSON representation, such as Quantity, Time and IntOrString.

`FORMS` has a reader and a writer for each type. The encoder and the decoder consult it before they
treat a message as a JSON object.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

import orjson

from holdfast.api.meta.v1 import meta_pb2 as meta
from holdfast.api.values import times

INT32_MIN, INT32_MAX = -(2**31), 2**31 - 1
STRING = 1  # the value of IntOrString.type for a string; 0 means an integer
# Quantity{string: "0"}, which Go writes for an unset quantity.
ZERO_QUANTITY = b"\x0a\x010"

JSON_TYPE_NAMES = {
    dict: "object",
    list: "array",
    str: "string",
    bool: "boolean",
    int: "number",
    float: "number",
    type(None): "null",
}


class WrongTypeError(ValueError):
    """A JSON value has the wrong type for its field. The message names both types."""

    def __init__(self, expected: str, value: object) -> None:
        super().__init__(f"expected {expected}, got {json_type_name(value)}")


def json_type_name(value: object) -> str:
    """Return the name of a value's JSON type."""
    return JSON_TYPE_NAMES.get(type(value), type(value).__name__)


class SpecialForm(NamedTuple):
    """The JSON representation of one message type."""

    write: Callable[[Any], Any]
    """Converts a message to a JSON value."""
    read: Callable[[Any, Any], None]
    """Fills an empty message from a non-null JSON value.

    It raises WrongTypeError or ValueError for a bad value. The message may then be partly filled.
    """
    takes_null: bool = False
    """Whether null in a list is an empty message rather than an error."""


def _text(value: object) -> str:
    if type(value) is not str:
        raise WrongTypeError("string", value)
    return value


def _write_quantity(message: meta.Quantity) -> str:
    return message.string or "0"


def _read_quantity(message: meta.Quantity, value: object) -> None:
    from holdfast.api.values import quantity

    if type(value) is str:
        message.string = quantity.canonical(value.strip())
    elif type(value) in (int, float):
        message.string = quantity.canonical(repr(value))
    else:
        raise WrongTypeError("quantity", value)


def _write_time(message: meta.Time) -> str | None:
    seconds = message.seconds
    if seconds == times.ZERO_S or not (seconds or message.HasField("seconds")):
        return None
    return times.time_text(seconds)


def _read_time(message: meta.Time, value: object) -> None:
    seconds, _ = times.parse_time(_text(value))
    if seconds != times.ZERO_S:
        message.seconds = seconds


def _write_micro_time(message: meta.MicroTime) -> str | None:
    seconds = message.seconds
    if seconds == times.ZERO_S or not (seconds or message.HasField("seconds")):
        return None
    return times.micro_time_text(seconds, message.nanos)


def _read_micro_time(message: meta.MicroTime, value: object) -> None:
    seconds, nanos = times.parse_time(_text(value))
    if seconds != times.ZERO_S:
        message.seconds = seconds
        if nanos >= 1000:
            message.nanos = nanos // 1000 * 1000


def _write_duration(message: meta.Duration) -> str:
    return times.duration_text(message.duration)


def _read_duration(message: meta.Duration, value: object) -> None:
    nanoseconds = times.parse_duration(_text(value))
    if nanoseconds:
        message.duration = nanoseconds


def _write_int_or_string(message: meta.IntOrString) -> int | str:
    return message.strVal if message.type == STRING else message.intVal


def _read_int_or_string(message: meta.IntOrString, value: object) -> None:
    if type(value) is str:
        message.type = STRING
        if value:
            message.strVal = value
    elif type(value) is int:
        if not INT32_MIN <= value <= INT32_MAX:
            raise ValueError(f"{value} is out of range for a 32-bit integer")
        if value:
            message.intVal = value
    else:
        raise WrongTypeError("integer or string", value)


def number(value: float) -> float:
    """Return a whole float as an integer, as Go's JSON encoder writes it."""
    return int(value) if value.is_integer() and abs(value) < 2**63 else value


def _write_raw(message: meta.RawExtension) -> Any:
    return orjson.loads(message.raw) if message.raw else None


def _read_raw(message: meta.RawExtension, value: object) -> None:
    message.raw = _json(value)


def _write_fields(message: meta.FieldsV1) -> Any:
    return orjson.loads(message.Raw) if message.Raw else None


def _read_fields(message: meta.FieldsV1, value: object) -> None:
    if type(value) is not dict:
        raise WrongTypeError("object", value)
    message.Raw = _json(value)


def json_text(tree: dict[str, Any]) -> bytes:
    """Serialize a tree canonically, with sorted keys and Go's number formats. Raises ValueError."""
    try:
        return orjson.dumps(_normalize_numbers(tree), option=orjson.OPT_SORT_KEYS)
    except orjson.JSONEncodeError as error:
        raise ValueError(f"cannot be stored as JSON: {error}") from None


def _normalize_numbers(value: Any) -> Any:
    """Return a JSON value with its numbers as Go would write them."""
    if type(value) is dict:
        return {key: _normalize_numbers(item) for key, item in value.items()}
    if type(value) is list:
        return [_normalize_numbers(item) for item in value]
    if type(value) is float:
        return number(value)
    return float(value) if type(value) is int and not -(2**63) <= value < 2**63 else value


def _json(value: object) -> bytes:
    try:
        return orjson.dumps(value)
    except orjson.JSONEncodeError as error:
        raise ValueError(f"cannot be stored as JSON: {error}") from None


def _write_items(message: Any) -> list[str] | None:
    return list(message.items) or None


def _read_items(message: Any, value: object) -> None:
    if type(value) is not list:
        raise WrongTypeError("array", value)
    for item in value:
        message.items.append(_text(item))


_ITEMS = SpecialForm(_write_items, _read_items)
FORMS: Mapping[str, SpecialForm] = {
    "holdfast.api.meta.v1.Quantity": SpecialForm(_write_quantity, _read_quantity),
    "holdfast.api.meta.v1.Time": SpecialForm(_write_time, _read_time),
    "holdfast.api.meta.v1.MicroTime": SpecialForm(_write_micro_time, _read_micro_time),
    "holdfast.api.meta.v1.Duration": SpecialForm(_write_duration, _read_duration),
    "holdfast.api.meta.v1.IntOrString": SpecialForm(_write_int_or_string, _read_int_or_string),
    "holdfast.api.meta.v1.RawExtension": SpecialForm(_write_raw, _read_raw),
    "holdfast.api.meta.v1.FieldsV1": SpecialForm(_write_fields, _read_fields),
    "holdfast.api.meta.v1.Verbs": _ITEMS,
    "holdfast.api.apiextensions.v1.JSON": SpecialForm(_write_raw, _read_raw, takes_null=True),
    "holdfast.api.authentication.v1.ExtraValue": _ITEMS,
    "holdfast.api.authorization.v1.ExtraValue": _ITEMS,
    "holdfast.api.certificates.v1.ExtraValue": _ITEMS,
}
