"""CEL's arithmetic and comparison operators, `in`, indexing and `size`.

Operators are declared under CEL's internal names, such as `_+_`, `@in` and `_[_]`. In a signature,
`A` and `B` stand for any type. The parameters `one` and `other` are the left and right operands.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

from holdfast.control.cel.errors import EvaluationError
from holdfast.control.cel.functions.library import CelLibrary, constant_cost
from holdfast.control.cel.values import (
    INT_MAX,
    NOTHING,
    TIME_MAX,
    TIME_MIN,
    UINT_MAX,
    CelDuration,
    CelOptional,
    CelTimestamp,
    UInt,
    Value,
    compare,
    equal,
    find,
    nested_size,
    size,
)

library = CelLibrary()


def checked_int(number: int) -> int:
    """Return `number`, or raise EvaluationError if it overflows a signed 64-bit integer."""
    if not -INT_MAX - 1 <= number <= INT_MAX:
        raise EvaluationError("the result is outside the range of an int")
    return number


def checked_uint(number: int) -> UInt:
    """Return `number` as a uint, or raise EvaluationError if it is out of range."""
    if not 0 <= number <= UINT_MAX:
        raise EvaluationError("the result is outside the range of a uint")
    return UInt(number)


def checked_timestamp(nanos: int, utc_offset: int = 0) -> CelTimestamp:
    """Return a timestamp, or raise EvaluationError if it is outside the years 1 to 9999.

    `nanos` is the time since the Unix epoch, and `utc_offset` is in seconds.
    """
    if not TIME_MIN <= nanos <= TIME_MAX:
        raise EvaluationError("the time is outside the years 1 to 9999")
    return CelTimestamp(nanos, utc_offset)


def _concatenation_cost(arguments: Sequence[Value]) -> int:
    return math.ceil((size(arguments[0]) + size(arguments[1])) * 0.1)


def _ordering_cost(arguments: Sequence[Value]) -> int:
    return math.ceil(min(size(arguments[0]), size(arguments[1])) * 0.1)


def _equality_cost(arguments: Sequence[Value]) -> int:
    """Return the cost of `==`. Unlike in Kubernetes, values nested in elements count too."""
    return _ordering_cost(arguments) + min(nested_size(arguments[0]), nested_size(arguments[1]))


def _search_cost(arguments: Sequence[Value]) -> int:
    return size(arguments[1]) + nested_size(arguments[1])


@library.function("_+_", "int, int -> int")
def add(one: int, other: int) -> int:
    return checked_int(one + other)


@library.function("_+_", "uint, uint -> uint")
def add_unsigned(one: int, other: int) -> UInt:
    return checked_uint(one + other)


@library.function("_+_", "double, double -> double")
def add_doubles(one: float, other: float) -> float:
    return one + other


@library.function(
    "_+_",
    "string, string -> string",
    "bytes, bytes -> bytes",
    "list(A), list(A) -> list(A)",
    cost=_concatenation_cost,
)
def concatenate(one: Any, other: Any) -> Any:
    return one + other


@library.function("_+_", "duration, duration -> duration")
def add_durations(one: CelDuration, other: CelDuration) -> CelDuration:
    return CelDuration(checked_int(one.nanos + other.nanos))


@library.function("_+_", "timestamp, duration -> timestamp", "duration, timestamp -> timestamp")
def add_to_time(one: CelTimestamp | CelDuration, other: CelTimestamp | CelDuration) -> CelTimestamp:
    return checked_timestamp(one.nanos + other.nanos)


@library.function("_-_", "int, int -> int")
def subtract(one: int, other: int) -> int:
    return checked_int(one - other)


@library.function("_-_", "uint, uint -> uint")
def subtract_unsigned(one: int, other: int) -> UInt:
    return checked_uint(one - other)


@library.function("_-_", "double, double -> double")
def subtract_doubles(one: float, other: float) -> float:
    return one - other


@library.function("_-_", "duration, duration -> duration", "timestamp, timestamp -> duration")
def subtract_times(
    one: CelTimestamp | CelDuration, other: CelTimestamp | CelDuration
) -> CelDuration:
    return CelDuration(checked_int(one.nanos - other.nanos))


@library.function("_-_", "timestamp, duration -> timestamp")
def subtract_from_time(one: CelTimestamp, other: CelDuration) -> CelTimestamp:
    return checked_timestamp(one.nanos - other.nanos)


@library.function("_*_", "int, int -> int")
def multiply(one: int, other: int) -> int:
    return checked_int(one * other)


@library.function("_*_", "uint, uint -> uint")
def multiply_unsigned(one: int, other: int) -> UInt:
    return checked_uint(one * other)


@library.function("_*_", "double, double -> double")
def multiply_doubles(one: float, other: float) -> float:
    return one * other


def _quotient(dividend: int, divisor: int) -> int:
    """Divide, truncating towards zero as Go does."""
    if divisor == 0:
        raise EvaluationError("an integer cannot be divided by zero")
    quotient = abs(dividend) // abs(divisor)
    return quotient if (dividend < 0) == (divisor < 0) else -quotient


@library.function("_/_", "int, int -> int")
def divide(one: int, other: int) -> int:
    return checked_int(_quotient(one, other))


@library.function("_/_", "uint, uint -> uint")
def divide_unsigned(one: int, other: int) -> UInt:
    return UInt(_quotient(one, other))


@library.function("_/_", "double, double -> double")
def divide_doubles(one: float, other: float) -> float:
    if other:
        return one / other
    if math.isnan(one) or one == 0:
        return math.nan
    return math.copysign(math.inf, one) * math.copysign(1, other)


@library.function("_%_", "int, int -> int", "uint, uint -> uint")
def remainder(one: int, other: int) -> int:
    if other == 0:
        raise EvaluationError("a division by zero has no remainder")
    rest = abs(one) % abs(other)
    return type(one)(rest if one >= 0 else -rest)


@library.function("-_", "int -> int", "double -> double")
def negate(one: float) -> float:
    return -one if isinstance(one, float) else checked_int(-one)


@library.function("!_", "bool -> bool")
def invert(one: bool) -> bool:
    return not one


@library.function("_==_", "A, A -> bool", cost=_equality_cost)
def equals(one: Value, other: Value) -> bool:
    return equal(one, other)


@library.function("_!=_", "A, A -> bool", cost=_equality_cost)
def differs(one: Value, other: Value) -> bool:
    return not equal(one, other)


_NUMBERS = ("int", "uint", "double")
_ORDERED = (
    *(f"{one}, {other} -> bool" for one in _NUMBERS for other in _NUMBERS),
    "bool, bool -> bool",
    "duration, duration -> bool",
    "timestamp, timestamp -> bool",
)
_ORDERED_TEXTS = ("string, string -> bool", "bytes, bytes -> bool")


@library.function("_<_", *_ORDERED)
@library.function("_<_", *_ORDERED_TEXTS, cost=_ordering_cost)
def less(one: Value, other: Value) -> bool:
    return compare(one, other) < 0


@library.function("_<=_", *_ORDERED)
@library.function("_<=_", *_ORDERED_TEXTS, cost=_ordering_cost)
def at_most(one: Value, other: Value) -> bool:
    return compare(one, other) <= 0


@library.function("_>_", *_ORDERED)
@library.function("_>_", *_ORDERED_TEXTS, cost=_ordering_cost)
def greater(one: Value, other: Value) -> bool:
    return compare(one, other) > 0


@library.function("_>=_", *_ORDERED)
@library.function("_>=_", *_ORDERED_TEXTS, cost=_ordering_cost)
def at_least(one: Value, other: Value) -> bool:
    return compare(one, other) >= 0


@library.function("@in", "A, list(A) -> bool", cost=_search_cost)
def in_list(one: Value, other: list[Value]) -> bool:
    return any(equal(one, element) for element in other)


@library.function("@in", "A, map(A, B) -> bool")
def in_map(one: Value, other: dict[Value, Value]) -> bool:
    try:
        find(other, one)
    except KeyError:
        return False
    return True


@library.function("_[_]", "list(A), int -> A")
def item(container: list[Value], index: int) -> Value:
    if not 0 <= index < len(container):
        raise EvaluationError(f"the list has no element at index {index}")
    return container[index]


@library.function("_[_]", "map(A, B), A -> B")
def entry(container: dict[Value, Value], key: Value) -> Value:
    try:
        return find(container, key)
    except KeyError:
        raise EvaluationError(f"the key {key!r} is missing") from None


@library.function("_[?_]", "list(A), int -> optional_type(A)", "map(A, B), A -> optional_type(B)")
@library.function(
    "_[?_]",
    "optional_type(list(A)), int -> optional_type(A)",
    "optional_type(map(A, B)), A -> optional_type(B)",
)
@library.function(
    "_[_]",
    "optional_type(list(A)), int -> optional_type(A)",
    "optional_type(map(A, B)), A -> optional_type(B)",
)
def optional_index(container: Value, key: Value) -> CelOptional:
    if isinstance(container, CelOptional):
        if not container.present:
            return NOTHING
        container = container.value
    if isinstance(container, list):
        in_range = type(key) is int and 0 <= key < len(container)
        return CelOptional(container[key]) if in_range else NOTHING
    try:
        return CelOptional(find(container, key))
    except KeyError:
        return NOTHING


_SIZED = ("string -> int", "bytes -> int", "list(A) -> int", "map(A, B) -> int")


@library.function("size", *_SIZED, cost=constant_cost)
@library.member("size", *_SIZED, cost=constant_cost)
def length(one: Value) -> int:
    return len(one)
