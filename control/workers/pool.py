"""Starts, supervises and stops the API workers of a control process, and gives them connections.

The control process keeps the listening sockets, and passes each accepted connection to the next
worker in turn. While no worker accepts connections it serves them itself, so the port stays open
whatever happens to the workers. `SO_REUSEPORT` would spread the connections unevenly, and stall
them while workers restart.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import ssl
import subprocess
import sys
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, cast

import structlog

from holdfast.control.monitoring.families import counter, gauge
from holdfast.control.store.replicated import members
from holdfast.control.workers.feed import ReplicaFeed
from holdfast.control.workers.link import SocketChannel, WorkerLink
from holdfast.control.workers.messages import ControlNodeState, WorkerSettings
from holdfast.control.workers.services import WorkerDependencies, WorkerServices
from holdfast.system.process.backoff import backoff_s
from holdfast.system.process.concurrency import cancel_and_wait, wait_for_event

if TYPE_CHECKING:
    from prometheus_client.metrics_core import Metric

    from holdfast.control.access import Authenticator
    from holdfast.control.access.ca import CertificateAuthority
    from holdfast.control.audit.auditor import Auditor
    from holdfast.control.audit.log_backend import AuditLogBackend
    from holdfast.control.cluster.etcd_backend import EtcdBackend
    from holdfast.control.cluster.manager import ControlManager
    from holdfast.control.cluster.raft_backend import RaftBackend
    from holdfast.control.config import ControlConfig
    from holdfast.control.readiness import ReadinessGate
    from holdfast.control.rest.server import RestServer
    from holdfast.control.verbs.request_stats import RequestReport
    from holdfast.control.verbs.verbs import ApiVerbs

START_S = 10.0
"""How long a starting control node waits for its workers. Connections never move between
processes, so those that it accepts earlier stay with the control process."""
STOP_S = 5.0
HEARTBEAT_S = 1.0
SILENT_HEARTBEATS_MAX = 3
"""A worker that has left this many heartbeats unanswered gets no new connections."""
HUNG_HEARTBEATS = 60
"""A worker is restarted after this many. They are counted instead of timed, so that a pause of the
whole machine restarts nothing."""
STARTING_HEARTBEATS = 900
"""The same limit before a worker accepts connections, because it cannot answer while it imports."""
SCRAPE_S = 1.0
"""How long a scrape of /metrics waits for the workers' newest counts."""
RESTART_DELAY_MIN_S = 0.1
RESTART_DELAY_MAX_S = 30.0
STABLE_RUN_S = 60.0
"""After a worker has run this long, its earlier exits are forgotten."""
_INHERITED = (
    *("GLIBC_TUNABLES", "LANG", "LC_", "LD_", "MALLOC_"),
    *("OPENBLAS_", "OPENSSL_", "PATH", "PYTHON", "SSL_CERT_", "TZ"),
)
"""The prefixes of the environment variables that workers get. Others may hold secrets."""

log = structlog.get_logger()


def restart_delay_s(exits: int) -> float:
    """Return the delay before restarting a worker that has exited `exits` times in a row."""
    return backoff_s(exits - 1, RESTART_DELAY_MIN_S, RESTART_DELAY_MAX_S)


