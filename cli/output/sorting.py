"""Sort objects by one field for --sort-by, comparing values as kubectl does.

Missing values come first, then numbers and quantities by value ("900m" before "1"), then text.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from fractions import Fraction
from typing import Any, TypeVar

from holdfast.api import jsonpath
from holdfast.api.errors import ApiError, Reason
from holdfast.api.values import quantity

T = TypeVar("T")
Key = tuple[int, Fraction | float, str]
"""A sort key: a rank (0 missing, 1 number, 2 text), the numeric value and the text."""


def sort_by_path(items: Sequence[T], tree: Callable[[T], Any], path: str) -> list[T]:
    """Return the items in stable order of the value at `path`. `tree` returns an item's JSON.

    Raises ApiError (BadRequest) if no item has the field, or if it is a list or an object.
    """
    matches = [jsonpath.find_values(path, tree(item)) for item in items]
    if not any(matches):
        raise ApiError(Reason.BAD_REQUEST, f'--sort-by: no object has the field "{path}"')
    keys = [_key(values, path) for values in matches]
    return [items[index] for index in sorted(range(len(items)), key=keys.__getitem__)]


def _key(values: list[Any], path: str) -> Key:
    if not values:
        return (0, 0, "")
    value = values[0]
    if isinstance(value, dict | list):
        raise ApiError(Reason.BAD_REQUEST, f'--sort-by: "{path}" is not a single value')
    if isinstance(value, int | float):
        return (1, value, "")
    try:
        return (1, quantity.parse(value), value)
    except quantity.QuantityError:
        return (2, 0, value)
