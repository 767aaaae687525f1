"""Poll for a condition in asynchronous tests. Other tests use waiting.py."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable
from typing import Any

UNTIL_S = 50.0
"""It is below pytest's timeout, so that a failure names what was awaited."""
_PAUSE_S_MIN, _PAUSE_S_MAX = 0.001, 0.05


async def until(
    condition: Callable[[], Any], description: str = "the condition holds", most_s: float = UNTIL_S
) -> Any:
    """Poll a function or coroutine function until it returns a true value, and return that."""
    clock = asyncio.get_running_loop().time
    began_at = clock()
    while True:
        result = condition()
        if value := await result if inspect.isawaitable(result) else result:
            return value
        waited_s = clock() - began_at
        assert waited_s < most_s, f"not within {most_s:g} s: {description}"
        await asyncio.sleep(min(max(_PAUSE_S_MIN, waited_s / 10), _PAUSE_S_MAX))
