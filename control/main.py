"""Build the components of a control node and run them.

Only this module and the entry points of child processes in `control` read the clock or draw random
numbers; the components receive both from here.

Startup order: join the cluster (if asked to), open the CA, load the store and the cache, listen for
other control nodes, start the leader's components (if this node leads), start the gRPC and REST
servers, write the administrator's kubeconfig, report readiness. Shutdown runs in reverse order,
so that no client is told of a write that did not happen.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import secrets
import sys
import threading
import time
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

import numpy
import structlog

from holdfast.api.client.readyz import ReadinessCheck
from holdfast.api.feature_table import import_part, register_features
from holdfast.api.transport.servercall import ServerCall
from holdfast.control import controllers, metrics
from holdfast.control.access import Authenticator
from holdfast.control.access.ca import open_ca
from holdfast.control.access.join_tokens import JoinTokens
from holdfast.control.access.kubelet_certificates import KubeletCertificates
from holdfast.control.access.listeners import ServerCertificate
from holdfast.control.access.long_running import AccessMonitor
from holdfast.control.access.oidc.authenticator import OidcAuthenticator
from holdfast.control.access.revocations import Revocations
from holdfast.control.access.service_accounts import ServiceAccountTokens
from holdfast.control.aggregation.backends import ExtensionServerClient
from holdfast.control.aggregation.catalog import DiscoveryCatalog
from holdfast.control.aggregation.frontproxy import FrontProxy
from holdfast.control.audit import auditor
from holdfast.control.audit.auditor import Auditor
from holdfast.control.audit.interceptor import with_auditing
from holdfast.control.cache import Cache
from holdfast.control.cache.hub import WatchHub
from holdfast.control.cluster import (
    admin_kubeconfig,
    backends,
    clock_steps,
    data_files,
    external_address,
    joiner,
)
from holdfast.control.cluster.api_endpoints import CHECK_TIMEOUT_S, ApiEndpointsReconciler
from holdfast.control.cluster.isolation import IsolationMonitor
from holdfast.control.cluster.joiner import JoinResult
from holdfast.control.cluster.leader import TermComponents
from holdfast.control.cluster.leaderelection import LeaderElector
from holdfast.control.cluster.manager import ControlManager, RpcGuards
from holdfast.control.cluster.marker import StoreMarker
from holdfast.control.cluster.member_list import MemberList
from holdfast.control.config import ControlConfig
from holdfast.control.controllers.tainteviction import DefaultTolerations
from holdfast.control.dashboard.setup import DashboardSetup
from holdfast.control.event_budget import EventBudget
from holdfast.control.loop_lag import LoopLag
from holdfast.control.manager import Component, ComponentManager, Hook
from holdfast.control.monitoring.collector import CollectorSources, build_collector
from holdfast.control.monitoring.raft_metrics import RaftMetrics
from holdfast.control.monitoring.state.endpoint import StateEndpoint
from holdfast.control.planning.planner import Planner, PlannerHooks, SimulationDependencies
from holdfast.control.planning.readiness.waiter import ReadinessWaiter
from holdfast.control.readiness import ReadinessGate
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import DerivedRandomness, IdGenerator, Registry, strategies
from holdfast.control.registry.database_quota import DatabaseQuota
from holdfast.control.registry.memory_quota import MemoryQuota
from holdfast.control.rest.aggregated.proxy import AggregatorProxy
from holdfast.control.rest.handler import ApiServerHandler, HandlerDependencies
from holdfast.control.rest.leader_client import LeaderClient
from holdfast.control.rest.request_meter import RestRequestMeter
from holdfast.control.rest.server import RestServer
from holdfast.control.rest.streams.dialer import ControlNodeDialer
from holdfast.control.rest.streams.proxy import ProxyTargets
from holdfast.control.rpc import members, services
from holdfast.control.rpc.interceptors import (
    context_authenticator,
    credentials_from_context,
    with_access_monitor,
)
from holdfast.control.rpc.kubelet_relay import KubeletAccess
from holdfast.control.rpc.leader_gate import LeaderGate
from holdfast.control.rpc.request_meter import with_metrics
from holdfast.control.rpc.server import ControlGrpcServer, GrpcListener, ListenError, serve
from holdfast.control.sessions.drivers import SessionCsiCaller
from holdfast.control.sessions.image_pulls import SessionNodeImages
from holdfast.control.sessions.sessions import NodeSessions
from holdfast.control.sessions.streams import StreamBroker
from holdfast.control.sessions.volume_tasks import VolumeTaskCaller
from holdfast.control.store.encryption.cipher import SALT_BYTES, Cipher, derive_root_key
from holdfast.control.store.encryption.engine import EncryptingEngine
from holdfast.control.store.encryption.rotation import DataKeyManager
from holdfast.control.store.raft_engine import RaftEngine
from holdfast.control.verbs.streams import PodStreams
from holdfast.control.verbs.usage import UsageHandler
from holdfast.control.verbs.verbs import ApiVerbs, TokenIssuers
from holdfast.control.webhooks.client import WebhookClient
from holdfast.control.workers import sizing
from holdfast.system.network import ip_families
from holdfast.system.process import heap, ready
from holdfast.system.process.gc_scheduler import GcScheduler

if TYPE_CHECKING:
    from holdfast.control.workers.pool import ApiWorkerPool

SWITCH_INTERVAL_S = 0.0005
"""The interpreter's thread switch interval.

