"""The list of a control node's own metrics, and the components that they are read from."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from prometheus_client.process_collector import ProcessCollector

from holdfast.control.metrics import ControlCollector, MetricDefinition
from holdfast.control.monitoring import apiserver, leader_metrics, raft_metrics
from holdfast.control.monitoring.families import gauge

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from prometheus_client.metrics_core import Metric

    from holdfast.control.access import Authenticator
    from holdfast.control.audit.log_backend import AuditLogBackend
    from holdfast.control.cluster.leader import TermComponents
    from holdfast.control.cluster.manager import ControlManager
    from holdfast.control.loop_lag import LoopLag
    from holdfast.control.verbs.verbs import ApiVerbs


@dataclass(frozen=True)
class CollectorSources:
    """The components of a control node that have metrics."""

    manager: ControlManager
    lag: LoopLag
    verbs: ApiVerbs
    leader: TermComponents
    audit_log: AuditLogBackend | None
    """None if auditing is disabled."""
    raft: raft_metrics.RaftMetrics | None
    """None if the state is in etcd, which has metrics of its own."""
    authenticator: Authenticator
    api_workers: Callable[[], Iterable[Metric]] = tuple
    """Adds the API workers' newest request counts to those of `verbs`, and returns its metrics."""


def build_collector(sources: CollectorSources) -> ControlCollector:
    """Return the collector of /metrics."""
    process = ProcessCollector(registry=None)
    return ControlCollector(
        sources.lag, _definitions(sources), lambda: [*_families(sources), *process.collect()]
    )


def _families(sources: CollectorSources) -> Iterator[Metric]:
    """Yield the metrics that have labels or standard names."""
    leader, status = sources.leader, sources.manager.engine.status()
    yield from sources.api_workers()
    for collect in sources.manager.hooks.metrics:
        yield from collect()
    yield from apiserver.families(sources.verbs)
    if sources.raft is not None:
        yield from sources.raft.families(status.database_bytes)
    if (expiry := sources.authenticator.first_user_expiry()) is not None:
        text = "When the first long-lived client certificate of a user expires."
        yield gauge(
            "holdfast_user_certificate_expiration_timestamp_seconds", text, (), {(): expiry}
        )
    if status.leader:
        yield from leader_metrics.workqueue_families(leader.workqueues, sources.manager.clock())
        if leader.scheduler is not None:
            yield from leader_metrics.scheduler_families(leader.scheduler)


def _definitions(sources: CollectorSources) -> list[MetricDefinition]:
    """Return the `holdfast_*` metrics that have no labels."""
    metric, status, leader = MetricDefinition, sources.manager.engine.status, sources.leader
    manager, flow_control = sources.manager, sources.verbs.flow_control
    definitions = [
        metric("store_revision", "Revision of the store.", lambda: status().revision),
        metric("store_objects", "Objects in the store.", lambda: status().objects),
        metric("store_database_bytes", "Size of the database.", lambda: status().database_bytes),
        metric("leads", "Whether this control node leads.", lambda: int(status().leader)),
        metric(
            "store_disk_available_bytes",
            "Free space on the file system of the data directory.",
            lambda: shutil.disk_usage(manager.config.data_dir).free,
        ),
        metric(
            "store_disk_capacity_bytes",
            "Size of the file system of the data directory.",
            lambda: shutil.disk_usage(manager.config.data_dir).total,
        ),
        metric(
            "ca_expiration_timestamp_seconds",
            "When the certificate of the cluster's CA expires.",
            lambda: manager.ca.certificate.x509.not_valid_after_utc.timestamp(),
        ),
        metric(
            "control_nodes", "Control nodes that are members.", lambda: manager.member_list.size
        ),
        metric("sessions", "Open node sessions.", manager.sessions.connected),
        metric("events_waiting", "Events not written yet.", lambda: leader.events_waiting),
        metric("events_dropped", "Events dropped.", lambda: leader.events_dropped, counter=True),
        metric(
            "events_refused",
            "Events from nodes that were rejected.",
            lambda: manager.event_budget.rejected,
            counter=True,
        ),
        metric("seats_taken", "Flow control seats in use.", lambda: flow_control.taken),
        metric(
            "requests_waiting",
            "Requests waiting in flow control queues.",
            lambda: flow_control.waiting,
        ),
        metric(
            "watches_open", "Open watches and streams of users.", lambda: flow_control.long_running
        ),
        metric(
            "requests_refused",
            "Requests rejected by flow control.",
            lambda: flow_control.rejected,
            counter=True,
        ),
    ]
    if (audit_log := sources.audit_log) is not None:
        text = "Lines of the audit log that were lost."
        definitions.append(metric("audit_events_dropped", text, lambda: audit_log.dropped, True))
    return definitions
