"""The classes from which release 0.2.0 assembled a control node, before features had a `setup`.

They are reached only through `renamed.toml`. Each adapter puts the objects that it is given into a
`ControlManager`, and has the features add themselves to that.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields, make_dataclass
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from holdfast.control.cluster.leader import TermComponents
from holdfast.control.cluster.manager import ControlManager, RpcGuards
from holdfast.control.dashboard.extensions import extensions
from holdfast.control.features.backups import setup as backups
from holdfast.control.features.changes import setup as changes
from holdfast.control.features.changes.recorder import ChangeRecorder
from holdfast.control.features.changes.service import ChangeHistoryService
from holdfast.control.features.dependencies import setup as start_order
from holdfast.control.features.gateway import setup as gateway
from holdfast.control.features.gateway.traffic.series import SeriesTable
from holdfast.control.features.log_search import setup as log_search
from holdfast.control.features.networkpolicy import setup as networkpolicy
from holdfast.control.features.objectives import setup as objectives
from holdfast.control.features.operations import setup as operations
from holdfast.control.features.tracing import setup as tracing
from holdfast.control.features.tracing.service import TracesService
from holdfast.control.features.usage import setup as usage
from holdfast.control.features.volumes import setup as volumes
from holdfast.control.manager import Component
from holdfast.control.monitoring.collector import CollectorSources, build_collector
from holdfast.control.monitoring.state.endpoint import own_kinds
from holdfast.control.rpc.services import create_handlers
from holdfast.control.verbs.verbs import always_leader

_SERVICES = (
    "Resources Cluster Access Dashboard Sessions Pods Images NodeMetrics KubeletRelay LogSearch "
    "Usage UsageHistory Planning ChangeHistory Overview Policies Gateways GatewayTraffic Routes "
    "Traces Federation Backups"
)
NAMES = tuple(f"holdfast.api.rpc.v1.{name}" for name in _SERVICES.split())
KINDS = own_kinds()
METHODS = extensions().methods


def _record(name: str, required: str, **defaults: object) -> type:
    optional = [(field, Any, default) for field, default in defaults.items()]
    return make_dataclass(name, [*required.split(), *optional], frozen=True)


ControlCore = _record(
    "ControlCore",
    "registry leadership sessions policies routing traffic event_budget member_list streams "
    "webhooks catalog planner federation",
)
LeaderDependencies = _record(
    "LeaderDependencies",
    "cache registry sessions policies routing traffic member_list drivers operation_agents "
    "volume_agents federation streams planner ca admin_endpoint account_tokens api_endpoints "
    "floating_address catalog encryption tolerations clock new_recorder new_rng",
)
ServiceDependencies = _record(
    "ServiceDependencies",
    "engine cache verbs registry sessions policies routing traffic streams ca tokens revocations "
    "planner authenticate kubelet_access group federation",
    require=always_leader,
    changes=None,
    peers=True,
    **dict.fromkeys(("dashboard", "encryption", "waiter", "usage_ledger", "tracer")),
    restic_dir=Path("restic"),
)
MetricSources = _record(
    "MetricSources",
    "engine lag verbs sessions routing traffic event_budget leader audit_log spans raft "
    "member_list authenticator ca data_dir clock",
    api_workers=tuple,
)


def _convert(source: object, current: Any, **given: object) -> Any:
    """Create a current data class from the fields that `source` has, and None for the others."""
    found = {item.name: getattr(source, item.name, None) for item in fields(current) if item.init}
    return current(**(found | given))


class LeaderComponents(TermComponents):
    """The leader's components, including those of the features."""

    def __init__(self, config: Any, dependencies: Any) -> None:
        manager = _convert(dependencies, ControlManager, config=config)
        self.backups = backups.add_components(manager, dependencies.volume_agents)
        objectives.register(manager)
        self.metrics = [*manager.hooks.metrics]
        networkpolicy.add(manager, dependencies.policies)
        gateway.add(manager, dependencies.routing, dependencies.traffic)
        operations.add(manager, dependencies.operation_agents)
        volumes.register(manager)
        manager.hooks.leader_components["federation"] = lambda term: dependencies.federation.lead(
            term.number, term.recorder
        )
        super().__init__(manager, dependencies.api_endpoints, dependencies.floating_address)

    def objective_metrics(self) -> Any:
        """Return the metrics of the ServiceLevelObjectives."""
        return objectives.metrics(self._manager)


class Observability:
    """The recorders of one control node. `usage`, `spans` and `tracer` are None if disabled."""

    def __init__(self, config: Any, cache: Any, clock: Callable[[], float], rng: Any) -> None:
        manager = _convert(None, ControlManager, config=config, cache=cache, clock=clock, rng=rng)
        self._manager: ControlManager = manager
        self.changes = manager.shared(changes.create_recorder)
        self.usage = manager.shared(usage.create_ledger)
        self.spans = manager.shared(tracing.create_exporter)
        self.tracer: Any = None

    def attach(self, registry: Any, sessions: Any) -> list[Component]:
        """Observe the writes and the nodes' reports, and return the components to start."""
        manager = self._manager
        manager.registry, manager.sessions = registry, sessions
        for feature in (changes, usage, tracing):
            feature.register(manager)
        self.tracer = sessions.progress if manager.config.tracing else None
        return manager.hooks.components


def build_handlers(parts: Any, clock: Callable[[], float], rng: Any) -> list[Any]:
    """Return the handlers of all services whose components `parts` has."""
    keys = parts.encryption or SimpleNamespace(stored=parts.engine, rotate=None)
    given = {"clock": clock, "secure_rng": rng, "join_tokens": parts.tokens, "encryption": keys}
    manager = _convert(parts, ControlManager, config=parts, **given)
    rpc = RpcGuards(parts.authenticate, parts.require, parts.verbs.flow_control)
    log_search.register(manager)
    start_order.register(manager)
    if parts.policies:
        networkpolicy.add(manager, parts.policies)
    if parts.routing:
        gateway.add(manager, parts.routing, parts.traffic)
    names = ("revocations", "kubelet_access", "dashboard", "waiter")
    built: list[Any] = create_handlers(
        manager, rpc, parts.verbs, **{name: getattr(parts, name) for name in names}
    )
    if parts.kubelet_access is None:
        built = [item for item in built if not item.service_name().endswith(".KubeletRelay")]
    if parts.federation:
        built.append(parts.federation.handler(*rpc))
    recorder = parts.changes or ChangeRecorder(parts.cache, clock, age_s_max=0, bytes_max=0)
    return [
        *built,
        *backups.services(manager, rpc),
        *usage.services(manager, parts.usage_ledger, rpc),
        ChangeHistoryService(recorder, parts.cache, clock).handler(*rpc),
        TracesService(parts.tracer, parts.cache, *rpc).handler(),
    ]


def create_collector(sources: Any) -> Any:
    """Return the collector of /metrics."""
    manager = _convert(sources, ControlManager, config=sources)
    gateway.add(manager, sources.routing, sources.traffic)
    manager.hooks.metrics += sources.leader.metrics
    if sources.spans:
        manager.hooks.metrics.append(partial(tracing.metrics, sources.spans))
    return build_collector(_convert(sources, CollectorSources, manager=manager))


def request_series(self: Any) -> SeriesTable | None:
    """Return the gateways' measurements that a `Planner` has."""
    return next((data for data in self.live_data() if isinstance(data, SeriesTable)), None)