class ApiWorkerPool:
    """The workers of one control process. `server` serves the requests that they relay."""

    def __init__(
        self, count: int, log_level: str, server: RestServer, dependencies: WorkerDependencies
    ) -> None:
        self._count = count
        self._server = server
        self._deps = dependencies
        self._loop = asyncio.get_running_loop()
        # Links are resolved now, because an upgrade switches them before it restarts this process.
        python = Path(sys.executable)
        self._argv = [
            *("setpriv", "--pdeathsig", "KILL", str(python.parent.resolve() / python.name)),
            *("-Pm", "holdfast.control.workers", log_level),
        ]
        self._environment = {
            **{name: value for name, value in os.environ.items() if name.startswith(_INHERITED)},
            "PYTHONPATH": os.pathsep.join(map(os.path.realpath, sys.path)),
        }
        self._workers: deque[_Worker] = deque()  # the next to get a connection is first
        self._tasks: list[asyncio.Task[None]] = []
        self._started = asyncio.Event()  # set once all workers accept, or one has exited
        self._is_stopping = False
        self._restarts = 0

    async def listen(
        self,
        addresses: Sequence[tuple[str, int]],
        tls: ssl.SSLContext,
        floating: tuple[str, int] | None,
    ) -> None:
        """Start the workers, wait up to START_S for them, and then act as `RestServer.listen`."""
        self._tasks = [asyncio.create_task(self._supervise()) for _ in range(self._count)]
        try:
            await wait_for_event(self._started, START_S)
            await self._server.listen(addresses, tls, floating, partial(_Dispatcher, self._pass_on))
        except BaseException:
            await self.stop()
            raise

    async def stop(self) -> None:
        """Stop the server and the workers. Those that take longer than STOP_S are killed."""
        self._is_stopping = True
        stopping = [worker.link for worker in self._workers if worker.is_accepting]
        for link in stopping:
            link.notify("stop")
        await self._server.stop()
        await asyncio.gather(*(link.wait_closed(STOP_S) for link in stopping))
        await cancel_and_wait(*self._tasks)
        self._deps.feed.close()

    def metric_families(self) -> Iterator[Metric]:
        """Fetch the workers' request counts, and yield the pool's own metrics.

        It must be called in another thread than the event loop's.
        """
        with contextlib.suppress(TimeoutError):
            asyncio.run_coroutine_threadsafe(self._fetch_reports(), self._loop).result(SCRAPE_S)
        accepting = sum(worker.is_available for worker in self._workers.copy())
        yield gauge("holdfast_api_workers", "API workers that should run.", (), {(): self._count})
        text = "API workers that accept connections."
        yield gauge("holdfast_api_workers_ready", text, (), {(): accepting})
        text = "Exits of API workers, each of which is followed by a restart."
        yield counter("holdfast_api_worker_restarts_total", text, (), {(): self._restarts})

    async def _fetch_reports(self) -> None:
        links = [worker.link for worker in self._workers if worker.is_available]
        await asyncio.gather(*(link.call("heartbeat", 0) for link in links), return_exceptions=True)

    def _pass_on(self, descriptor: int) -> bool:
        """Send a connection to the next worker that takes it, and return whether one did."""
        for _ in range(len(self._workers)):
            worker = self._workers[0]
            self._workers.rotate(-1)
            if worker.is_available:
                with contextlib.suppress(OSError):
                    worker.channel.try_send(descriptor)
                    return True
        return False

    async def _supervise(self) -> None:
        exits = 0
        while True:
            started_at = self._loop.time()
            try:
                code = await self._run_worker()
                outcome = f"exit code {code}"
            except OSError as error:
                outcome = str(error)
            if self._is_stopping:
                return
            exits = 1 if self._loop.time() - started_at >= STABLE_RUN_S else exits + 1
            self._restarts += 1
            self._started.set()
            log.warning("API worker exited", why=outcome, restart_in_s=restart_delay_s(exits))
            await asyncio.sleep(restart_delay_s(exits))

    async def _run_worker(self) -> int:
        """Run one worker process until its link closes, and return its exit code."""
        with contextlib.ExitStack() as cleanup:
            stream, their_stream = map(cleanup.enter_context, socket.socketpair())
            sockets, their_sockets = map(
                cleanup.enter_context, socket.socketpair(type=socket.SOCK_SEQPACKET)
            )
            inherited = (their_stream.fileno(), their_sockets.fileno(), self._deps.feed.descriptor)
            # Popen uses vfork. The event loop's own function would copy the page tables.
            process = subprocess.Popen(  # noqa: ASYNC220
                [*self._argv, *map(str, inherited)],
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                pass_fds=inherited,
            )
            try:
                their_stream.close()
                their_sockets.close()
                await self._serve(socket.socket(fileno=stream.detach()), SocketChannel(sockets))
            finally:
                await _kill(process)
        return process.returncode

    async def _serve(self, stream: socket.socket, channel: SocketChannel) -> None:
        worker = _Worker(channel, self._deps, self._on_accepting)
        await worker.link.connect(stream)
        channel.receive_with(self._server.adopt)
        self._workers.append(worker)
        try:
            await worker.monitor()
        finally:
            self._workers.remove(worker)
            worker.close()

    def _on_accepting(self) -> None:
        if sum(worker.is_accepting for worker in self._workers) == self._count:
            self._started.set()


async def _kill(process: subprocess.Popen[bytes]) -> None:
    process.kill()
    try:
        await asyncio.to_thread(process.wait)
    finally:
        process.wait()  # blocks only if the control node is stopping


