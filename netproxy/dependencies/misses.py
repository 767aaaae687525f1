"""Decide which probes a round sends, and which have failed often enough to be reported.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable
from enum import StrEnum

from holdfast.api.objects.network_probes import FAILURES_MAX, FailedProbe, NetworkProbeKind

PER_ROUND = 4
"""The targets of one kind and node that a round takes in turn, and the most suspects among them."""
MISSES_MAX = 5
FIRST_MISSES_MAX = 11
"""The limit for a gateway that has never answered, because it may be starting."""
_REPORT_BYTES_MAX = 2000


class DependencyResult(StrEnum):
    """The result of one probe."""

    ANSWERED = "answered"
    REFUSED = "refused"
    LOST = "lost"
    INCONCLUSIVE = "inconclusive"  # Something else that the probe needs is down.


class MissCounter:
    """Counts misses in a row. A probe is identified by the `FailedProbe` that would report it."""

    def __init__(self, reported: Iterable[FailedProbe] = ()) -> None:
        """`reported` are the failures of an earlier process. A restart does not end them."""
        self._reported = {item._replace(is_refused=False): item for item in reported}
        self._misses = dict.fromkeys(self._reported, FIRST_MISSES_MAX)
        self._answered: set[FailedProbe] = set()
        self._offset = 0

    @property
    def has_suspects(self) -> bool:
        """Whether any target has missed its last probe."""
        return bool(self._misses)

    def next_round(self, probes: Collection[FailedProbe]) -> list[FailedProbe]:
        """Return the probes to send now, and forget those that no longer exist."""
        for probe in self._misses.keys() - set(probes):
            self.record(probe, DependencyResult.INCONCLUSIVE)
        self._answered.intersection_update(probes)
        groups: dict[tuple[str, str], list[FailedProbe]] = {}
        for probe in probes:
            groups.setdefault((probe.kind, probe.peer), []).append(probe)
        steps = range(self._offset, self._offset + PER_ROUND)
        self._offset += PER_ROUND
        in_turn = (group[step % len(group)] for group in groups.values() for step in steps)
        return list(dict.fromkeys((*self._misses, *in_turn)))

    def record(self, probe: FailedProbe, result: DependencyResult) -> None:
        """Record a result. One answer ends a failure."""
        if result is DependencyResult.ANSWERED:
            self._answered.add(probe)
        if result in (DependencyResult.ANSWERED, DependencyResult.INCONCLUSIVE):
            self._misses.pop(probe, None)
            self._reported.pop(probe, None)
            return
        alike = sum((item.kind, item.peer) == (probe.kind, probe.peer) for item in self._misses)
        if probe not in self._misses and alike >= PER_ROUND:
            return
        count = self._misses[probe] = self._misses.get(probe, 0) + 1
        is_starting = probe.kind is NetworkProbeKind.GATEWAY and probe not in self._answered
        if count >= (FIRST_MISSES_MAX if is_starting else MISSES_MAX):
            # A firewall that limits its rejections must not change the report in every round.
            is_refused = result is DependencyResult.REFUSED
            self._reported.setdefault(probe, probe._replace(is_refused=is_refused))

    def failures(self) -> tuple[FailedProbe, ...]:
        """Return as many failures as a report can hold, this node's own first."""
        failures = sorted(self._reported.values(), key=lambda item: (item.peer, item))
        while len(failures) > FAILURES_MAX or len(json.dumps(failures)) > _REPORT_BYTES_MAX:
            failures.pop()
        return tuple(failures)
