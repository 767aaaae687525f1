"""Build the handlers of the gRPC services of the core, and of those that features have added.

`control.main` calls it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access.node_certificates import NodeCertificateLedger
from holdfast.control.access.revocations import Revocations
from holdfast.control.planning.readiness.waiter import ReadinessWaiter
from holdfast.control.rpc import access, cluster, members, resources
from holdfast.control.rpc.control_join import ControlJoinHandler
from holdfast.control.rpc.dashboard import DashboardAccess, DashboardService
from holdfast.control.rpc.kubelet_relay import KubeletAccess, KubeletRelayService
from holdfast.control.rpc.needed_images import NeededImagesService
from holdfast.control.rpc.node_metrics import NodeMetricsService
from holdfast.control.rpc.overview import OverviewService
from holdfast.control.rpc.planning import PlanningService
from holdfast.control.rpc.pods import ImagesService, PodsService
from holdfast.control.rpc.sessions import SessionsService
from holdfast.control.rpc.usage import UsageService
from holdfast.control.store import formats
from holdfast.control.verbs.streams import PodStreams
from holdfast.control.verbs.usage import UsageHandler
from holdfast.control.verbs.verbs import ApiVerbs

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck
    from holdfast.control.cluster.manager import ControlManager, RpcGuards


def create_handlers(
    manager: ControlManager,
    guards: RpcGuards,
    verbs: ApiVerbs,
    *,
    revocations: Revocations,
    kubelet_access: KubeletAccess,
    dashboard: DashboardAccess | None,
    waiter: ReadinessWaiter | None,
) -> list[ServiceHandler]:
    """Return the handlers of all services. `dashboard` is None if that is disabled."""
    authenticate, require, flow_control = guards
    cache, clock = manager.cache, manager.clock
    sessions, planner = manager.sessions, manager.planner
    revocations.listen(sessions.revoked)
    streams = PodStreams(cache, manager.streams, require, flow_control, manager.registry.admission)

    async def check_start(node: str, check: PolicyCheck) -> str:
        for checker in manager.hooks.start_checks:
            if reason := await checker(node, check):
                return reason
        return ""

    return [
        resources.ResourcesService(verbs, authenticate, waiter).handler(),
        cluster.ClusterService(
            manager.engine, cache, authenticate, manager.group, clock, require, flow_control
        ).handler(),
        _access_service(manager, guards, revocations).handler(),
        DashboardService(dashboard, *guards).handler(),
        SessionsService(
            sessions, manager.streams, authenticate, verbs.batch, require, check_start
        ).handler(),
        PodsService(streams, authenticate).handler(),
        ImagesService(streams, authenticate).handler(),
        NeededImagesService(cache, clock).handler(authenticate, require),
        NodeMetricsService(streams, authenticate).handler(),
        KubeletRelayService(streams, kubelet_access, authenticate, require).handler(),
        UsageService(UsageHandler(cache, sessions, require), authenticate, flow_control).handler(),
        OverviewService(planner, cache, sessions, require, flow_control, clock).handler(
            authenticate
        ),
        PlanningService(planner, cache, *guards).handler(),
        *(handler for create in manager.hooks.services for handler in create(guards)),
    ]


def service_names(handlers: Iterable[ServiceHandler]) -> list[str]:
    """Return the full names of the handlers' services, for health checks and reflection."""
    return list(dict.fromkeys(handler.name for handler in handlers))


def _access_service(
    manager: ControlManager, guards: RpcGuards, revocations: Revocations
) -> access.AccessService:
    engine, cache = manager.engine, manager.cache
    dependencies = access.AccessDependencies(
        ca=manager.ca,
        tokens=manager.join_tokens,
        revocations=revocations,
        authenticate=guards.authenticate,
        connected=lambda node: manager.sessions.get(node) is not None,
        endpoints=lambda: members.addresses(manager.group.members()),
        is_pod_address=lambda address: bool(manager.registry.ranges.block_of(address)),
        control_join=ControlJoinHandler(
            manager.group,
            manager.ca,
            manager.join_tokens,
            manager.registry.ranges,
            lambda: engine.status().cluster_id,
            lambda: formats.current(engine.row),
            peers=manager.peers,
        ),
        require=guards.require,
        ledger=NodeCertificateLedger(engine, cache),
        rotate=manager.encryption.rotate,
        node_labels=lambda node: (
            entry.message.metadata.labels if (entry := cache.get("nodes", "", node)) else {}
        ),
    )
    return access.AccessService(dependencies, manager.clock, manager.secure_rng)
