"""Limit how many calls a server starts in one iteration of the event loop.

After a leader change, thousands of nodes open their sessions and watches at once. If all handlers
started together, the server would answer no ping for seconds. Its clients would then drop their
connections and make all calls again.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from typing import Protocol

STARTS_MAX = 128
"""The most calls that start in one iteration. Authenticating a new client takes up to 1 ms."""


class Startable(Protocol):
    """A call that is ready for its handler."""

    def start(self) -> None:
        """Start the handler."""


class CallPacer:
    """Starts calls in order of arrival. The server's limits on open calls bound its queue."""

    def __init__(self) -> None:
        self._waiting: OrderedDict[Startable, None] = OrderedDict()
        self._started = 0  # the calls that have started in this iteration

    def submit(self, call: Startable) -> None:
        """Start a call now, or in a later iteration if too many have started in this one."""
        if self._started >= STARTS_MAX:
            self._waiting[call] = None
            return
        if not self._started:
            asyncio.get_running_loop().call_soon(self._next_iteration)
        self._started += 1
        call.start()

    def withdraw(self, call: Startable) -> None:
        """Forget a call that has ended, if it is waiting."""
        self._waiting.pop(call, None)

    def _next_iteration(self) -> None:
        self._started = 0
        while self._waiting and self._started < STARTS_MAX:
            self.submit(self._waiting.popitem(last=False)[0])
