"""CEL's list and set functions.

Each decorator gives the CEL name and the signatures that the Python function implements; `member`
declares a method. The costs are in Kubernetes' CEL cost units. A function that builds a list has a
base cost of 11.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cmp_to_key
from itertools import pairwise

from holdfast.control.cel.errors import BudgetError, EvaluationError
from holdfast.control.cel.functions.library import CelLibrary
from holdfast.control.cel.functions.operators import checked_int, checked_uint
from holdfast.control.cel.values import (
    CelDuration,
    UInt,
    Value,
    compare,
    equal,
    nested_size,
    size,
    type_of,
)

library = CelLibrary()
LIST_MAX = 1_000_000  # the most elements that a function may produce
_SUMMABLE_TYPES = ("int", "uint", "double", "duration")
"""The element types that `sum` accepts."""
_ORDERED_TYPES = (*_SUMMABLE_TYPES, "bool", "timestamp", "string", "bytes")


def _scan_cost(arguments: Sequence[Value]) -> int:
    return size(arguments[0]) + nested_size(arguments[0])


def _copy_cost(arguments: Sequence[Value]) -> int:
    return 11 + size(arguments[0])


def _sort_cost(arguments: Sequence[Value]) -> int:
    """Return the worst-case cost of a sort, which compares every pair of elements."""
    elements = arguments[-1]
    is_text = bool(elements) and isinstance(elements[0], str | bytes)
    return (
        11
        + int(len(elements) ** 2 * (2.1 if is_text else 2))
        + len(elements) * nested_size(elements)
    )


def _pairwise_cost(arguments: Sequence[Value]) -> int:
    first, other = arguments
    return 1 + len(first) * len(other) + len(other) * nested_size(first)


def _equivalence_cost(arguments: Sequence[Value]) -> int:
    return 2 * _pairwise_cost(arguments)


@library.member("isSorted", *(f"list({one}) -> bool" for one in _ORDERED_TYPES), cost=_scan_cost)
def is_sorted(elements: list[Value]) -> bool:
    return all(compare(element, other) <= 0 for element, other in pairwise(elements))


@library.member("sum", *(f"list({one}) -> {one}" for one in _SUMMABLE_TYPES), cost=_scan_cost)
def total(elements: list[Value]) -> Value:
    if not elements:
        return 0
    element_class = type(elements[0])
    if any(type(element) is not element_class for element in elements):
        raise EvaluationError("sum: the list holds values of several types")
    if element_class is CelDuration:
        return CelDuration(checked_int(sum(element.nanos for element in elements)))
    if element_class not in (int, UInt, float):
        raise EvaluationError(f"sum: {type_of(elements[0])} has no sum")
    result = sum(elements)
    return (
        result
        if element_class is float
        else checked_uint(result)
        if element_class is UInt
        else checked_int(result)
    )


@library.member("max", *(f"list({one}) -> {one}" for one in _ORDERED_TYPES), cost=_scan_cost)
def largest(elements: list[Value]) -> Value:
    if not elements:
        raise EvaluationError("an empty list has no largest element")
    return max(elements, key=cmp_to_key(compare))


@library.member("min", *(f"list({one}) -> {one}" for one in _ORDERED_TYPES), cost=_scan_cost)
def smallest(elements: list[Value]) -> Value:
    if not elements:
        raise EvaluationError("an empty list has no smallest element")
    return min(elements, key=cmp_to_key(compare))


@library.member("indexOf", "list(A), A -> int", cost=_scan_cost)
def index_of(elements: list[Value], wanted: Value) -> int:
    return next((index for index, element in enumerate(elements) if equal(element, wanted)), -1)


@library.member("lastIndexOf", "list(A), A -> int", cost=_scan_cost)
def last_index_of(elements: list[Value], wanted: Value) -> int:
    last = len(elements) - 1
    return next(
        (last - n for n, element in enumerate(reversed(elements)) if equal(element, wanted)), -1
    )


@library.member("slice", "list(A), int, int -> list(A)", cost=_copy_cost)
def cut(elements: list[Value], start: int, end: int) -> list[Value]:
    """Implement `list.slice(start, end)`."""
    if not 0 <= start <= end <= len(elements):
        raise EvaluationError(f"a list of size {len(elements)} has no slice from {start} to {end}")
    return elements[start:end]


def _flatten_cost(arguments: Sequence[Value]) -> int:
    return 11 + size(arguments[0]) * (arguments[1] if len(arguments) > 1 else 1)


@library.member(
    "flatten", "list(list(A)) -> list(A)", "list(dyn), int -> list(dyn)", cost=_flatten_cost
)
def flatten(elements: list[Value], depth: int = 1) -> list[Value]:
    if depth < 0:
        raise EvaluationError("flatten() needs a depth of 0 or more")
    for _ in range(min(depth, 100)):
        if not any(type(element) is list for element in elements):
            break
        length = sum(len(element) if type(element) is list else 1 for element in elements)
        if length > LIST_MAX:
            raise BudgetError(f"a list would be longer than {LIST_MAX:,} elements")
        elements = [
            inner
            for element in elements
            for inner in (element if type(element) is list else (element,))
        ]
    return elements


def _range_cost(arguments: Sequence[Value]) -> int:
    return 11 + max(0, arguments[0])


@library.function("lists.range", "int -> list(int)", cost=_range_cost)
def numbers(end: int) -> list[int]:
    """Implement `lists.range(end)`."""
    if end > LIST_MAX:
        raise BudgetError(f"a list would be longer than {LIST_MAX:,} elements")
    return list(range(end))


@library.member("reverse", "list(A) -> list(A)", cost=_copy_cost)
def backwards(elements: list[Value]) -> list[Value]:
    return elements[::-1]


@library.member("distinct", "list(A) -> list(A)", cost=_sort_cost)
def distinct(elements: list[Value]) -> list[Value]:
    unique: list[Value] = []
    for element in elements:
        if not any(equal(element, other) for other in unique):
            unique.append(element)
    return unique


@library.member("sort", *(f"list({one}) -> list({one})" for one in _ORDERED_TYPES), cost=_sort_cost)
def in_order(elements: list[Value]) -> list[Value]:
    """Implement `list.sort()`."""
    return sorted_by(elements, elements)


@library.member(
    "@sortByAssociatedKeys",
    *(f"list(A), list({one}) -> list(A)" for one in _ORDERED_TYPES),
    cost=_sort_cost,
)
def sorted_by(elements: list[Value], keys: list[Value]) -> list[Value]:
    """Sort `elements` by their `keys`. The `sortBy` macro expands to this internal function."""
    if any(type(key) is not type(keys[0]) for key in keys):
        raise EvaluationError("a list with values of several types cannot be sorted")
    order = cmp_to_key(compare)
    indexes = sorted(range(len(elements)), key=lambda index: order(keys[index]))
    return [elements[index] for index in indexes]


@library.function("sets.contains", "list(A), list(A) -> bool", cost=_pairwise_cost)
def holds_all(elements: list[Value], wanted: list[Value]) -> bool:
    """Implement `sets.contains`: return whether `elements` has every element of `wanted`."""
    return all(any(equal(needle, element) for element in elements) for needle in wanted)


@library.function("sets.intersects", "list(A), list(A) -> bool", cost=_pairwise_cost)
def intersects(elements: list[Value], others: list[Value]) -> bool:
    return any(equal(element, other) for element in elements for other in others)


@library.function("sets.equivalent", "list(A), list(A) -> bool", cost=_equivalence_cost)
def equivalent(elements: list[Value], others: list[Value]) -> bool:
    return holds_all(elements, others) and holds_all(others, elements)