class _Worker:
    """The control process's end of one worker."""

    def __init__(
        self,
        channel: SocketChannel,
        dependencies: WorkerDependencies,
        on_accepting: Callable[[], None],
    ) -> None:
        self.link = WorkerLink()
        self.channel = channel
        self.is_accepting = False
        self._feed = dependencies.feed
        self._services = WorkerServices(self.link, dependencies)
        self._on_accepting = on_accepting
        self._silent_heartbeats = 0
        self.link.handlers |= {"set_accepting": self._set_accepting, "report": self._on_report}

    @property
    def is_available(self) -> bool:
        return self.is_accepting and self._silent_heartbeats < SILENT_HEARTBEATS_MAX

    async def monitor(self) -> None:
        """Send heartbeats until the link closes or the worker hangs."""
        while not self.link.closed.done():
            limit = HUNG_HEARTBEATS if self.is_accepting else STARTING_HEARTBEATS
            if self._silent_heartbeats >= limit:
                log.warning("restarting an API worker", why="it does not respond")
                return
            self._silent_heartbeats += 1
            self.link.notify("heartbeat", self._feed.heartbeat_position(self.link))
            await self.link.wait_closed(HEARTBEAT_S)

    def close(self) -> None:
        self.link.abort()
        self.channel.close()
        # After the link has cancelled its handlers, so that none of them takes seats afterwards.
        self.link.closed.add_done_callback(lambda _: self._services.close())

    def _set_accepting(self, is_accepting: bool) -> None:
        self.is_accepting, self._silent_heartbeats = is_accepting, 0
        self._on_accepting()

    def _on_report(self, position_bytes: int, report: RequestReport | None) -> None:
        self._silent_heartbeats = 0
        self._feed.acknowledge(self.link, position_bytes)
        if report is not None:
            self._services.add_report(report)


@dataclass(eq=False)
class _Dispatcher(asyncio.Protocol):
    """Passes a new connection to a worker, before any of its bytes have been read."""

    _pass_on: Callable[[int], bool]
    _serve_here: Callable[[], asyncio.Protocol]

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if self._pass_on(transport.get_extra_info("socket").fileno()):
            cast(asyncio.Transport, transport).abort()  # closes only this process's descriptor
        else:
            protocol = self._serve_here()
            transport.set_protocol(protocol)
            protocol.connection_made(transport)


@dataclass(frozen=True)
class WorkerSetup:
    """The components of a control node that its workers use."""

    config: ControlConfig
    ca: CertificateAuthority
    store: RaftBackend | EtcdBackend
    authenticator: Authenticator
    audit: tuple[Auditor, AuditLogBackend] | None

    def create_pool(
        self, server: RestServer, core: ControlManager, verbs: ApiVerbs, readiness: ReadinessGate
    ) -> ApiWorkerPool:
        """Return a pool that has not been started."""
        config, ca = self.config, self.ca
        feed = ReplicaFeed(verbs.cache, self._state_reader(core, readiness))
        self.store.group.watch(lambda _: feed.send_state())
        core.member_list.subscribe(lambda _: feed.send_state())
        # A worker that has seen a new member's row must know that the control node is not alone.
        verbs.cache.subscribe(members.RESOURCE, lambda _: feed.send_state())
        readiness.listeners.append(feed.send_state)
        ca.listeners.append(feed.send_state)
        settings = WorkerSettings(
            ca.trust.encode(),
            ca.keyring_pem,
            config.certificate_names,
            config.ranges,
            config.issuers,
            config.dashboard,
            self.audit[0].policy if self.audit else None,
        )
        audit_log = self.audit[1] if self.audit else None
        dependencies = WorkerDependencies(
            settings, feed, verbs, core.registry, self.authenticator, audit_log
        )
        return ApiWorkerPool(config.api_workers, config.log_level, server, dependencies)

    def _state_reader(
        self, core: ControlManager, readiness: ReadinessGate
    ) -> Callable[[], ControlNodeState]:
        store, group = self.store, self.store.group
        cluster_id = store.engine.status().cluster_id
        return lambda: ControlNodeState(
            cluster_id=cluster_id,
            member=group.member,
            leader=group.view.leader,
            leads=group.view.leads,
            term=group.view.term,
            alone=store.alone() and len(group.members()) == 1,
            is_serving=readiness.is_ready,
            addresses=core.member_list.addresses(),
            ca_keys_pem=self.ca.keyring_pem,
        )
