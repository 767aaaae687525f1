"""Contain the failures of work that only observes, such as recording a trace or a history.

An unexpected error normally ends the program, because it would otherwise look healthy and do
nothing. That is the wrong price for a missing record. Do not use this for anything that pods or
writes depend on.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import structlog

log = structlog.get_logger()


@contextlib.contextmanager
def log_failure(message: str) -> Iterator[None]:
    """Log an exception with its traceback, and continue after the block."""
    try:
        yield
    except Exception:
        log.exception(message)
