"""The list of a control node's own metrics, and the components that they are read from."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from prometheus_client.process_collector import ProcessCollector

from holdfast.control.features.backups import metrics as backup_metrics
from holdfast.control.features.backups.standby import metrics as standby_metrics
from holdfast.control.metrics import ControlCollector, MetricDefinition
from holdfast.control.monitoring import apiserver, leader_metrics, raft_metrics
from holdfast.control.monitoring.families import gauge

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from pathlib import Path

    from prometheus_client.metrics_core import Metric

    from holdfast.control.access import Authenticator
    from holdfast.control.access.ca import CertificateAuthority
    from holdfast.control.audit.log_backend import AuditLogBackend
    from holdfast.control.cluster.leader import LeaderComponents
    from holdfast.control.cluster.member_list import MemberList
    from holdfast.control.event_budget import EventBudget
    from holdfast.control.features.gateway.distributor import RoutingDistributor
    from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor
    from holdfast.control.features.tracing.exporter import SpanExporter
    from holdfast.control.loop_lag import LoopLag
    from holdfast.control.sessions.sessions import NodeSessions
    from holdfast.control.store.engine import Engine
    from holdfast.control.verbs.verbs import ApiVerbs


@dataclass(frozen=True)
class MetricSources:
    """The components of a control node that have metrics."""

    engine: Engine
    lag: LoopLag
    verbs: ApiVerbs
    sessions: NodeSessions
    routing: RoutingDistributor
    traffic: TrafficMonitor
    event_budget: EventBudget
    leader: LeaderComponents
    audit_log: AuditLogBackend | None
    """None if auditing is disabled."""
    spans: SpanExporter | None
    """None if there is no OpenTelemetry collector."""
    raft: raft_metrics.RaftMetrics | None
    """None if the state is in etcd, which has metrics of its own."""
    member_list: MemberList
    authenticator: Authenticator
    ca: CertificateAuthority
    data_dir: Path
    clock: Callable[[], float]
    """Returns Unix seconds."""
    api_workers: Callable[[], Iterable[Metric]] = tuple
    """Adds the API workers' newest request counts to those of `verbs`, and returns its metrics."""


def create_collector(sources: MetricSources) -> ControlCollector:
    """Return the collector of /metrics."""
    process = ProcessCollector(registry=None)
    return ControlCollector(
        sources.lag, _definitions(sources), lambda: [*_families(sources), *process.collect()]
    )


def _families(sources: MetricSources) -> Iterator[Metric]:
    """Yield the metrics that have labels or standard names."""
    leader, status = sources.leader, sources.engine.status()
    yield from sources.api_workers()
    yield from sources.traffic.metric_families()
    yield from leader.objective_metrics()
    yield from apiserver.families(sources.verbs)
    if sources.raft is not None:
        yield from sources.raft.families(status.database_bytes)
    if (expiry := sources.authenticator.first_user_expiry()) is not None:
        text = "When the first long-lived client certificate of a user expires."
        yield gauge(
            "holdfast_user_certificate_expiration_timestamp_seconds", text, (), {(): expiry}
        )
    if (routing := sources.routing.term) is not None:
        connected = {(node,): is_up for node, is_up in routing.gateway_connections().items()}
        text = "Whether a node's gateway is connected to the leader."
        yield gauge("holdfast_gateway_connected", text, ("node",), connected)
    if status.leader:
        yield from backup_metrics.families(leader.backups.inventory)
        yield from standby_metrics.families(leader.backups.inventory.standbys)
        yield from leader_metrics.workqueue_families(leader.workqueues, sources.clock())
        if leader.scheduler is not None:
            yield from leader_metrics.scheduler_families(leader.scheduler)


def _definitions(sources: MetricSources) -> list[MetricDefinition]:
    """Return the `holdfast_*` metrics that have no labels."""
    metric, status, leader = MetricDefinition, sources.engine.status, sources.leader
    flow_control = sources.verbs.flow_control
    definitions = [
        metric("store_revision", "Revision of the store.", lambda: status().revision),
        metric("store_objects", "Objects in the store.", lambda: status().objects),
        metric("store_database_bytes", "Size of the database.", lambda: status().database_bytes),
        metric("leads", "Whether this control node leads.", lambda: int(status().leader)),
        metric(
            "store_disk_available_bytes",
            "Free space on the file system of the data directory.",
            lambda: shutil.disk_usage(sources.data_dir).free,
        ),
        metric(
            "store_disk_capacity_bytes",
            "Size of the file system of the data directory.",
            lambda: shutil.disk_usage(sources.data_dir).total,
        ),
        metric(
            "ca_expiration_timestamp_seconds",
            "When the certificate of the cluster's CA expires.",
            lambda: sources.ca.certificate.x509.not_valid_after_utc.timestamp(),
        ),
        metric(
            "control_nodes", "Control nodes that are members.", lambda: sources.member_list.size
        ),
        metric("sessions", "Open node sessions.", sources.sessions.connected),
        metric("events_waiting", "Events not written yet.", lambda: leader.events_waiting),
        metric("events_dropped", "Events dropped.", lambda: leader.events_dropped, counter=True),
        metric(
            "events_refused",
            "Events from nodes that were rejected.",
            lambda: sources.event_budget.rejected,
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
    if (spans := sources.spans) is not None:
        definitions += [
            metric(
                "spans_exported", "Spans that the collector accepted.", lambda: spans.exported, True
            ),
            metric("spans_dropped", "Spans that were not exported.", lambda: spans.dropped, True),
        ]
    return definitions
