"""Build the handlers of all gRPC services from the control node's components.

`control.main` calls it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import grpc

from holdfast.control.access.ca import CertificateAuthority, SecureRandom
from holdfast.control.access.join_tokens import JoinTokens
from holdfast.control.access.revocations import Revocations
from holdfast.control.cache import Cache
from holdfast.control.features.backups import cluster_service as backups
from holdfast.control.features.backups.service import RepositoryBackupsService
from holdfast.control.features.changes.recorder import ChangeRecorder
from holdfast.control.features.changes.service import ChangeHistoryService
from holdfast.control.features.federation.service import FederationService
from holdfast.control.features.gateway.distributor import RoutingDistributor
from holdfast.control.features.gateway.service import GatewaysService
from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor
from holdfast.control.features.gateway.traffic.service import TrafficServices
from holdfast.control.features.log_search.handler import ClusterLogNodes, LogSearchHandler
from holdfast.control.features.log_search.service import LogSearchService
from holdfast.control.features.networkpolicy.distributor import PolicyDistributor
from holdfast.control.features.networkpolicy.service import PoliciesService
from holdfast.control.features.tracing.service import TracesService
from holdfast.control.features.tracing.tracer import ChangeTracer
from holdfast.control.features.usage import service as usage_history
from holdfast.control.features.usage.ledger import UsageLedger
from holdfast.control.features.usage.node_queries import ask_by_ticket
from holdfast.control.features.usage.queries import UsageHistoryHandler
from holdfast.control.planning.planner import Planner
from holdfast.control.planning.readiness.waiter import ReadinessWaiter
from holdfast.control.registry import Registry
from holdfast.control.rpc import access, cluster, members, resources
from holdfast.control.rpc.control_join import ControlJoinHandler
from holdfast.control.rpc.dashboard import DashboardAccess, DashboardService
from holdfast.control.rpc.interceptors import Authenticate
from holdfast.control.rpc.kubelet_relay import KubeletAccess, KubeletRelayService
from holdfast.control.rpc.node_metrics import NodeMetricsService
from holdfast.control.rpc.overview import OverviewService
from holdfast.control.rpc.planning import PlanningService
from holdfast.control.rpc.pods import ImagesService, PodsService
from holdfast.control.rpc.sessions import SessionsService
from holdfast.control.rpc.usage import UsageService
from holdfast.control.sessions.sessions import NodeSessions
from holdfast.control.sessions.start_checks import StartChecks
from holdfast.control.sessions.streams import StreamBroker
from holdfast.control.store import formats
from holdfast.control.store.encryption.rotation import DataKeyManager
from holdfast.control.store.engine import Engine
from holdfast.control.verbs.streams import PodStreams
from holdfast.control.verbs.usage import UsageHandler
from holdfast.control.verbs.verbs import ApiVerbs, RequireLeader, always_leader

_PACKAGE = "holdfast.api.rpc.v1"
NAMES = tuple(
    f"{_PACKAGE}.{name}"
    for name in (
        "Resources",
        "Cluster",
        "Access",
        "Dashboard",
        "Sessions",
        "Pods",
        "Images",
        "NodeMetrics",
        "KubeletRelay",
        "LogSearch",
        "Usage",
        "UsageHistory",
        "Planning",
        "ChangeHistory",
        "Overview",
        "Policies",
        "Gateways",
        "GatewayTraffic",
        "Routes",
        "Traces",
        "Federation",
        "Backups",
    )
)
"""The full service names, for health checks and reflection."""


@dataclass(frozen=True)
class ServiceDependencies:
    """The dependencies of the gRPC services."""

    engine: Engine
    cache: Cache
    verbs: ApiVerbs
    registry: Registry
    sessions: NodeSessions
    """The long-lived streams that node agents keep open to the leader."""
    policies: PolicyDistributor
    """Sends NetworkPolicy rules to the nodes."""
    routing: RoutingDistributor
    """Sends the routing table to the gateways."""
    traffic: TrafficMonitor
    """Collects what the gateways measure."""
    streams: StreamBroker
    """Sets up the streams to nodes for logs, exec, attach and port-forward."""
    ca: CertificateAuthority
    tokens: JoinTokens
    revocations: Revocations
    planner: Planner
    authenticate: Authenticate
    kubelet_access: KubeletAccess
    group: members.ControlMembership
    """The membership of the control nodes."""
    federation: FederationService
    require: RequireLeader = always_leader
    """Raises ApiError unless this control node is the leader."""
    changes: ChangeRecorder | None = None
    """Records the change history, or None if there is none."""
    peers: bool = True
    """Whether control nodes replicate the state to each other, rather than using etcd."""
    dashboard: DashboardAccess | None = None
    """The dashboard's logins and sessions, or None if it is disabled."""
    encryption: DataKeyManager | None = None
    """Manages encryption at rest, or None if there is none."""
    waiter: ReadinessWaiter | None = None
    """Waits until objects are ready."""
    usage_ledger: UsageLedger | None = None
    """What this control node keeps of the usage history, or None if that is switched off."""
    tracer: ChangeTracer | None = None
    """Keeps the traces of changes, or None if tracing is switched off."""
    restic_dir: Path = Path("restic")
    """restic's working directory."""


