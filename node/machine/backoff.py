"""Backoff delays for container restarts and failed operations.

A container restarts immediately after its first exit, and then after 1 s, 2 s, 4 s and so on up to
1 min, unless the node is configured otherwise. Ten minutes of running reset the delay. These are
the values of KEP-4603, rather than the kubelet's 10 s to 5 min. Failed pulls, sandboxes and mounts
back off from the first failure.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.system.process.backoff import backoff_s, next_backoff_s

CRASH_FIRST_S = 1.0
CRASH_MAX_S = 60.0
JOB_CRASH_FIRST_S = 10.0
JOB_CRASH_MAX_S = 300.0
"""The kubelet's restart delays, which apply to the pods of Jobs.

A Job counts restarts, so shorter delays would make it give up sooner.
"""
CRASH_RESET_AFTER_S = 600.0
CALL_FIRST_S = 1.0
"""The first retry delay after a failed operation, such as creating a sandbox or a mount."""
CALL_MAX_S = 30.0
PULL_FIRST_S = 5.0
PULL_MAX_S = 300.0


def crash_delay(
    previous_s: float, ran_s: float, max_s: float = CRASH_MAX_S, first_s: float = CRASH_FIRST_S
) -> float:
    """Return the delay before the next restart: 0, or between `first_s` and `max_s`.

    `previous_s` is the delay before the last restart, and negative if there was none. `ran_s` is
    how long the container ran.
    """
    if previous_s < 0 or ran_s >= CRASH_RESET_AFTER_S:
        return 0.0
    return next_backoff_s(previous_s, first_s, max_s)


def crash_delay_after(
    restarts: int, max_s: float = CRASH_MAX_S, first_s: float = CRASH_FIRST_S
) -> float:
    """Return the delay that preceded the last of this many restarts, or -1.0 if there was none.

    A restarted agent uses it to reconstruct a container's backoff from its restart count.
    """
    if restarts == 0:
        return -1.0
    if restarts == 1:
        return 0.0
    return backoff_s(min(restarts - 2, 9), first_s, max_s)


class RetryBackoff:
    """Exponential backoff for one operation. `fail` doubles the delay, and `clear` resets it."""

    __slots__ = ("_delay_s", "_first_s", "_max_s", "at")

    def __init__(self, first_s: float = CALL_FIRST_S, max_s: float = CALL_MAX_S) -> None:
        self._first_s = first_s
        self._max_s = max_s
        self._delay_s = 0.0
        self.at = 0.0  # The earliest time for the next attempt.

    def fail(self, now: float) -> float:
        """Record a failure and return the delay before the next attempt."""
        self._delay_s = next_backoff_s(self._delay_s, self._first_s, self._max_s)
        self.at = now + self._delay_s
        return self._delay_s

    def clear(self) -> None:
        """Reset the backoff after a success."""
        self._delay_s = self.at = 0.0
