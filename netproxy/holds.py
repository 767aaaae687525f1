"""Limits how long this host holds a Service's connections (`api.objects.connection_holds`).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.objects.connection_holds import LIMIT_S

_ServiceKey = tuple[str, str]


class HoldTimers:
    """The holds that the EndpointSlices ask for, each timed from when this host first saw it."""

    def __init__(self) -> None:
        self._marks: dict[_ServiceKey, int] = {}
        # When each hold that is not over ends. It is None until the next call of `expire`.
        self._deadlines: dict[_ServiceKey, float | None] = {}

    def observe(self, service: _ServiceKey, since_ms: int) -> bool:
        """Record a Service's mark, or 0 for none, and return whether to hold its connections."""
        if not since_ms:
            self._marks.pop(service, None)
            self._deadlines.pop(service, None)
        elif since_ms != self._marks.get(service):
            self._marks[service], self._deadlines[service] = since_ms, None
        return service in self._deadlines

    def expire(self, now: float) -> list[_ServiceKey]:
        """Start the timers of new holds, and end and return those whose time is up."""
        deadlines = {
            service: now + LIMIT_S if at is None else at for service, at in self._deadlines.items()
        }
        self._deadlines = {service: at for service, at in deadlines.items() if now < at}
        return [service for service in deadlines if service not in self._deadlines]

    def remaining_s(self, now: float) -> float | None:
        """Return the time until the next timer is up, or None if none is running."""
        running = (at for at in self._deadlines.values() if at is not None)
        return min((max(0.0, at - now) for at in running), default=None)
