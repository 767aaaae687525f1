"""Exponential backoff. Clients that may all fail at once use `api.client.backoff`, for its jitter.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations


def backoff_s(retries: int, first_s: float, max_s: float) -> float:
    """Return the next delay, which is `first_s` doubled for each earlier retry, up to `max_s`."""
    return min(max_s, first_s * 2.0 ** min(retries, 64))


def next_backoff_s(previous_s: float, first_s: float, max_s: float) -> float:
    """Return the delay that follows `previous_s`, which is 0 before the first retry."""
    return min(max_s, max(first_s, 2 * previous_s))
