"""The components that run only on the leader: controllers, scheduler, node sessions and others.

`control.manager` runs them in each term that this control node leads. The controllers, the
scheduler and the Event recorder are built again for each term, so that no state from one term leaks
into the next. Events that a term has not written are dropped when it ends.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.control.access.client_signer import issue_certificate
from holdfast.control.aggregation.autoregister import REGISTRATION as AUTOREGISTER
from holdfast.control.aggregation.reconciler import ApiServiceReconciler
from holdfast.control.cluster.format_upgrade import FormatUpgrader
from holdfast.control.controllers import create_controllers, tainteviction
from holdfast.control.controllers.hpa import HpaController
from holdfast.control.controllers.registration import ControllerCredentials, ControllerRegistration
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.features.backups.cluster_file import ClusterFile
from holdfast.control.features.backups.component import BackupComponent
from holdfast.control.features.backups.populate_start import run_populator
from holdfast.control.features.gateway.certificates.loop import CertificateLoop
from holdfast.control.features.objectives import ObjectiveController, exposition
from holdfast.control.features.operations.dispatcher import OperationDispatcher
from holdfast.control.features.volumes import snapshot_class
from holdfast.control.features.volumes.local_driver import LocalCsiDriver
from holdfast.control.features.volumes.moves.component import MoveDependencies, run_moves
from holdfast.control.manager import Component
from holdfast.control.planning.advice import SmallestChangeAdvisor
from holdfast.control.planning.rebalancer import Rebalancer
from holdfast.control.registry import bootstrap
from holdfast.control.registry.shipped_crds import GATEWAY_API, VOLUME_SNAPSHOTS, install_crds
from holdfast.control.scheduler.loop import SchedulerLoop
from holdfast.control.store.engine import StoreError

if TYPE_CHECKING:
    import numpy as np
    from prometheus_client.metrics_core import Metric

    from holdfast.api.client import Endpoint
    from holdfast.control.access.ca import CertificateAuthority
    from holdfast.control.access.service_accounts import ServiceAccountTokens
    from holdfast.control.aggregation.catalog import DiscoveryCatalog
    from holdfast.control.cache import Cache
    from holdfast.control.cluster.api_endpoints import ApiEndpointsReconciler
    from holdfast.control.cluster.floating_address import FloatingAddress
    from holdfast.control.cluster.member_list import MemberList
    from holdfast.control.config import ControlConfig
    from holdfast.control.controllers.workqueue import WorkQueue
    from holdfast.control.features.federation.membership import Membership
    from holdfast.control.features.gateway.distributor import RoutingDistributor
    from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor
    from holdfast.control.features.networkpolicy.distributor import PolicyDistributor
    from holdfast.control.features.operations.agents import OperationAgents
    from holdfast.control.planning.planner import Planner
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry
    from holdfast.control.scheduler.table import NodeTable
    from holdfast.control.sessions.drivers import CsiCaller
    from holdfast.control.sessions.sessions import NodeSessions
    from holdfast.control.sessions.streams import StreamBroker
    from holdfast.control.sessions.volume_tasks import VolumeAgents
    from holdfast.control.store.encryption.rotation import DataKeyManager

RETRY_S = 0.1
TRANSIENT = (Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.UNKNOWN_OUTCOME)
"""The errors after which bootstrap is retried. They can also mean that the term is over."""

log = structlog.get_logger()


@dataclass(frozen=True)
class LeaderDependencies:
    """The objects that the leader's components use and that outlive a term."""

    cache: Cache
    registry: Registry
    sessions: NodeSessions
    policies: PolicyDistributor
    """Distributes NetworkPolicies to the nodes."""
    routing: RoutingDistributor
    """Distributes the routing table to the gateways."""
    traffic: TrafficMonitor
    """Collects what the gateways measure."""
    member_list: MemberList
    drivers: CsiCaller
    """Calls CSI drivers for the storage controllers."""
    operation_agents: OperationAgents
    """Carries out Operations on the nodes."""
    volume_agents: VolumeAgents
    """Has the nodes save, restore and copy the data of volumes."""
    federation: Membership
    streams: StreamBroker
    """Opens streams to the nodes, which carry the data of moving volumes."""
    planner: Planner
    """Receives the scheduler's node table in each term."""
    ca: CertificateAuthority
    """The cluster CA, which is published to pods and signs CertificateSigningRequests."""
    admin_endpoint: Callable[[], Endpoint]
    """Returns the way to this cluster's API, with new administrator credentials."""
    account_tokens: ServiceAccountTokens
    """Signs the tokens in service account Secrets."""
    api_endpoints: ApiEndpointsReconciler
    """Maintains the endpoints of the `kubernetes` Service."""
    floating_address: FloatingAddress | None
    """The virtual IP for kubectl, or None if the cluster has none."""
    catalog: DiscoveryCatalog
    """The discovery documents of aggregated APIs."""
    encryption: DataKeyManager
    """Manages the keys for encryption at rest."""
    tolerations: tainteviction.DefaultTolerations
    clock: Callable[[], float]
    """Returns Unix seconds."""
    new_recorder: Callable[[], EventRecorder]
    new_rng: Callable[[], np.random.Generator]


