"""A cache for functions of users' text, which is limited in bytes as well as in entries.

`lru_cache` keeps its arguments alive, so a thousand rejected names of 1 MB would stay in memory.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, wraps
from typing import ParamSpec, TypeVar, cast

KEY_BYTES_MAX = 1 << 20

Params = ParamSpec("Params")
Result = TypeVar("Result")


def sized_cache(
    entries_max: int, bytes_max: int = KEY_BYTES_MAX
) -> Callable[[Callable[Params, Result]], Callable[Params, Result]]:
    """Like `lru_cache`, but start afresh whenever arguments of `bytes_max` have been added.

    The latest call is kept whatever its size. Only a miss is measured, so a hit costs no more than
    with `lru_cache`. Callers must not rely on getting the identical result twice.
    """

    def decorate(function: Callable[Params, Result]) -> Callable[Params, Result]:
        added_bytes = 0

        @lru_cache(entries_max)
        @wraps(function)
        def cached(*args: Params.args, **options: Params.kwargs) -> Result:
            nonlocal added_bytes
            result, size = function(*args, **options), _size((*args, *options.values()))
            added_bytes += size
            if added_bytes > bytes_max:
                cached.cache_clear()
                added_bytes = size
            return result

        return cast("Callable[Params, Result]", cached)

    return decorate


def _size(values: tuple[object, ...]) -> int:
    size = 0
    for value in values:
        if isinstance(value, (str, bytes)):
            size += len(value)
        elif isinstance(value, tuple):
            size += _size(value)
    return size
