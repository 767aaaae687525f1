"""What the leader has recently heard from the nodes' storage daemons. It is kept only in memory.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.rpc.v1.storage_reports_pb2 import PoolObservation, StorageReport

SILENCE_S = 15.0
"""How late a report may be, and how old an observation. An election of the monitors takes less."""


class StorageReports:
    """The reports of one term. All times are monotonic."""

    def __init__(self, now: float) -> None:
        self.by_node: dict[str, StorageReport] = {}
        self.observation: PoolObservation | None = None
        """The latest one, or None if no monitor has reached a quorum lately."""
        self.observed_at: dict[str, float] = {}
        """When each node last sent an observation."""
        self.is_complete = False
        """Whether the term is so old that silence means something."""
        self._expires_at: dict[str, float] = {}
        self._started_at = now

    def add(self, node: str, report: StorageReport, interval_s: float, now: float) -> None:
        """Keep a report, whose successor is due after `interval_s`."""
        self.by_node[node], self._expires_at[node] = report, now + interval_s + SILENCE_S
        if report.HasField("observation"):
            self.observation, self.observed_at[node] = report.observation, now

    def expire(self, now: float) -> None:
        """Forget what is too old."""
        self.is_complete = now >= self._started_at + SILENCE_S
        for node in [node for node, end in self._expires_at.items() if end <= now]:
            del self.by_node[node], self._expires_at[node]
        observed = self.observed_at.items()
        self.observed_at = {node: at for node, at in observed if now < at + SILENCE_S}
        if not self.observed_at:
            self.observation = None
