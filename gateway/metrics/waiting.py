"""Follows the requests whose pods have sent no response yet, and tells hangs from long polls.

HAProxy logs a request only when it ends, and does not notice that an HTTP/1 client has left. A
request that hangs would therefore stay invisible until its route's timeout.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.gateway import STALLED_MS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from holdfast.gateway.dataplane import RequestTarget

MARGIN = 1.5
"""How many times its Service's slowest answer a request may wait before it hangs."""
MEMORY_S = 600.0
"""How long a slow answer is remembered, plus twice its own duration."""
SERVICES_MAX = 5000

ServiceName = tuple[str, str]
"""A namespace and a name."""


class StalledRequest(NamedTuple):
    """A request that has waited for `STALLED_MS` or longer."""

    target: RequestTarget
    is_new: bool
    """Whether it had not stalled at the previous update."""
    is_hanging: bool
    """Whether it has also waited too long for a long poll of its Service."""


class WaitingRequests:
    """The unanswered requests, which HAProxy's connection limit bounds. Times are in seconds."""

    def __init__(self) -> None:
        self._now = 0.0
        self._first_seen: dict[str, float] = {}
        self._slowest: dict[ServiceName, tuple[int, float]] = {}  # milliseconds, and the expiry

    def update(self, waiting: Mapping[str, RequestTarget], now: float) -> list[StalledRequest]:
        """Take the result of `DataPlane.waiting`, and return the stalled requests."""
        before, self._now = self._now, now
        self._first_seen = {key: self._first_seen.get(key, now) for key in waiting}
        self._slowest = {key: slow for key, slow in self._slowest.items() if slow[1] > now}
        stalled = []
        for key, since in self._first_seen.items():
            target, waited_ms = waiting[key], (now - since) * 1000
            if waited_ms >= STALLED_MS and (backend := target.backend) is not None:
                is_new = (before - since) * 1000 < STALLED_MS
                is_usual = self.is_long_poll((backend.namespace, backend.service), waited_ms)
                stalled.append(StalledRequest(target, is_new, not is_usual))
        return stalled

    def add_answer(self, service: ServiceName, latency_ms: int) -> None:
        """Learn from a successful response how long the Service may take."""
        if latency_ms < STALLED_MS:
            return
        slowest_ms = self._slowest.get(service, (0, 0.0))[0]
        has_room = slowest_ms or len(self._slowest) < SERVICES_MAX
        if has_room and MARGIN * latency_ms >= slowest_ms:
            expires_at = self._now + MEMORY_S + 2 * latency_ms / 1000
            self._slowest[service] = max(latency_ms, slowest_ms), expires_at

    def is_long_poll(self, service: ServiceName, waited_ms: float) -> bool:
        """Return whether a wait is long, but no longer than the Service's answers have taken."""
        return STALLED_MS <= waited_ms <= MARGIN * self._slowest.get(service, (0, 0.0))[0]
