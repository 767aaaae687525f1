"""The list of a control node's own metrics, and the components that they are read from."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.control.metrics import ControlCollector, MetricDefinition

if TYPE_CHECKING:
    from holdfast.control.audit.log_backend import AuditLog
    from holdfast.control.cluster.leader import LeaderComponents
    from holdfast.control.event_budget import EventBudget
    from holdfast.control.gateway.metrics.monitor import TrafficMonitor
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
    traffic: TrafficMonitor
    event_budget: EventBudget
    leader: LeaderComponents
    audit_log: AuditLog | None
    """None if auditing is disabled."""


def create_collector(sources: MetricSources) -> ControlCollector:
    """Return the collector of /metrics."""
    return ControlCollector(
        sources.lag,
        _definitions(sources),
        lambda: sources.traffic.metric_families() + sources.leader.objective_metrics(),
    )


def _definitions(sources: MetricSources) -> list[MetricDefinition]:
    """Return the `holdfast_*` metrics that have no labels."""
    metric, status, leader = MetricDefinition, sources.engine.status, sources.leader
    flow_control = sources.verbs.flow_control
    definitions = [
        metric("store_revision", "Revision of the store.", lambda: status().revision),
        metric("store_objects", "Objects in the store.", lambda: status().objects),
        metric("store_database_bytes", "Size of the database.", lambda: status().database_bytes),
        metric("leads", "Whether this control node leads.", lambda: int(status().leader)),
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
    return definitions
