"""Poll for a condition in synchronous tests. Coroutines use async_waiting.py."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

UNTIL_S = 90.0
POLL_S = 0.05
_PAUSE_S_MAX = 1.0
_T = TypeVar("_T")


def until(
    condition: Callable[[], _T],
    description: str = "the condition holds",
    most_s: float = UNTIL_S,
    poll_s: float | None = None,
) -> _T:
    """Poll until the condition returns a true value, and return that."""
    return eventually(condition, bool, description, most_s, poll_s)


def eventually(
    read: Callable[[], _T],
    is_right: Callable[[_T], object],
    description: str,
    most_s: float = UNTIL_S,
    poll_s: float | None = None,
) -> _T:
    """Poll until a value is right, and return it. After `most_s`, fail with the last value.

    Many polls start a program, which takes the CPU from the cluster that they wait for. Without
    `poll_s`, the pause therefore grows with the wait, up to twice the duration of a poll.
    """
    began_at = polled_at = time.monotonic()
    while not is_right(value := read()):
        now = time.monotonic()
        assert now - began_at < most_s, f"not within {most_s:g} s: {description}\n{value}"
        pause_s = min((now - began_at) / 4, 2 * (now - polled_at), _PAUSE_S_MAX)
        time.sleep(max(POLL_S, pause_s) if poll_s is None else poll_s)
        polled_at = time.monotonic()
    return value
