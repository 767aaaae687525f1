"""Lets a child process finish its cleanup after Ctrl-C, which the terminal sends to it as well."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Iterator


@contextlib.contextmanager
def deferred_interrupt() -> Iterator[None]:
    """Delay the first KeyboardInterrupt until the end of the block. A second one is not delayed."""
    previous, interrupted = signal.getsignal(signal.SIGINT), False

    def defer(*_: object) -> None:
        nonlocal interrupted
        interrupted = True
        signal.signal(signal.SIGINT, previous)

    signal.signal(signal.SIGINT, defer)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, previous)
    if interrupted:
        raise KeyboardInterrupt
