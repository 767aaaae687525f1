"""Evaluate CEL comprehensions: macros such as `all`, `filter` and `map` over lists and maps.

A step is a compiled subexpression, and a slot is the index at which a loop variable is stored.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.control.cel.errors import EvaluationError
from holdfast.control.cel.values import Value, type_of

if TYPE_CHECKING:
    from holdfast.control.cel.evaluator import Activation, Step

Slots = tuple[int, ...]
# The costs per element, in addition to the macro's own expressions. _ALL and _EXISTS are charged
# for each element visited, _KEPT for each that `filter` keeps, _MAPPED for each that `map`
# produces, and _INSERTED for each that `transformMap` inserts.
_ALL, _EXISTS, _KEPT, _MAPPED, _INSERTED = 3, 4, 13, 12, 3


def _elements(scope: Activation, collection: Value, slots: Slots, cost: int) -> Iterable[Value]:
    """Bind each element to the loop variables' slots in turn, charging `cost` for each.

    With one loop variable, yield each list element or map key. With two, yield each index or key.
    """
    if type(collection) is not list and type(collection) is not dict:
        raise EvaluationError(f"a macro needs a list or a map, not {type_of(collection).name}")
    values, spend = scope.slots, scope.budget.spend
    if len(slots) == 1:
        slot = slots[0]
        for element in collection:
            spend(cost)
            values[slot] = element
            yield element
        return
    first, second = slots
    for key, value in collection.items() if type(collection) is dict else enumerate(collection):
        spend(cost)
        values[first], values[second] = key, value
        yield key


def _as_bool(value: Value) -> bool:
    if type(value) is not bool:
        raise EvaluationError(f"a condition must be a bool, not {type_of(value).name}")
    return value


def _quantifier(decides: bool, cost: int) -> Callable[..., bool]:
    """Build `all` or `exists`. An error is raised only if no element determines the result.

    `decides` is the predicate value that ends the loop: False for `all`, and True for `exists`.
    """

    def run(scope: Activation, collection: Value, slots: Slots, condition: Step, _: None) -> bool:
        failed: EvaluationError | None = None
        for _one in _elements(scope, collection, slots, cost):
            try:
                if _as_bool(condition(scope)) is decides:
                    return decides
            except EvaluationError as error:
                failed = failed or error
        if failed is not None:
            raise failed
        return not decides

    return run


def _exists_one(
    scope: Activation, collection: Value, slots: Slots, condition: Step, _: None
) -> bool:
    return sum(_as_bool(condition(scope)) for _one in _elements(scope, collection, slots, 0)) == 1


def _filter(
    scope: Activation, collection: Value, slots: Slots, condition: Step, _: None
) -> list[Value]:
    selected = []
    for element in _elements(scope, collection, slots, 0):
        if _as_bool(condition(scope)):
            scope.budget.left -= _KEPT
            selected.append(element)
    return selected


def _matching_elements(
    scope: Activation, collection: Value, slots: Slots, condition: Step | None, cost: int
) -> Iterable[Value]:
    """Yield the elements that satisfy the condition."""
    for element in _elements(scope, collection, slots, 0):
        if condition is None or _as_bool(condition(scope)):
            scope.budget.spend(cost)
            yield element


def _map(
    scope: Activation, collection: Value, slots: Slots, condition: Step | None, body: Step
) -> list[Value]:
    return [
        body(scope) for _one in _matching_elements(scope, collection, slots, condition, _MAPPED)
    ]


def _transform_map(
    scope: Activation, collection: Value, slots: Slots, condition: Step | None, body: Step
) -> dict[Value, Value]:
    return {
        key: body(scope)
        for key in _matching_elements(scope, collection, slots, condition, _INSERTED)
    }


def _transform_entries(
    scope: Activation, collection: Value, slots: Slots, condition: Step | None, body: Step
) -> dict[Value, Value]:
    result: dict[Value, Value] = {}
    for _one in _matching_elements(scope, collection, slots, condition, 1):
        entries = body(scope)
        if type(entries) is not dict:
            raise EvaluationError("transformMapEntry() takes maps")
        for key, value in entries.items():
            if key in result:
                raise EvaluationError(f"two entries of the map have the key {key!r}")
            result[key] = value
    return result


def check_key(key: Value) -> Value:
    """Return `key`, or raise EvaluationError if its type is not valid for a map key."""
    if not isinstance(key, str | int | float):
        raise EvaluationError(f"a map cannot have keys of type {type_of(key).name}")
    return key


MACROS: Mapping[str, Callable[..., Value]] = {
    "all": _quantifier(False, _ALL),
    "exists": _quantifier(True, _EXISTS),
    "exists_one": _exists_one,
    "filter": _filter,
    "map": _map,
    "transformMap": _transform_map,
    "transformMapEntry": _transform_entries,
}
"""The implementation of each macro. Its `collection` argument is the list or map to iterate."""
