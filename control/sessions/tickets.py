"""Tickets, each of which lets a node open one stream to the leader, once, within ten seconds.

Nodes serve no requests. For each request such as logs or exec, the leader therefore sends a
ticket over the session (the long-lived gRPC stream) of the pod's node, and the node dials back with
it. Only that node can redeem the ticket. A dialed stream therefore has no permissions of its own,
and a client's bytes reach only the pod for which they were authorized. This keeps the promise that
a node can read and change only its own objects (I9 in docs/ARCHITECTURE.md).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Generic, TypeVar

from holdfast.api.errors import ApiError, Reason

LIFETIME_S = 10.0
TICKET_BYTES = 16
OUTSTANDING_MAX = 1000

Waiter = TypeVar("Waiter")


@dataclass(slots=True)
class StreamTickets(Generic[Waiter]):
    """The outstanding tickets. Each id maps to its node, its expiry and the stream's waiter."""

    _outstanding: dict[bytes, tuple[str, float, Waiter]] = field(default_factory=dict)

    def issue(self, ticket_id: bytes, node: str, waiter: Waiter, now: float) -> None:
        """Register a ticket. `ticket_id` is `TICKET_BYTES` random bytes, and `now` is monotonic.

        Raises ApiError (TooManyRequests) if too many tickets are outstanding.
        """
        if len(self._outstanding) >= OUTSTANDING_MAX:
            self._expire(now)
        if len(self._outstanding) >= OUTSTANDING_MAX:
            raise ApiError(
                Reason.TOO_MANY_REQUESTS,
                f"{OUTSTANDING_MAX} streams wait for their nodes: try again",
                retry_after_s=int(LIFETIME_S),
            )
        self._outstanding[ticket_id] = (node, now + LIFETIME_S, waiter)

    def redeem(self, ticket_id: bytes, node: str, now: float) -> Waiter:
        """Consume a ticket and return its waiter.

        Raises the same ApiError (Forbidden) whether the ticket is unknown, used, expired or another
        node's. Another node's attempt does not consume it.
        """
        issued = self._outstanding.get(ticket_id)
        if issued is None or issued[0] != node or issued[1] <= now:
            raise ApiError(Reason.FORBIDDEN, "this ticket is not valid for a stream of this node")
        del self._outstanding[ticket_id]
        return issued[2]

    def withdraw(self, ticket_id: bytes) -> None:
        """Cancel a ticket whose stream is no longer wanted."""
        self._outstanding.pop(ticket_id, None)

    def _expire(self, now: float) -> None:
        self._outstanding = {
            key: value for key, value in self._outstanding.items() if now < value[1]
        }
