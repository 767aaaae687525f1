"""The client's retry policy: whether a failed call is retried, and after what delay.

A call made during a leader election waits instead of failing. It is retried as long as some control
node responds, and fails at once when every known address has refused the connection. A throttled
call is retried after the delay that the server gives. Retries are safe, because each write has an
ID and a duplicate gets the original response. Retries end at the call's deadline.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from holdfast.api.client.endpoint import is_external
from holdfast.api.errors import ApiError, Reason
from holdfast.system.process.backoff import next_backoff_s

PAUSE_FIRST_S = 0.02
PAUSE_MAX_S = 0.25
UNKNOWN_MAX = 3
"""The most retries after UnknownOutcome, the error for a write that may have been applied.

The response to a retry reveals the outcome.
"""
LOSSES_MAX = 2
"""A request is given up once this many control nodes have failed while they had it.

It may be what makes them fail, and then it must not reach the rest.
"""


@dataclass(slots=True)
class RetryPolicy:
    """The retry state of one call."""

    until: float
    """The deadline, on the same clock as the `now` argument of `pause_s`."""
    _pause_s: float = 0.0  # the current backoff step
    # The addresses that have not responded since the last response from any address.
    _unreachable: dict[str, None] = field(default_factory=dict)
    _unavailable: dict[str, None] = field(default_factory=dict)  # addresses that sent Unavailable
    _unknown: int = 0  # the number of UnknownOutcome errors so far
    _losses: set[str] = field(default_factory=set)  # see `record_loss`

    def record_loss(self, address: str) -> None:
        """Record that the connection broke after the request had been sent to `address`."""
        self._losses.add(address)

    def pause_s(
        self,
        error: ApiError,
        address: str,
        known_addresses: Sequence[str],
        *,
        answered: bool,
        switched: bool,
        now: float,
        chance: float,
    ) -> float | None:
        """Return the delay before the next attempt, or None if the error is final.

        `address` is where the call failed, and `known_addresses` lists all control nodes'
        addresses. `answered` is true if the server sent the error, and false for a connection
        failure. `switched` is true if the next attempt goes to another node. `chance` is a random
        number in [0, 1), for jitter.
        """
        if not self._is_retryable(error, address, known_addresses, answered):
            return None
        if error.reason is Reason.TOO_MANY_REQUESTS:  # jitter spreads out the retries
            pause_s = error.retry_after_s * (1 + chance / 2)
        else:
            pause_s = self._next_backoff_s(chance)
        if switched and pause_s <= PAUSE_FIRST_S:
            # Only the first retry is immediate. If all were, two control nodes that redirect to
            # each other would keep the client in a busy loop.
            pause_s = 0.0
        return pause_s if now + pause_s < self.until else None

    def _is_retryable(
        self, error: ApiError, address: str, addresses: Sequence[str], answered: bool
    ) -> bool:
        if not answered:
            self._unreachable[address] = None
            no_response = error.reason in (Reason.UNAVAILABLE, Reason.TIMEOUT)
            return (
                no_response
                and len(self._losses) < LOSSES_MAX
                and any(candidate not in self._unreachable for candidate in addresses)
            )
        self._unreachable.clear()
        if error.reason is Reason.UNKNOWN_OUTCOME:
            self._unknown += 1
            return self._unknown <= UNKNOWN_MAX
        if error.reason is Reason.UNAVAILABLE:  # another control node may be available
            self._unavailable[address] = None
            # The addresses of the other kind lead to the same nodes, if they work at all.
            alike = (other for other in addresses if is_external(other) == is_external(address))
            return any(candidate not in self._unavailable for candidate in alike)
        if error.reason is Reason.TOO_MANY_REQUESTS:
            return error.retry_after_s > 0
        return error.reason is Reason.NOT_LEADER

    def _next_backoff_s(self, chance: float) -> float:
        """Double the backoff step, and return a jittered delay in seconds."""
        self._pause_s = next_backoff_s(self._pause_s, PAUSE_FIRST_S, PAUSE_MAX_S)
        return self._pause_s * (0.5 + chance / 2)