def build_handlers(
    parts: ServiceDependencies, clock: Callable[[], float], rng: SecureRandom
) -> list[grpc.GenericRpcHandler]:
    """Return the handlers of all services. `clock` returns Unix seconds."""
    deps = access.AccessDependencies(
        ca=parts.ca,
        tokens=parts.tokens,
        revocations=parts.revocations,
        authenticate=parts.authenticate,
        connected=lambda node: parts.sessions.get(node) is not None,
        endpoints=lambda: members.addresses(parts.group.members()),
        control_join=ControlJoinHandler(
            parts.group,
            parts.ca,
            parts.tokens,
            parts.registry.ranges,
            lambda: parts.engine.status().cluster_id,
            lambda: formats.current(parts.engine.row),
            peers=parts.peers,
        ),
        require=parts.require,
        rotate=parts.encryption.rotate if parts.encryption else None,
        node_labels=lambda node: (
            entry.message.metadata.labels if (entry := parts.cache.get("nodes", "", node)) else {}
        ),
    )
    parts.revocations.listen(parts.sessions.revoked)
    authenticate, require, verbs = parts.authenticate, parts.require, parts.verbs
    engine, cache, flow_control = parts.engine, parts.cache, verbs.flow_control
    streams = PodStreams(cache, parts.streams, require, flow_control, parts.registry.admission)
    ask_node = partial(ask_by_ticket, parts.streams)
    past_usage = UsageHistoryHandler(cache, parts.usage_ledger, ask_node, clock, require)
    changes = parts.changes or ChangeRecorder(cache, clock, age_s_max=0, bytes_max=0)
    log_nodes = ClusterLogNodes(cache, parts.sessions, parts.streams)
    starts = StartChecks(cache, parts.sessions.get, parts.policies.check)
    return [
        resources.ResourcesService(verbs, authenticate, parts.waiter).handler(),
        cluster.ClusterService(
            engine, cache, authenticate, parts.group, clock, require, flow_control
        ).handler(),
        *_backup_handlers(parts, clock),
        access.AccessService(deps, clock, rng).handler(),
        DashboardService(parts.dashboard, authenticate, require, flow_control).handler(),
        SessionsService(
            parts.sessions, parts.streams, authenticate, verbs.batch, require, starts.check
        ).handler(),
        ChangeHistoryService(changes, cache, clock).handler(authenticate, require, flow_control),
        parts.federation.handler(authenticate, require, flow_control),
        PoliciesService(parts.policies, authenticate, require).handler(),
        GatewaysService(parts.routing, authenticate, require).handler(),
        *TrafficServices(
            parts.traffic, cache, authenticate, require, flow_control, clock
        ).handlers(),
        TracesService(parts.tracer, cache, authenticate, require, flow_control).handler(),
        PodsService(streams, authenticate).handler(),
        ImagesService(streams, authenticate).handler(),
        NodeMetricsService(streams, authenticate).handler(),
        KubeletRelayService(streams, parts.kubelet_access, authenticate, require).handler(),
        LogSearchService(
            LogSearchHandler(cache, log_nodes, require, flow_control, clock), authenticate
        ).handler(),
        UsageService(
            UsageHandler(cache, parts.sessions, require), authenticate, flow_control
        ).handler(),
        usage_history.handler(past_usage, authenticate, flow_control),
        OverviewService(parts.planner, cache, parts.sessions, require, flow_control, clock).handler(
            authenticate
        ),
        PlanningService(parts.planner, cache, authenticate, require, flow_control).handler(),
    ]


def _backup_handlers(
    parts: ServiceDependencies, clock: Callable[[], float]
) -> list[grpc.GenericRpcHandler]:
    stored = parts.encryption.stored if parts.encryption else parts.engine
    repositories = RepositoryBackupsService(parts.cache, parts.registry, parts.restic_dir, clock)
    return [
        backups.BackupService(stored, parts.cache, parts.ca, parts.authenticate, clock).handler(),
        repositories.handler(parts.authenticate, parts.require, parts.verbs.flow_control),
    ]
