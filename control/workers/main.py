"""Build the components of an API worker, and serve the connections that it is given.

Before a worker looks at a request, it applies all changes that its control process has applied. A
revocation or a change of RBAC therefore holds for the next request, as it does without workers.
"""

from __future__ import annotations

import asyncio
import random
import secrets
import signal
import socket
import time
from typing import Any, NoReturn

from holdfast.api.errors import not_leader
from holdfast.api.feature_table import import_part
from holdfast.api.tls import keys
from holdfast.control.access import Authenticator, RequestCredentials, trust
from holdfast.control.access.authentication import CACHE_SIZE
from holdfast.control.access.ca import CertificateAuthority, assemble_ca
from holdfast.control.access.dashboard_sessions import DashboardSessions
from holdfast.control.access.listeners import ServerCertificate
from holdfast.control.access.long_running import AccessMonitor
from holdfast.control.access.oidc.authenticator import OidcAuthenticator
from holdfast.control.access.revocations import Revocations
from holdfast.control.access.service_accounts import ServiceAccountTokens
from holdfast.control.aggregation.backends import ExtensionServerClient
from holdfast.control.aggregation.catalog import DiscoveryCatalog
from holdfast.control.aggregation.frontproxy import FrontProxy
from holdfast.control.audit.auditor import Auditor
from holdfast.control.cache.hub import WatchHub
from holdfast.control.cluster.isolation import IsolationMonitor
from holdfast.control.event_budget import EventBudget
from holdfast.control.registry import DerivedRandomness, IdGenerator, strategies
from holdfast.control.rest.aggregated.proxy import AggregatorProxy
from holdfast.control.rest.handler import ApiServerHandler, HandlerDependencies
from holdfast.control.rest.http.connections import ServerConnection
from holdfast.control.rest.http.parser import IncomingRequest
from holdfast.control.rest.leader_client import LeaderClient
from holdfast.control.rest.request_meter import RestRequestMeter
from holdfast.control.rest.server import RestServer
from holdfast.control.rest.streams.dialer import ControlNodeDialer
from holdfast.control.verbs import request_stats
from holdfast.control.verbs.verbs import TokenIssuers
from holdfast.control.webhooks.client import WebhookClient
from holdfast.control.workers import routing
from holdfast.control.workers.link import SocketChannel, WorkerLink
from holdfast.control.workers.messages import ControlNodeState, WorkerSettings
from holdfast.control.workers.relay import relay
from holdfast.control.workers.replica import ReplicaEngine
from holdfast.control.workers.verbs import WorkerAuditBackend, WorkerRegistry, WorkerVerbs
from holdfast.system.process.gc_scheduler import GcScheduler

_RELAYED: Any = None
"""Stands for the dependencies of the REST handler that only relayed requests use."""


async def run(stream: socket.socket, sockets: socket.socket, revision_descriptor: int) -> None:
    """Serve until the control process closes the link or asks to stop, or until SIGTERM."""
    strategies.all_strategies()  # No request should wait for these imports.
    import_part("control", "auth")
    gc_scheduler = GcScheduler()
    link, stopping = WorkerLink(), asyncio.Event()
    replica = ReplicaEngine(link, revision_descriptor)
    link.handlers["stop"] = stopping.set
    link.handlers["heartbeat"] = lambda position: link.notify("report", position, None)
    link.closed.add_done_callback(lambda _: stopping.set())
    await link.connect(stream)
    await replica.start()
    worker = ApiWorker(await link.call("settings"), link, replica, SocketChannel(sockets))
    await worker.start()
    gc_scheduler.finish_startup()
    collecting = asyncio.create_task(gc_scheduler.run())
    monitoring = asyncio.create_task(worker.access_monitor.run())
    monitoring.add_done_callback(lambda _: stopping.set())  # Never serve without it.
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    link.notify("set_accepting", True)
    await stopping.wait()
    if not link.closed.done():
        link.notify("set_accepting", False)
        await worker.stop()
        await replica.stop()
    collecting.cancel()
    monitoring.cancel()