While another thread runs CPU-bound Python code, a database commit takes 21 ms with Python's default
interval and 1 ms with this value.
"""

log = structlog.get_logger()


async def run(config: ControlConfig) -> None:
    """Run a control node until cancelled.

    Raises StoreError, ApiError or ListenError with a one-sentence message if it cannot start.
    Raises FatalStoreError if its disk fails or another cluster uses its etcd prefix.
    """
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    with data_files.noting_damage(config.data_dir):
        await _run(config)


async def _run(config: ControlConfig) -> None:
    data_files.check_has_ca(config.data_dir)
    given, config = config, await external_address.resolve(config)
    joined = await backends.join_if_needed(config, secrets.randbelow)
    if joined and config.join:  # The cluster may serve its API on public addresses.
        config = await external_address.resolve(given)
    async with contextlib.AsyncExitStack() as shutdown:
        node = ControlNode(config, shutdown, joined)
        external_address.remember_closed(given)
        await node.start()
        joiner.mark_complete(config.data_dir)
        ready.announce()
        heap.trim_after_startup()
        log.info("serving", endpoints=config.endpoints, revision=node.cache.revision)
        await node.wait_for_failure()


def import_extensions() -> None:
    """Import the strategies, the controllers and what the features need to serve and to lead."""
    strategies.all_strategies()
    import_part("control", "auth")
    controllers.registrations()
    import_part("control", "setup")


class ControlNode:
    """Builds the components of one control node.

    Closing `shutdown` stops the components in reverse order. `joined` identifies the cluster and
    this member. It is a JoinResult if this node has just joined a Raft cluster, a StoreMarker if
    the state is in etcd, and None if the Raft store exists already or a new cluster is to be
    created.
    """

    def __init__(
        self,
        config: ControlConfig,
        shutdown: contextlib.AsyncExitStack,
        joined: JoinResult | StoreMarker | None = None,
    ) -> None:
        # Imports stall the event loop, which a running member of a cluster cannot afford.
        import_extensions()
        self.config = config
        self._components = ComponentManager(shutdown)
        self._rng = random.SystemRandom()
        # Generated names are seeded by the request ID, so that a retry gets the same names.
        self._ids = IdGenerator(random.Random(), DerivedRandomness)  # noqa: S311
        self._ca = open_ca(config.data_dir, time.time, self._rng)
        self._store = backends.create(
            config,
            joined,
            self._ca,
            self._ids.uid(),
            secrets.randbelow,
            self._authenticate_peer,
            time.time,
        )
        self._group = self._store.group
        cipher = Cipher(derive_root_key(self._ca.key), secrets.token_bytes(SALT_BYTES))
        self.engine = EncryptingEngine(self._store.engine, cipher)
        self._encryption = DataKeyManager(self.engine, secrets.token_bytes)
        self.cache = Cache(self.engine)
        self._store.scale_timeouts(self.cache)
        cpu_clock = time.pthread_getcpuclockid(threading.get_ident())
        self._store.tolerate_stalls(lambda: time.clock_gettime(cpu_clock))
        self._revocations = Revocations(self.engine, self.cache)
        self._access_monitor = AccessMonitor(self.cache)
        self._accounts = ServiceAccountTokens(self.engine, self.cache, time.time, self._rng)
        self._join_tokens = JoinTokens(self.engine, time.time, self._rng, self._ca.pem)
        self._oidc = OidcAuthenticator(config.issuers, time.time) if config.issuers else None
        self._dashboard = DashboardSetup(config, self.engine, time.time, secrets.token_bytes)
        self._authenticator = Authenticator(
            self._ca.certificate,
            self._revocations,
            time.time,
            self._accounts,
            self.cache,
            self._oidc,
            self._dashboard.sessions,
        )
        self._follow_ca()
        # The auditor and its log, or None if auditing is disabled.
        self._audit = (
            auditor.open_auditor(config.audit, time.time, self._ids.uid) if config.audit else None
        )
        self._leader_client = LeaderClient(
            self._ca, lambda: members.addresses(self._group.members()), self._cluster_id
        )
        self._lag = LoopLag(time.thread_time)
        self._tolerations = DefaultTolerations(
            config.not_ready_toleration_s, config.unreachable_toleration_s
        )
        self._grpc: ControlGrpcServer | None = None
        self._workers: ApiWorkerPool | None = None

    def _follow_ca(self) -> None:
        """Keep the CA, and what is derived from it, in step with a rotation."""
        ca = self._ca

        def update() -> None:
            self.engine.cipher.set_roots(derive_root_key(ca.key), map(derive_root_key, ca.keyring))
            self._join_tokens.ca_pem = ca.certificate.pem

        update()
        ca.listeners.append(update)
        self._authenticator.follow(ca)
        ca.follow(self.cache)

    async def start(self) -> None:
        """Start all components.

        There are three stages (storage, then leadership, then serving), because each stage is built
        from what the previous one has loaded. The "memory-collector" component schedules Python's
        cyclic garbage collection.
        """
        gc_scheduler = GcScheduler()
        await self._components.add(*self._storage_components())
        manager = register_features("control", "setup", self._build_manager())
        leader = await self._build_leader(manager)
        await self._components.add(
            *manager.hooks.components, *leader.components(), *self._core_components(manager, leader)
        )
        await self._components.add(
            *self._serving_components(manager, leader),
            Component(
                "memory-collector",
                start=gc_scheduler.finish_startup,
                run=lambda _: gc_scheduler.run(),
            ),
        )

    async def wait_for_failure(self) -> None:
        """Wait until a component fails, and raise its error."""
        await self._components.wait_for_failure()

    def _storage_components(self) -> list[Component]:
        store = self._store
        return [
            Component(
                "store",
                start=store.start,
                run=lambda _: store.engine.until_failed(),
                stop=store.stop,
            ),
            Component("loop-lag", start=self._lag.start, stop=self._lag.stop),
            Component("peer-server", start=lambda: store.listen(self._certificate)),
        ]

    def _core_components(self, manager: ControlManager, leader: TermComponents) -> list[Component]:
        elector = LeaderElector(self._components.lead, leader.standby.run)
        watch_leadership = partial(self._watch_leadership, elector)

        async def wait_for_leadership_if_sole_voter() -> None:
            if manager.leadership.alone:  # It must be the leader before it serves requests.
                await self._components.wait_until_leading()

        return [
            Component("leader-client", stop=self._leader_client.close),
            Component("webhook-client", stop=manager.webhooks.close),
            Component("aggregated-discovery", run=lambda _: manager.catalog.run()),
            Component("leader-election", start=watch_leadership, run=lambda _: elector.run()),
            Component(
                "clock-steps", run=lambda _: clock_steps.watch(_clock_offset_s, elector.restart)
            ),
            Component("first-term", start=wait_for_leadership_if_sole_voter),
        ]

    def _serving_components(
        self, manager: ControlManager, leader: TermComponents
    ) -> list[Component]:
        hub = WatchHub(self.cache)  # after loading, so that its history holds only later changes
        isolation = IsolationMonitor(hub.end_watches, lambda: manager.leadership.alone)
        readiness = ReadinessGate(self.engine, self._authenticator.authenticate)
        manager.member_list.subscribe(
            lambda _: _on_removed(hub, readiness) if manager.member_list.removed else None
        )
        verbs = ApiVerbs(
            self.engine,
            self.cache,
            hub,
            manager.registry,
            manager.event_budget,
            manager.leadership.require,
            TokenIssuers(self._accounts, self._oidc),
        )
        watch_leadership = partial(self._watch_leadership, isolation)
        return [
            Component("watch-hub", stop=hub.close),
            Component("isolation", start=watch_leadership, stop=isolation.stop),
            Component("readiness", run=lambda _: readiness.run()),
            Component("access-monitor", run=lambda _: self._access_monitor.run()),
            Component("audit-log", stop=self._stop_audit_log),
            Component(
                "grpc-server",
                start=partial(self._serve_grpc, manager, verbs, readiness),
                stop=self._stop_grpc,  # in case a later server fails to start
            ),
            Component(
                "rest-server", start=partial(self._serve_rest, manager, verbs, readiness, leader)
            ),
            Component("metrics-server", start=partial(self._serve_metrics, manager, verbs, leader)),
            # The gRPC server stops early, so that no call reaches a component that has stopped.
            Component("grpc-shutdown", stop=self._stop_grpc),
            Component("leadership-transfer", stop=self._store.transfer_leadership),
            *(Component("before-handover", stop=hook) for hook in manager.hooks.before_handover),
            self._kubeconfig_component(manager.member_list),
            data_files.component(self.config.data_dir, self._ca, lambda: readiness.is_ready),
        ]

    def _watch_leadership(self, observer: LeaderElector | IsolationMonitor) -> None:
        self._group.watch(observer.on_leadership_change)
        observer.on_leadership_change(self._group.view)

    def _new_registry(self, webhooks: WebhookClient) -> Registry:
        config, engine = self.config, self.engine
        registry = Registry(engine, self.cache, time.time, self._ids, config.ranges, webhooks)
        if not config.store:  # etcd has a quota of its own.
            limit_mib = config.database_quota_mib
            registry.database_quota = DatabaseQuota(
                limit_mib, lambda: engine.status().database_bytes
            )
        registry.memory_quota = MemoryQuota(
            lambda: sizing.available_resources()[1], heap.used_bytes, self.cache
        )
        return registry

    def _build_manager(self) -> ControlManager:
        config, cache, group, ca = self.config, self.cache, self._group, self._ca
        leadership = LeaderGate(lambda: group.view, group.member, group.members)
        # The registry calls webhooks through node sessions, and sessions write through the
        # registry, so `streams` is looked up at each call.
        dial = ControlNodeDialer(
            lambda: streams, leadership.require, self._leader_client, group.member
        )
        webhooks = WebhookClient(cache, dial, self._rng)
        registry = self._new_registry(webhooks)
        planner_hooks = PlannerHooks(
            live_data=[lambda: registry.database_quota, lambda: registry.memory_quota]
        )
        group.watch(leadership.on_leadership_change)
        sessions = NodeSessions(
            cache,
            registry,
            time.time,
            leadership.not_leader_error,
            self._confirm_leadership,
            config.node_grace_s,
        )
        member_list = MemberList(group, self._store.member_source(cache), self._store.local_member)
        member_list.subscribe(sessions.set_endpoints)
        streams: StreamBroker = StreamBroker(sessions, secrets.token_bytes)
        simulation = SimulationDependencies(
            time.time, numpy.random.default_rng, self._ids, config.ranges
        )
        event_budget = EventBudget(lambda: cache.changes, time.monotonic)
        extensions = ExtensionServerClient(cache, dial, FrontProxy(ca), self._rng)
        return ControlManager(
            config=config,
            clock=time.time,
            rng=random.Random(),  # noqa: S311
            secure_rng=self._rng,
            random_bytes=secrets.token_bytes,
            new_rng=numpy.random.default_rng,
            engine=self.engine,
            encryption=self._encryption,
            cache=cache,
            registry=registry,
            webhooks=webhooks,
            event_budget=event_budget,
            new_recorder=lambda: EventRecorder(event_budget, registry, time.time, self._ids),
            group=group,
            peers=self._store.replicates,
            member_list=member_list,
            leadership=leadership,
            ca=ca,
            user_certificates=self._authenticator.user_certificates,
            join_tokens=self._join_tokens,
            account_tokens=self._accounts,
            admin_endpoint=lambda: ca.admin(members.addresses(group.members()), self._cluster_id()),
            auditor=self._auditor,
            sessions=sessions,
            streams=streams,
            drivers=SessionCsiCaller(streams),
            node_images=SessionNodeImages(streams),
            volume_agents=VolumeTaskCaller(streams),
            catalog=DiscoveryCatalog(cache, extensions),
            planner=Planner(cache, simulation, self._tolerations, hooks=planner_hooks),
            tolerations=self._tolerations,
        )

    async def _build_leader(self, manager: ControlManager) -> TermComponents:
        config = self.config
        check = ReadinessCheck(self._ca.pem, CHECK_TIMEOUT_S)
        self._ca.listeners.append(lambda: check.trust(self._ca.pem))
        api_endpoints = ApiEndpointsReconciler(
            self.cache, manager.registry, config.rest_port, check.is_ready
        )
        member_list = manager.member_list
        member_list.subscribe(
            lambda _: api_endpoints.set_addresses(member_list.internal_addresses())
        )
        floating = None
        if config.floating_address:
            # Imported here: the netlink library is slow to load, and most clusters do not need it.
            from holdfast.control.cluster.floating_address import FloatingAddress

            floating = await asyncio.to_thread(
                FloatingAddress, config.floating_address, config.listen
            )
        return TermComponents(manager, api_endpoints, floating)

    def _cluster_id(self) -> str:
        return self.engine.status().cluster_id

    @cached_property
    def _certificate(self) -> ServerCertificate:
        """The serving certificate. It names the cluster, so the store must be loaded first."""
        return ServerCertificate(self._ca, self.config.certificate_names, self._cluster_id())

    async def _confirm_leadership(self, term: int) -> bool:
        """Return whether a quorum confirms, after this call began, that this node leads `term`."""
        await self.engine.barrier()
        view = self._group.view
        return view.leads and view.term == term

    async def _authenticate_peer(self, context: ServerCall) -> Any:
        return await self._authenticator.authenticate(credentials_from_context(context))

    async def _serve_grpc(
        self, manager: ControlManager, verbs: ApiVerbs, readiness: ReadinessGate
    ) -> None:
        config, certificate, ca = self.config, self._certificate, self._ca
        kubelets = KubeletCertificates(ca, self.cache, manager.sessions.get, config.rest)
        authenticate = context_authenticator(readiness.authenticate)
        handlers = services.create_handlers(
            manager,
            RpcGuards(authenticate, manager.leadership.require, verbs.flow_control),
            verbs,
            revocations=self._revocations,
            kubelet_access=KubeletAccess(kubelets, readiness.authenticate, self._auditor),
            dashboard=self._dashboard.access(self._authenticator),
            waiter=_new_waiter(manager, verbs),
        )
        names = services.service_names(handlers)
        # Each listener has its own TLS context, which gets the newest certificate per handshake.
        bound = (ip_families.host_port(host, config.port) for host in config.bound_hosts)
        listeners = [GrpcListener(a, certificate.mutual_tls()) for a in bound]
        listeners += [GrpcListener(a, certificate.server_tls()) for a in config.token_endpoints]
        handlers = with_auditing(handlers, self._auditor)
        handlers = with_metrics(handlers, verbs, time.monotonic)
        handlers = with_access_monitor(handlers, self._access_monitor)
        self._grpc = await serve(listeners, handlers, names)

    async def _stop_grpc(self) -> None:
        server, self._grpc = self._grpc, None
        if server is not None:
            await server.stop()

    @property
    def _auditor(self) -> Auditor | None:
        return self._audit[0] if self._audit else None

    async def _stop_audit_log(self) -> None:
        if self._audit:
            await asyncio.to_thread(self._audit[1].stop)

    async def _serve_rest(
        self,
        manager: ControlManager,
        verbs: ApiVerbs,
        readiness: ReadinessGate,
        leader: TermComponents,
    ) -> Hook | None:
        """Start the REST server, and return the function that stops it.

        If the default port is taken, the control node runs without REST. A port that was set
        explicitly must be free.
        """
        config, cache, require = self.config, self.cache, manager.leadership.require
        if not config.rest:
            return None
        state = StateEndpoint(cache, lambda: self._group.view.leads)
        dependencies = HandlerDependencies(
            verbs=verbs,
            pods=PodStreams(
                cache, manager.streams, require, verbs.flow_control, manager.registry.admission
            ),
            proxy_targets=ProxyTargets(cache, self._rng),
            usage=UsageHandler(cache, manager.sessions, require),
            leader=self._leader_client,
            authenticate=readiness.authenticate,
            ready=readiness.check,
            waiter=_new_waiter(manager, verbs),
            clock=time.time,
            aggregated=AggregatorProxy(cache, manager.catalog, verbs.flow_control),
            alone=self._store.alone,
            dashboard=self._dashboard.handler(
                verbs, self._leader_client, readiness, self._auditor, self._group.member
            ),
            metrics=partial(metrics.render, self._collector(manager, verbs, leader)),
            state_metrics=state.respond if config.state_metrics else None,
            mounts=manager.hooks.http_mounts,
        )
        meter = RestRequestMeter(verbs.request_stats, verbs.find_custom_kind, time.monotonic)
        server = RestServer(
            ApiServerHandler(dependencies), self._auditor, meter, self._access_monitor
        )
        if config.api_workers:
            from holdfast.control.workers.pool import WorkerSetup

            setup = WorkerSetup(config, self._ca, self._store, self._authenticator, self._audit)
            self._workers = setup.create_pool(server, manager, verbs, readiness)
        listener = self._workers or server
        try:
            addresses = [(host, config.rest) for host in config.bound_hosts]
            floating = (config.floating_address, config.rest) if config.floating_address else None
            await listener.listen(addresses, self._certificate.https(), floating)
        except OSError as error:
            if config.rest_port is not None or config.floating_address:
                raise ListenError(str(error.strerror)) from None
            log.warning("REST API disabled", why=error.strerror)
            return None
        return listener.stop

    def _serve_metrics(
        self, manager: ControlManager, verbs: ApiVerbs, leader: TermComponents
    ) -> Hook | None:
        """Start the metrics server if it has a port, and return the function that stops it."""
        if not self.config.metrics_port:
            return None
        return metrics.serve(self.config.metrics_port, self._collector(manager, verbs, leader))

    def _collector(
        self, manager: ControlManager, verbs: ApiVerbs, leader: TermComponents
    ) -> metrics.ControlCollector:
        raft = self._store.engine
        sources = CollectorSources(
            manager=manager,
            lag=self._lag,
            verbs=verbs,
            leader=leader,
            audit_log=self._audit[1] if self._audit else None,
            raft=RaftMetrics(raft) if isinstance(raft, RaftEngine) else None,
            authenticator=self._authenticator,
            api_workers=lambda: self._workers.metric_families() if self._workers else (),
        )
        return build_collector(sources)

    def _kubeconfig_component(self, member_list: MemberList) -> Component:
        file = admin_kubeconfig.AdminKubeconfig(
            self.config,
            self._ca,
            self._cluster_id(),
            lambda: bool(self._group.members()),
            self._revocations,
        )
        subscribe = partial(member_list.subscribe, file.set_endpoints)
        return Component("kubeconfig", start=subscribe, run=lambda _: file.run())


def _clock_offset_s() -> float:
    return time.time() - time.monotonic()


def _new_waiter(manager: ControlManager, verbs: ApiVerbs) -> ReadinessWaiter:
    return ReadinessWaiter(
        verbs, time.time, manager.sessions.proxies_revision, manager.hooks.routing
    )


def _on_removed(hub: WatchHub, readiness: ReadinessGate) -> None:
    """Reject requests and close watches, so that clients move to another control node."""
    log.warning("removed from the cluster")
    readiness.remove()
    hub.close()
