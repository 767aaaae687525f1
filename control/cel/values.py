"""CEL's runtime values: Python's JSON types, plus the few that JSON lacks.

A CEL int is a Python int, a double is a float, a map is a dict and a list is a list. Unlike in
Python, a boolean never equals a number.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from holdfast.control.cel.errors import EvaluationError
from holdfast.control.cel.types import (
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    DYN,
    INT,
    NULL,
    STRING,
    TIMESTAMP,
    TYPE,
    UINT,
    CelType,
    list_of,
    map_of,
    optional_of,
)

Value: TypeAlias = Any  # None, bool, int, UInt, float, str, bytes, list, dict, or a class below
INT_MAX = 2**63 - 1
UINT_MAX = 2**64 - 1
TIME_MIN = -62135596800 * 10**9  # the start of the year 1, in Unix nanoseconds
TIME_MAX = 253402300800 * 10**9 - 1  # the end of the year 9999


class UInt(int):
    """An unsigned integer, such as `1u`."""


@dataclass(frozen=True, slots=True, order=True)
class CelDuration:
    """A CEL duration, in nanoseconds."""

    nanos: int


@dataclass(frozen=True, slots=True, order=True)
class CelTimestamp:
    """A CEL timestamp, in nanoseconds since the Unix epoch."""

    nanos: int
    utc_offset_s: int = field(default=0, compare=False)  # the UTC offset as written, in seconds


@dataclass(frozen=True, slots=True)
class CelOptional:
    """A CEL optional, as from `optional.of(value)`. The empty optional is NOTHING."""

    value: Value
    present: bool = True


NOTHING = CelOptional(None, present=False)


class LazyObject:
    """An object with the fields `names`, whose values `read` computes on access."""

    def __init__(self, read: Callable[[str], Value], names: frozenset[str]) -> None:
        self.read, self.names = read, names


_TYPES: dict[type, CelType] = {
    type(None): NULL,
    bool: BOOL,
    int: INT,
    UInt: UINT,
    float: DOUBLE,
    str: STRING,
    bytes: BYTES,
    list: list_of(),
    dict: map_of(DYN, DYN),
    CelDuration: DURATION,
    CelTimestamp: TIMESTAMP,
    CelOptional: optional_of(),
    CelType: TYPE,
    LazyObject: DYN,
}
_NUMBERS = (int, float)


def type_of(value: Value) -> CelType:
    return _TYPES.get(type(value)) or value.cel_type


def type_of_class(python: type) -> CelType:
    """Return the CEL type of the values whose Python class is `python`."""
    return _TYPES.get(python) or python.cel_type  # type: ignore[attr-defined]


def equal(one: Value, other: Value) -> bool:
    """Implement CEL equality. Numbers compare across types; other differing types are unequal."""
    value_class, other_class = type(one), type(other)
    if value_class is other_class:
        if value_class is list:
            return len(one) == len(other) and all(map(equal, one, other))
        if value_class is dict:
            return len(one) == len(other) and all(
                key in other and equal(value, other[key]) for key, value in one.items()
            )
        if value_class is CelOptional:
            return one.present == other.present and equal(one.value, other.value)
        return bool(one == other)
    if value_class is bool or other_class is bool:
        return False
    return isinstance(one, _NUMBERS) and isinstance(other, _NUMBERS) and one == other


def compare(value: Value, other: Value) -> int:
    """Return -1, 0 or 1. Raise EvaluationError if the values cannot be ordered."""
    if value != value or other != other:  # only NaN differs from itself
        raise EvaluationError("NaN is neither less nor greater than a number")
    try:
        return int(value > other) - int(value < other)
    except TypeError:
        raise EvaluationError(f"{type_of(value)} and {type_of(other)} have no order") from None


def size(value: Value) -> int:
    """Return the size used for costs: the length of a string, bytes, list or map, or else 1."""
    return len(value) if isinstance(value, str | bytes | list | dict) else 1


def nested_size(value: Value) -> int:
    """Return the number of values nested inside the elements of `value`, for comparison costs."""
    if type(value) is dict:
        value = value.values()
    elif type(value) is not list:
        return 0
    return sum(
        len(element) + nested_size(element)
        for element in value
        if type(element) is dict or type(element) is list
    )


def find(container: dict[Value, Value], key: Value) -> Value:
    """Look up a map key, matching numbers across types. Raises KeyError."""
    if type(key) is str:
        return container[key]
    if type(key) not in (bool, int, UInt, float):
        raise KeyError(key)
    value = container[key]
    # In Python, True finds the key 1 and vice versa. In CEL, a boolean never equals a number.
    if (type(key) is bool) != any(
        type(candidate) is bool and candidate == key for candidate in container
    ):
        raise KeyError(key)
    return value
