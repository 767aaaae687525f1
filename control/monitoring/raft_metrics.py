"""The metrics of the built-in Raft store, under etcd's names."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client.metrics_core import Metric

from holdfast.control.monitoring.families import counter, gauge, histogram
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.shell.interfaces import MemberState
from holdfast.control.store.raft_engine import RaftEngine


class RaftMetrics:
    """Reads the metrics of a started engine, and counts the leaders that it sees."""

    def __init__(self, engine: RaftEngine) -> None:
        self._engine = engine
        self._leader_changes = 0
        self._leader_term = 0  # the last term whose leader was counted
        engine.watch(self._on_state_change)
        self._on_state_change(engine.view)

    def _on_state_change(self, view: MemberState) -> None:
        if view.leader and view.term != self._leader_term:
            self._leader_term = view.term
            self._leader_changes += 1

    def families(self, database_bytes: int) -> Iterator[Metric]:
        """Yield the current values."""
        view, stats = self._engine.view, self._engine.stats()
        for family, name, text, value in (
            (gauge, "has_leader", "Whether this member knows a leader.", bool(view.leader)),
            (gauge, "is_leader", "Whether this member leads.", view.role is RaftRole.LEADER),
            (counter, "leader_changes_seen_total", "Elected leaders seen.", self._leader_changes),
            (counter, "proposals_committed_total", "The commit index.", stats.committed_index),
            (counter, "proposals_applied_total", "The applied index.", stats.applied_index),
            (gauge, "proposals_pending", "Commits that await a result.", stats.pending_proposals),
            (counter, "proposals_failed_total", "Commits that failed.", stats.failed_proposals),
        ):
            yield family(f"etcd_server_{name}", text, (), {(): value})
        text = "Duration of the Raft log's transactions, each with one fsync."
        yield histogram(
            "etcd_disk_wal_fsync_duration_seconds", text, (), {(): stats.write_durations_s}
        )
        text = "Size of the database."
        yield gauge("etcd_mvcc_db_total_size_in_bytes", text, (), {(): database_bytes})