class LeaderComponents:
    """Lists the leader's components, and holds the state that they share within a term."""

    def __init__(self, config: ControlConfig, dependencies: LeaderDependencies) -> None:
        self._config = config
        self._deps = dependencies
        self._format_upgrader = FormatUpgrader(
            dependencies.registry, dependencies.member_list.releases, self._bootstrap
        )
        self._recorder = dependencies.new_recorder()
        self._objectives: ObjectiveController | None = None
        self._node_table: NodeTable | None = None
        self._runner: ControllerRunner | None = None
        self._hpa: HpaController | None = None
        self.scheduler: SchedulerLoop | None = None
        """The scheduler of the latest term that this control node led, for /metrics."""
        deps = dependencies
        cluster_file = ClusterFile(deps.encryption.stored, deps.cache, deps.ca, deps.clock)
        self.backups = BackupComponent(
            deps.cache,
            deps.registry,
            deps.volume_agents,
            cluster_file,
            config.restic_dir,
            deps.clock,
            deps.admin_endpoint,
        )

    def components(self) -> list[Component]:
        """Return the components in the order in which they start.

        The Event recorder must precede the components that use it, the routing table the
        controllers that fill it, and the scheduler the rebalancer, which uses its node table. A
        component's `run` is called with the number of the leader's term.
        """
        deps, floating = self._deps, self._deps.floating_address
        component = partial(Component, needs_leadership=True)
        components = [
            component("bootstrap", start=self._bootstrap),
            component("members", run=lambda _: deps.member_list.lead()),
            component("api-endpoints", run=deps.api_endpoints.lead),
            component("floating-address", run=(lambda _: floating.lead()) if floating else None),
            component("format-upgrade", run=self._format_upgrader.run),
            component("encryption", run=deps.encryption.run),
            component("node-sessions", run=deps.sessions.run),
            component("quotas", run=lambda _: deps.registry.quotas.run()),
            component("event-recorder", run=self._run_recorder),
            component("backup-populator", run=self._run_populator),
            component("network-policy", run=self._run_network_policy),
            component("routing", run=lambda term: deps.routing.lead(term, self._recorder)),
            component("controllers", run=self._run_controllers),
            component("certificates", run=self._run_certificates),
            component("traffic", run=self._run_traffic),
            component("scheduler", run=self._run_scheduler),
            component("operations", run=self._run_operations),
            component("federation", run=lambda term: deps.federation.lead(term, self._recorder)),
            component("volume-moves", run=self._run_volume_moves),
            component("snapshot-class", run=partial(snapshot_class.run, deps.registry, deps.cache)),
            component("backups", run=lambda term: self.backups.run(term, self._recorder)),
            component("api-service-status", run=self._run_api_service_status),
        ]
        if self._config.moves_per_minute:
            components.append(component("rebalancer", run=self._run_rebalancer))
        return components

    @property
    def events_waiting(self) -> int:
        """The number of this term's Events that are not written yet, for /metrics."""
        return self._recorder.waiting

    @property
    def events_dropped(self) -> int:
        """The number of Events dropped in this term, for /metrics."""
        return self._recorder.dropped

    @property
    def workqueues(self) -> dict[str, WorkQueue]:
        """The workqueues of the latest term by controller name, for /metrics."""
        return self._runner.queues if self._runner else {}

    def objective_metrics(self) -> list[Metric]:
        """Return the metrics of the ServiceLevelObjectives, which only the leader has."""
        controller = self._objectives
        return exposition.metric_families(controller, self._deps.clock()) if controller else []

    # These methods build their object at once and return its coroutine, so that a later component
    # can use what an earlier one has built.

    def _run_recorder(self, term: int) -> Coroutine[Any, Any, None]:
        self._recorder = self._deps.new_recorder()
        return self._recorder.run(term)

    def _run_populator(self, term: int) -> Coroutine[Any, Any, None]:
        deps = self._deps
        return run_populator(
            deps.cache, deps.registry, deps.volume_agents, deps.clock, self._recorder, term
        )

    def _run_network_policy(self, term: int) -> Coroutine[Any, Any, None]:
        return self._deps.policies.run(term, self._recorder.record)

    def _run_controllers(self, term: int) -> Coroutine[Any, Any, None]:
        deps, ca = self._deps, self._deps.ca
        credentials = ControllerCredentials(
            ca_pem=ca.pem,
            certify=partial(issue_certificate, ca),
            issue_token=deps.account_tokens.issue_for_secret,
            authentication_data=deps.catalog.backends.front.authentication_config,
        )
        histograms = ControllerRegistration(
            create=lambda _: deps.traffic.new_histogram_collector(), runs_in_plan=False
        )
        controllers = create_controllers(
            deps.sessions.pod_metrics,
            deps.tolerations,
            credentials,
            [AUTOREGISTER, histograms],
            deps.registry.ranges.dns_ip,
            deps.traffic,
        )
        self._hpa = next(item for item in controllers if isinstance(item, HpaController))
        runner = self._runner = ControllerRunner(
            deps.cache,
            deps.registry,
            controllers,
            deps.clock,
            self._recorder,
            LocalCsiDriver(deps.cache, deps.volume_agents, deps.drivers, deps.clock),
            deps.sessions.subscribe_metrics,
        )
        objectives = next(item for item in controllers if isinstance(item, ObjectiveController))
        routing = deps.routing.term

        async def run() -> None:
            self._objectives = objectives
            try:
                await runner.run(term, routing, deps.sessions.write_gate.is_congested)
            finally:
                self._objectives = None

        return run()

    def _run_traffic(self, _term: int) -> Coroutine[Any, Any, None]:
        assert self._runner is not None, "the controllers start first"
        deps = self._deps
        deps.sessions.observe_pod_metrics(deps.traffic.on_pod_metrics)
        return deps.traffic.lead(self._wake_workloads, self._runner.deliver_requests)

    def _run_certificates(self, term: int) -> Coroutine[Any, Any, None]:
        deps, routing = self._deps, self._deps.routing.term
        assert routing is not None, "the routing table starts first"
        return CertificateLoop(
            deps.cache, deps.registry, routing, deps.ca, deps.clock, self._recorder.record, term
        ).run()

    def _run_scheduler(self, term: int) -> Coroutine[Any, Any, None]:
        deps = self._deps
        scheduler = self.scheduler = SchedulerLoop(
            deps.cache,
            deps.registry,
            self._recorder,
            deps.clock,
            deps.new_rng(),
            SmallestChangeAdvisor(deps.new_rng()),
            packs=self._config.packs,  # whether to pack pods onto few nodes
        )
        self._node_table = scheduler.table
        deps.planner.lead(scheduler.table)
        return scheduler.run(term, deps.sessions.write_gate.is_congested)

    def _run_operations(self, term: int) -> Coroutine[Any, Any, None]:
        deps = self._deps
        return OperationDispatcher(
            deps.cache, deps.registry, deps.operation_agents, deps.clock, self._recorder
        ).run(term)

    def _run_api_service_status(self, term: int) -> Coroutine[Any, Any, None]:
        deps = self._deps
        return ApiServiceReconciler(deps.cache, deps.registry, deps.catalog, deps.clock, term).run()

    def _run_rebalancer(self, term: int) -> Coroutine[Any, Any, None]:
        deps, table, per_minute = self._deps, self._node_table, self._config.moves_per_minute
        assert table is not None, "the scheduler starts first"
        rebalancer = Rebalancer(
            deps.cache, deps.registry, table, deps.new_rng(), deps.clock, per_minute
        )
        return rebalancer.run(term)

    def _run_volume_moves(self, term: int) -> Coroutine[Any, Any, None]:
        deps, table, recorder = self._deps, self._node_table, self._recorder
        assert table is not None, "the scheduler starts first"
        dependencies = MoveDependencies(
            deps.cache, deps.registry, deps.streams, deps.clock, recorder, table, deps.new_rng()
        )
        return run_moves(dependencies, term)

    def _wake_workloads(self, namespace: str) -> None:
        """Run the autoscalers for whose workloads the gateways hold requests."""
        assert self._runner is not None, "the controllers start first"
        assert self._hpa is not None
        self._runner.enqueue(self._hpa, self._hpa.keys_to_wake(self._deps.cache, namespace))

    async def _bootstrap(self) -> None:
        """Create the built-in objects and keys, retrying transient errors. Raises ApiError."""
        while True:
            try:
                await bootstrap(self._deps.registry)
                for bundle in (GATEWAY_API, VOLUME_SNAPSHOTS):
                    await install_crds(self._deps.registry, self._deps.cache, bundle)
                await self._deps.encryption.begin()  # before anything can write a Secret
                await self._deps.account_tokens.ensure_key()
                await self._deps.member_list.announce()
            except (ApiError, StoreError) as error:
                if isinstance(error, ApiError) and error.reason not in TRANSIENT:
                    raise
                log.info("bootstrap failed, retrying", why=str(error))
                await asyncio.sleep(RETRY_S)
            else:
                return
