"""The trace context of the request that the current task serves."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar

from holdfast.api.values import traceparent
from holdfast.api.values.traceparent import TraceParent

_CALLER: ContextVar[TraceParent | None] = ContextVar("traceparent", default=None)


def caller_trace() -> TraceParent | None:
    """Return the caller's trace context, or None if the request has none."""
    return _CALLER.get()


@contextlib.contextmanager
def continue_trace(header: str) -> Iterator[None]:
    """Make a `traceparent` header the caller's trace context during the block."""
    token = _CALLER.set(traceparent.parse(header))
    try:
        yield
    finally:
        _CALLER.reset(token)
