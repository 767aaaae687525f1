"""Poll for a condition in asynchronous tests. Other tests use waiting.py."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable
from typing import Any

UNTIL_S = 50.0
"""It is below pytest's timeout, so that a failure names what was awaited."""
_PAUSE_S_MIN, _PAUSE_S_MAX = 0.001, 0.05
_STEPS_MAX = 400


async def until(
    condition: Callable[[], Any],
    description: str = "the condition holds",
    most_s: float = UNTIL_S,
    poll_s: float | None = None,
) -> Any:
    """Poll a function or coroutine function until it returns a true value, and return that."""
    return await eventually(condition, bool, description, most_s, poll_s)


async def eventually(
    read: Callable[[], Any],
    is_right: Callable[[Any], object],
    description: str,
    most_s: float = UNTIL_S,
    poll_s: float | None = None,
) -> Any:
    """Poll until a value is right, and return it. After `most_s`, fail with the last value.

    The first pauses are very short. Set `poll_s` if a poll calls a server or starts a program.
    """
    clock = asyncio.get_running_loop().time
    began_at = clock()
    while not is_right(value := await _result_of(read)):
        waited_s = clock() - began_at
        assert waited_s < most_s, f"not within {most_s:g} s: {description}\n{value}"
        await asyncio.sleep(poll_s or min(max(_PAUSE_S_MIN, waited_s / 10), _PAUSE_S_MAX))
    return value


async def advance_until(world: Any, condition: Callable[[], Any]) -> Any:
    """Poll while tasks run in the background, and advance `world.now` by 10 ms each time."""
    for _ in range(_STEPS_MAX):
        if value := await _result_of(condition):
            return value
        world.now += 0.01
        await asyncio.sleep(_PAUSE_S_MIN)
    raise AssertionError(f"the condition was still false after {_STEPS_MAX} polls")


async def _result_of(condition: Callable[[], Any]) -> Any:
    result = condition()
    return await result if inspect.isawaitable(result) else result
