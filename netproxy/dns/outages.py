"""Decides when the pods' failed lookups cast doubt on the upstream servers themselves.

Only real lookups raise the doubt, so a cluster that needs no outside names has no problem without
an upstream server. One answer ends it. The prober then asks `control_queries`, because a working
server also fails to answer for a broken domain.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

FAILING_S = 15.0
"""How long lookups must keep failing. The retries of one query take less."""
QUIET_S = 300.0
"""How long after the last failed lookup the doubt ends."""
DOMAINS_MIN = 5
"""How many failing domains are proof enough. A resolver may answer the probes from its cache."""
_ROOT_QUERY = bytes.fromhex("0000 0100 0001 0000 0000 0000 00 0002 0001")
"""A recursive query for the name servers of the root zone."""


class UpstreamOutage:
    """The lookups that have failed since the last one was answered."""

    def __init__(self) -> None:
        self._first_failed_at = self._last_failed_at = float("-inf")
        self._domains: set[str] = set()
        self._answered_query = b""

    def record_answer(self, query: bytes) -> None:
        """Record that a server has answered a query, if only that the name does not exist."""
        self._answered_query = query
        self._domains.clear()

    def record_failure(self, name: str, now: float) -> None:
        """Record that no server has answered for a name."""
        if not self._domains or now > self._last_failed_at + QUIET_S:
            self._first_failed_at, self._domains = now, set()
        self._last_failed_at = now
        if len(self._domains) < DOMAINS_MIN:
            self._domains.add(".".join(name.split(".")[-2:]))

    def is_suspected(self, now: float) -> bool:
        """Return whether lookups keep failing."""
        has_lasted = self._last_failed_at >= self._first_failed_at + FAILING_S
        return bool(self._domains) and has_lasted and now <= self._last_failed_at + QUIET_S

    def is_certain(self, now: float) -> bool:
        """Return whether so many domains are failing right now that no probe is needed."""
        return len(self._domains) >= DOMAINS_MIN and now <= self._last_failed_at + FAILING_S

    @property
    def control_queries(self) -> list[bytes]:
        """Queries of which a working server answers one. A private one may not know the root."""
        return [*filter(None, (_ROOT_QUERY, self._answered_query))]
