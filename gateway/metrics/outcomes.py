"""Classifies a finished request by its status and HAProxy's termination state.

The state's first character says who ended the request (client, server, proxy, …, in lower case for
a timeout), and the second at which stage (request, queue, connection, headers, data).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum

ABANDONED_MS = 500
"""A client that leaves sooner has probably changed its mind, and not run out of patience."""


class RequestEnding(StrEnum):
    """How a request ended."""

    ANSWERED = "Answered"
    """The response was no server error, or the client left before a pod had the request."""
    FAILED = "Failed"
    """The pod sent a server error, broke its response off, or timed out."""
    CANCELLED = "Cancelled"
    """The client left, through no known fault of the pod."""
    ABANDONED = "Abandoned"
    """The client gave up waiting for the pod's response."""
    NOT_CONNECTED = "NotConnected"
    """The connection failed. HAProxy does not say whether the pod or the network rejected it."""
    UNREACHED = "Unreached"
    """The connection timed out, or the gateway sent a server error of its own."""


def classify(
    status_class: int, termination: bytes, duration_ms: int, *, is_stream: bool
) -> RequestEnding:
    """Return how a request ended. HAProxy makes up the status if the client has left."""
    if termination in (b"CH", b"CC") and duration_ms >= ABANDONED_MS:
        return RequestEnding.ABANDONED if termination == b"CH" else RequestEnding.NOT_CONNECTED
    if termination in (b"CR", b"CQ", b"CC"):
        return RequestEnding.ANSWERED
    if termination == b"CH":
        return RequestEnding.CANCELLED
    if status_class != 5:
        # A pod that rejects a request may close the connection without reading its body.
        is_truncated = termination in (b"SD", b"sD") and status_class == 2 and not is_stream
        return RequestEnding.FAILED if is_truncated else RequestEnding.ANSWERED
    if termination == b"SC":
        return RequestEnding.NOT_CONNECTED
    is_own = termination[:1] in (b"L", b"R", b"I") or termination[1:] in (b"R", b"Q", b"C")
    return RequestEnding.UNREACHED if is_own else RequestEnding.FAILED