class ApiWorker:
    """The REST server of a worker, on a replica that has been loaded."""

    def __init__(
        self,
        settings: WorkerSettings,
        link: WorkerLink,
        replica: ReplicaEngine,
        channel: SocketChannel,
    ) -> None:
        self._link = link
        self._replica = replica
        self._channel = channel
        self._certificates: set[bytes | None] = {None}  # those that the control process was sent
        cache, rng = replica.cache, random.SystemRandom()
        ids = IdGenerator(random.Random(), DerivedRandomness)  # noqa: S311
        ca = _replicated_ca(settings, replica, rng)
        cluster_id = replica.state.cluster_id
        self._certificate = ServerCertificate(ca, settings.certificate_names, cluster_id)
        revocations = Revocations(replica, cache)
        accounts = ServiceAccountTokens(replica, cache, time.time, rng)
        oidc = OidcAuthenticator(settings.issuers, time.time) if settings.issuers else None
        sessions = DashboardSessions(replica, time.time, secrets.token_bytes)
        authenticator = Authenticator(
            ca.certificate,
            revocations,
            time.time,
            accounts,
            cache,
            oidc,
            sessions if settings.has_dashboard else None,
        )
        authenticator.follow(ca)
        leader = LeaderClient(ca, lambda: replica.state.addresses, lambda: cluster_id)
        # A webhook or an APIService may appear after a request was routed to this worker. It is
        # then called through the leader, as on a follower.
        dial = ControlNodeDialer(_not_leader, _require_leader, leader, replica.state.member)
        catalog = DiscoveryCatalog(cache, ExtensionServerClient(cache, dial, FrontProxy(ca), rng))
        webhooks = WebhookClient(cache, dial, rng)
        registry = WorkerRegistry(replica, cache, time.time, ids, settings.ranges, webhooks)
        self._hub = WatchHub(cache)
        budget = EventBudget(lambda: cache.changes, time.monotonic)
        verbs = self._verbs = WorkerVerbs(
            link, replica, self._hub, registry, budget, TokenIssuers(accounts, oidc)
        )
        dependencies = HandlerDependencies(
            verbs=verbs,
            pods=_RELAYED,
            proxy_targets=_RELAYED,
            usage=_RELAYED,
            leader=leader,
            authenticate=authenticator.authenticate,
            ready=_RELAYED,
            clock=time.time,
            aggregated=AggregatorProxy(cache, catalog, verbs.flow_control),
            alone=lambda: replica.state.alone,
        )
        self.access_monitor = AccessMonitor(cache)
        policy = settings.audit_policy
        self._server = RestServer(
            ApiServerHandler(dependencies),
            Auditor(policy, WorkerAuditBackend(link), time.time, ids.uid) if policy else None,
            RestRequestMeter(verbs.request_stats, verbs.find_custom_kind, time.monotonic),
            self.access_monitor,
        )
        self._server.divert = self._relay_if_needed
        self._end_watches_when_needed()

    async def start(self) -> None:
        """Begin to accept the connections that the control process passes on."""
        await self._server.listen([], self._certificate.https())
        self._channel.receive_with(self._server.adopt)
        self._link.handlers["heartbeat"] = self._report

    async def stop(self) -> None:
        """Let the requests in progress finish, and report them."""
        await self._server.stop()
        self._report(0)

    def _end_watches_when_needed(self) -> None:
        """End watches for the same reasons as the control process does."""
        replica = self._replica
        isolation = IsolationMonitor(self._hub.end_watches, lambda: replica.state.alone)

        def on_state(state: ControlNodeState) -> None:
            isolation.on_leadership_change(state)
            if not state.is_serving:
                self._hub.end_watches()

        replica.state_listeners.append(on_state)
        on_state(replica.state)

    async def _relay_if_needed(
        self,
        connection: ServerConnection,
        incoming: IncomingRequest,
        credentials: RequestCredentials,
    ) -> bool:
        """Relay a request and return True, unless this worker should serve it."""
        replica = self._replica
        if replica.is_behind:
            await replica.catch_up()
        if replica.state.is_serving and routing.is_for_stored_objects(
            incoming.target, incoming.headers, replica.cache, self._verbs.find_custom_kind
        ):
            if credentials.certificate not in self._certificates:
                self._report_certificate(credentials.certificate)
            return False
        await relay(self._channel, connection, incoming, credentials)
        return True

    def _report_certificate(self, certificate: bytes | None) -> None:
        """Send a client's certificate to the control process, whose metrics include its expiry."""
        if len(self._certificates) >= CACHE_SIZE:
            self._certificates = {None}
        self._certificates.add(certificate)
        self._link.notify("certificate", certificate)

    def _report(self, position_bytes: int) -> None:
        report = request_stats.take_report(self._verbs.request_stats)
        self._link.notify("report", position_bytes, report)


def _replicated_ca(
    settings: WorkerSettings, replica: ReplicaEngine, rng: random.SystemRandom
) -> CertificateAuthority:
    """Return a CA that follows the control process's through a rotation."""
    keyring = keys.all_from_pem(settings.ca_key_pem, "the CA's key")
    ca = assemble_ca(trust.decode(settings.ca_certificate_pem), keyring, time.time, rng)

    def add_keys(state: ControlNodeState) -> None:
        if state.ca_keys_pem not in (b"", ca.keyring_pem):
            ca.add_keys(state.ca_keys_pem)

    replica.state_listeners.append(add_keys)
    add_keys(replica.state)
    ca.follow(replica.cache)
    return ca


def _not_leader() -> NoReturn:
    raise not_leader("an API worker has no connections to nodes", ())


async def _require_leader() -> None:
    _not_leader()
