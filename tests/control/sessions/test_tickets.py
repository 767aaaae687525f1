"""Tests for stream tickets, each of which is valid for one node, one use and ten seconds.

Nodes serve no requests. For logs or exec, the leader sends the pod's node a ticket, with which
the node dials back to open the stream.
"""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.control.sessions.tickets import LIFETIME_S, OUTSTANDING_MAX, StreamTickets


def _is_forbidden(tickets: StreamTickets[str], ticket_id: bytes, node: str, now: float) -> bool:
    """Redeem the ticket, which must fail, and return whether the error is Forbidden."""
    with pytest.raises(ApiError) as excinfo:
        tickets.redeem(ticket_id, node, now)
    return excinfo.value.reason is Reason.FORBIDDEN


def test_ticket_is_single_use() -> None:
    tickets: StreamTickets[str] = StreamTickets()
    tickets.issue(b"a", "n1", "waiter", 0.0)
    assert tickets.redeem(b"a", "n1", 1.0) == "waiter"
    assert _is_forbidden(tickets, b"a", "n1", 1.0)


def test_another_node_can_neither_redeem_nor_invalidate_a_ticket() -> None:
    tickets: StreamTickets[str] = StreamTickets()
    tickets.issue(b"a", "n1", "waiter", 0.0)
    assert _is_forbidden(tickets, b"a", "n2", 1.0)
    assert _is_forbidden(tickets, b"a", "", 1.0)
    assert tickets.redeem(b"a", "n1", 1.0) == "waiter"


def test_ticket_expires_and_can_be_withdrawn() -> None:
    tickets: StreamTickets[str] = StreamTickets()
    tickets.issue(b"a", "n1", "waiter", 0.0)
    assert _is_forbidden(tickets, b"a", "n1", LIFETIME_S)
    tickets.issue(b"b", "n1", "waiter", 0.0)
    tickets.withdraw(b"b")
    tickets.withdraw(b"b")
    assert _is_forbidden(tickets, b"b", "n1", 0.0)


def test_outstanding_tickets_are_bounded_excluding_expired_ones() -> None:
    tickets: StreamTickets[str] = StreamTickets()
    for number in range(OUTSTANDING_MAX):
        tickets.issue(number.to_bytes(16, "big"), "n1", "waiter", 0.0)
    with pytest.raises(ApiError) as excinfo:
        tickets.issue(b"one too many", "n1", "waiter", 1.0)
    assert excinfo.value.reason is Reason.TOO_MANY_REQUESTS
    tickets.issue(b"later", "n1", "waiter", LIFETIME_S)
    assert tickets.redeem(b"later", "n1", LIFETIME_S) == "waiter"
