"""Recognizes the requests for pages that a route has served before, and now no longer finds.

The status 404 alone says nothing about a site, because scanners ask for pages that never existed.
Only a sample of the requests is examined, which on a quiet site is all of them. No path leaves the
gateway.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable

SAMPLE_MAX = 16
"""The most requests of one route to one pod that are examined for a report."""
PAGES_MAX = 50_000
"""The most pages that are remembered. Those that were served longest ago are forgotten first."""
_STATUS, _METHOD, _HOST, _PATH = 1, 5, 6, 8


class ServedPages:
    """The pages that have had an answer with a status below 400."""

    def __init__(self) -> None:
        # Two generations, so that forgetting costs nothing for each request.
        self._recent: set[int] = set()
        self._earlier: set[int] = set()

    def count_missing(self, route: Hashable, lines: Iterable[bytes]) -> int:
        """Learn from a route's log lines. Return how many are a 404 for a page that it served."""
        missing = 0
        for line in lines:
            fields = line.split(b" ", _PATH + 1)
            if len(fields) <= _PATH:
                continue
            page = hash((route, fields[_METHOD], fields[_HOST], fields[_PATH]))
            if fields[_STATUS].startswith((b"2", b"3")):
                self._recent.add(page)
            elif fields[_STATUS].startswith(b"404"):
                missing += page in self._recent or page in self._earlier
        if 2 * len(self._recent) >= PAGES_MAX:
            self._recent, self._earlier = set(), self._recent
        return missing
