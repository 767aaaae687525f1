"""The data plane that keeps a running HAProxy equal to the routing table.

A change is saved first, then sent to the worker, and last the worker is stamped with the change's
generation. So the next agent can adopt a worker whose stamp is the saved generation. Whenever the
worker's state is in doubt, a reload replaces it.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import time
from collections import defaultdict
from typing import TYPE_CHECKING

import structlog

from holdfast.api.features.gateway.routing.keys import backend_key
from holdfast.gateway.dataplane import LOG_SOCKET, DataPlaneStatus, RequestTarget
from holdfast.gateway.haproxy import backend_names, process
from holdfast.gateway.haproxy.certificate_store import CertificateStore
from holdfast.gateway.haproxy.directory import HaproxyError, send_command, send_commands
from holdfast.gateway.haproxy.journal import TableJournal
from holdfast.gateway.haproxy.loader import ProxyLayout, ProxyLoader
from holdfast.gateway.haproxy.passwords import serve_passwords
from holdfast.gateway.haproxy.pool import BackendPool
from holdfast.gateway.haproxy.questions import serve_questions
from holdfast.gateway.haproxy.replaced_log import ReplacedWorkerLogs
from holdfast.gateway.haproxy.table import ProxyChange, ProxyTable
from holdfast.gateway.haproxy.worker import (
    IN_FLIGHT_COMMANDS,
    ProxyWorker,
    parse_in_flight,
    parse_waiting,
)
from holdfast.system.process import concurrency
from holdfast.system.process.backoff import next_backoff_s
from holdfast.system.process.concurrency import in_background
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from pathlib import Path

    from holdfast.api.rpc.v1.gateways_pb2 import BackendEndpoint, RoutingUpdate

log = structlog.get_logger()

_MAINTENANCE_INTERVAL_S = 0.5
_SWEEP_INTERVAL_S = 60.0
_UPDATE_INTERVAL_S = 5.0
_VERIFY_INTERVAL_S = 15.0
_POLL_INTERVAL_S = 2.0
_POLL_TIMEOUT_S = 8.0
_POLL_TIMEOUTS_MAX = 3
"""After this many in a row, HAProxy hangs. One alone may mean that the agent itself was paused."""
_RETRY_S_MAX = 10.0
_PROBLEMS_SHOWN_MAX = 5
_NO_TARGET = RequestTarget(None, None, None)


async def stop(directory: Path) -> None:
    """Stop the HAProxy that runs in a directory, if any, and remove the directory."""
    await process.terminate(directory)
    with contextlib.suppress(FileNotFoundError):
        await asyncio.to_thread(shutil.rmtree, directory)


class HaproxyDataPlane:
    """A `DataPlane` that drives HAProxy. It owns `directory`, and creates it if necessary."""

    def __init__(self, directory: Path, executable: str = "haproxy") -> None:
        self._directory = directory
        self._executable = executable
        self._loader = ProxyLoader(directory, executable)
        self._journal = TableJournal(directory / "table.journal")
        self._table = ProxyTable(BackendPool({}, {}))
        self._certificates = CertificateStore(directory, self._table.certificates)
        self._lock = asyncio.Lock()
        """Held while the table or HAProxy is being changed."""
        self._replaced_logs = ReplacedWorkerLogs()
        self._is_open = False
        self._worker: ProxyWorker | None = None
        self._is_synced = False
        """Whether the worker is known to have the table."""
        self._swept_at = time.monotonic()
        self._next_update_at = 0.0
        self._next_verification_at = 0.0
        self._had_difference = False
        self._drift_problem = ""
        self._update_problem = ""
        self._proxy_problem = ""
        self._disk_problem = ""
        self._status = DataPlaneStatus(frozenset())
        self._status_changed = asyncio.Event()
        self._waiting: dict[str, str] = {}
        self._next_admission_at = 0.0
        self.redirect_loops: Mapping[str, str] = {}
        self.started = asyncio.Event()
        """Set once HAProxy serves the saved table, or `status` says why it does not."""

    async def run(self) -> None:
        """Adopt the running HAProxy, or start one with the saved table, and keep it running."""
        async with contextlib.aclosing(self._replaced_logs), in_background(self._poll_worker()):
            await self._keep_running()

    async def _keep_running(self) -> None:
        async with self._lock:
            await self._open()
        async with (
            serve_passwords(self._directory / "passwords.sock"),
            serve_questions(self._directory / "names.sock", self._verify_backend),
        ):
            delay_s = _MAINTENANCE_INTERVAL_S
            while True:
                await self._maintain()
                self.started.set()
                delay_s = next_backoff_s(delay_s, _MAINTENANCE_INTERVAL_S, _RETRY_S_MAX)
                if self._is_synced:
                    delay_s = _MAINTENANCE_INTERVAL_S
                await asyncio.sleep(delay_s)

    async def apply(self, update: RoutingUpdate) -> None:
        """Apply an update, and return when it is being served or `status` says why it is not."""
        async with self._lock:
            await self._open()
            changes = self._table.difference(update)
            rejected_files = await self._loader.trust.check(changes)
            if changes:
                try:
                    self._journal.append(changes)
                except OSError as error:
                    self._disk_problem = f"cannot save the routing table: {error}"
            await self._sync(self._table.apply(changes, rejected_files))

    async def set_trace_ratio(self, ratio: float | None) -> None:
        """Change which requests are traced. The next maintenance reloads HAProxy if necessary."""
        async with self._lock:
            await self._open()
            self._loader.trace_ratio = ratio

    @property
    def is_tracing(self) -> bool:
        """Return whether log lines may describe spans."""
        return self._loader.trace_ratio is not None

    @property
    def status(self) -> DataPlaneStatus:
        """Return what HAProxy serves now."""
        return self._status

    async def status_changed(self) -> None:
        """Return when `status` or `redirect_loops` has changed since the last call."""
        await self._status_changed.wait()
        self._status_changed.clear()

    def target_of(self, token: bytes) -> RequestTarget:
        """Return what the first field of a request's log line stands for."""
        target_token, _, server = token.decode(errors="replace").partition("/")
        target = self._table.targets.get(target_token) or _NO_TARGET
        endpoint = self._table.endpoints.get(server.removeprefix("-").removesuffix("next"))
        return (
            RequestTarget(target.owner, target.backend, endpoint.endpoint) if endpoint else target
        )

    async def in_flight(self) -> Iterable[tuple[RequestTarget, int]]:
        """Return the number of requests that backends have not answered, without the held ones.

        HAProxy counts them by route and Service, and separately by endpoint. If several routes
        share a Service, the sums are exact but the pairing of routes and endpoints is arbitrary.
        """
        response = await self._read_in_flight()
        by_target, by_server = parse_in_flight(response)
        self._waiting = parse_waiting(response)
        endpoints: defaultdict[str, list[tuple[BackendEndpoint | None, int]]] = defaultdict(list)
        for name, count in by_server.items():
            if (server := self._table.endpoints.get(name)) and server.backend is not None:
                endpoints[backend_key(server.backend)].append((server.endpoint, count))
        counts = []
        for token, remaining in by_target.items():
            target = self._table.targets.get(token)
            if target is None or target.backend is None:
                continue
            unpaired = endpoints[backend_key(target.backend)]
            while remaining:
                endpoint, count = unpaired.pop() if unpaired else (None, remaining)
                if count > remaining:
                    unpaired.append((endpoint, count - remaining))
                    count = remaining
                counts.append((target._replace(endpoint=endpoint), count))
                remaining -= count
        return counts

    def waiting(self) -> Mapping[str, RequestTarget]:
        """Return the requests of the last `in_flight` call that await a pod's response headers."""
        target_of = self._table.endpoints.get
        return {key: target for key, name in self._waiting.items() if (target := target_of(name))}

    async def held(self) -> Mapping[str, int]:
        """Return the number of requests that wait for an endpoint, by backend key."""
        if self._worker is None:
            return {}
        try:
            return await self._worker.held()
        except HaproxyError:
            return {}

    async def _read_in_flight(self) -> str:
        response = ""
        if self._worker is not None:
            with contextlib.suppress(HaproxyError):
                response = await send_commands(self._worker.admin, IN_FLIGHT_COMMANDS)
                for pid in await process.replaced_workers(self._directory):
                    for command in IN_FLIGHT_COMMANDS:
                        master = self._directory / process.MASTER_SOCKET
                        response += await send_command(master, f"@!{pid} {command}")
        return response

    async def _open(self) -> None:
        """Read the saved table, and adopt the worker if it has that table."""
        if self._is_open:
            return
        self._loader.prepare()
        items = self._journal.read()
        layout, worker, slots = self._loader.layout, ProxyWorker(self._loader.admin), None
        with contextlib.suppress(HaproxyError):
            if layout and await worker.generation() == self._journal.generation:
                slots = await worker.slots()
                await worker.find_draining()
        self._table.pool = BackendPool(
            layout.sizes if layout else {}, slots or {}, worker.draining_slots()
        )
        self._table.apply(items, await self._loader.trust.check(items))
        self._is_open = True
        if layout and slots is not None:
            worker.keep(self._table.all_servers())
            self._certificates.restore(layout.terminators(self._table))
            self._worker, self._is_synced = worker, True
            log.info("adopted HAProxy", items=len(items))
        self._save()

    async def _maintain(self) -> None:
        async with self._lock:
            has_exited = process.master_pid(self._directory) is None
            if self._loader.layout and (has_exited or self._loader.has_lost_socket()):
                log.warning("HAProxy has exited" if has_exited else "HAProxy has lost a socket")
                await process.terminate(self._directory)
                self._loader.layout, self._worker, self._is_synced = None, None, False
                self._publish_status()
            # The agent binds the log socket, and the unprivileged workers must reach it.
            with contextlib.suppress(OSError):
                (self._directory / LOG_SOCKET).chmod(0o666)
            self._save()
            await self._adopt_update()
            await self._verify_worker()
            self._table.pool.grow_ahead()
            await self._sync(await self._admit_waiting())
            if self._worker is not None:
                with contextlib.suppress(HaproxyError):
                    await self._worker.delete_drained()
                    await self._sweep(self._worker)
        if self._journal.needs_flush:
            try:
                await asyncio.to_thread(self._journal.flush)
            except OSError:
                self._journal.needs_rewrite = True

    async def _admit_waiting(self) -> ProxyChange:
        """Apply the items for whose CA bundles the quota now has room."""
        store = self._loader.trust
        if not store.waiting or time.monotonic() < self._next_admission_at:
            return ProxyChange()
        self._next_admission_at = time.monotonic() + _UPDATE_INTERVAL_S
        items = {key: self._table.items[key] for key in sorted(store.waiting)}
        rejected = await store.check(items)
        admitted = {key: data for key, data in items.items() if key not in store.waiting}
        return self._table.apply(admitted, rejected)

    async def _adopt_update(self) -> None:
        """Reload after an update of HAProxy or a library. If that fails, the old worker goes on."""
        layout, admin = self._loader.layout, self._loader.admin
        if not (layout and self._is_synced and time.monotonic() >= self._next_update_at):
            return
        self._next_update_at, self._update_problem = time.monotonic() + _UPDATE_INTERVAL_S, ""
        if await process.needs_update(self._directory, self._executable):
            try:
                await self._load(layout)
            except (HaproxyError, OSError) as error:
                self._update_problem = f"the old HAProxy keeps serving after an update: {error}"
                self._is_synced = self._loader.admin == admin

    async def _verify_worker(self) -> None:
        """Have the worker replaced if it has lost the table, as after another program's reload."""
        worker, now = self._worker, time.monotonic()
        if not (worker and worker.is_stamped and self._is_synced):
            return
        if now < self._next_verification_at:
            return
        self._next_verification_at = now + _VERIFY_INTERVAL_S
        try:
            difference = await worker.find_difference(self._table.all_servers())
        except HaproxyError as error:
            difference = str(error)
        if difference:
            log.warning("HAProxy differs from the routing table, reloading it", why=difference)
            self._is_synced = False
        has_lasted = difference and self._had_difference
        self._drift_problem = f"HAProxy keeps losing changes: {difference}" if has_lasted else ""
        self._had_difference = bool(difference)

    async def _load(self, layout: ProxyLayout) -> None:
        """Replace the worker by one that has the table. Raises HaproxyError or OSError."""
        await self._replaced_logs.follow(self._loader.admin)
        await self._loader.load(layout, self._table, self._certificates)
        self._worker = ProxyWorker(self._loader.admin)
        await self._certificates.sync(self._worker.admin, layout.terminators(self._table))
        await self._worker.apply(ProxyChange(), self._journal.generation)
        log.info("loaded HAProxy", items=len(self._table.items), slots=layout.sizes)

    async def _sweep(self, worker: ProxyWorker) -> None:
        if time.monotonic() >= self._swept_at + _SWEEP_INTERVAL_S:
            self._swept_at = time.monotonic()
            self._table.pool.sweep(worker.draining_slots())
            await worker.clear_shortcuts()

    async def _poll_worker(self) -> None:
        """Read the redirect loops, and kill a HAProxy that hangs, so that it is started again.

        The kernel accepts connections for a worker that hangs, so the nodes' probes do not notice.
        This runs without the lock, which a change holds while it waits for such a worker.
        """
        timeouts = 0
        while True:
            await asyncio.sleep(_POLL_INTERVAL_S)
            try:
                await self._read_loops()
                timeouts = 0
            except HaproxyError:  # It has exited or is being replaced.
                continue
            except TimeoutError:
                timeouts += 1
            if timeouts == _POLL_TIMEOUTS_MAX:
                timeouts = 0
                self._proxy_problem = "HAProxy has not responded for 30 s, and is being restarted"
                log.error(self._proxy_problem)
                self._publish_status()
                await process.terminate(self._directory)

    async def _read_loops(self) -> None:
        if self._loader.layout is None:
            return
        async with concurrency.timeout(_POLL_TIMEOUT_S):
            loops = await ProxyWorker(self._loader.admin).redirect_loops()
        if loops != self.redirect_loops:
            self.redirect_loops = loops
            self._status_changed.set()

    def _verify_backend(self, words: list[bytes]) -> str:
        server, *chain = words
        backend = (self._table.endpoints.get(server.decode()) or _NO_TARGET).backend
        return str(backend_names.trusted_until(backend.tls, chain) if backend else 0)

    def _save(self) -> None:
        if self._journal.needs_rewrite:
            try:
                self._journal.rewrite(self._table.items)
            except OSError as error:
                self._disk_problem = f"cannot save the routing table: {error}"
            else:
                self._disk_problem = ""

    async def _sync(self, change: ProxyChange) -> None:
        """Bring HAProxy up to date with the table, of which it lacks at least `change`."""
        was_synced, self._is_synced = self._is_synced, False
        try:
            layout = self._loader.wanted_layout(self._table)
            if not (was_synced and layout == self._loader.layout and await self._send(change)):
                self._table.pool.grow_ahead()
                await self._load(layout._replace(sizes=dict(self._table.pool.sizes)))
            self._is_synced, self._proxy_problem = True, ""
        except (HaproxyError, OSError) as error:
            if self._proxy_problem != str(error):
                log.error("cannot load HAProxy", error=str(error))
            self._proxy_problem = str(error)
        self._publish_status()

    async def _send(self, change: ProxyChange) -> bool:
        """Change the running worker, and return whether that succeeded."""
        assert self._worker is not None
        assert self._loader.layout is not None
        if change.records or self._table.certificates.changed or not self._worker.is_stamped:
            try:
                terminators = self._loader.layout.terminators(self._table)
                await self._certificates.sync(self._worker.admin, terminators)
                await self._worker.apply(change, self._journal.generation)
            except HaproxyError as error:
                log.warning("cannot change the running HAProxy", error=str(error))
                return False
        return True

    def _publish_status(self) -> None:
        rejected = self._worker.rejected if self._worker else ()
        divergence = self._proxy_problem or self._drift_problem
        problems = [
            *filter(None, (divergence, self._update_problem, self._disk_problem)),
            *self._loader.port_problems,
            *self._certificates.problems.values(),
            *(f"{key}: {problem}" for key, problem in self._table.problems.items()),
            *(f"{key}: HAProxy rejects a regular expression" for key in sorted(rejected)),
        ]
        problems = phrases.list_first(problems, _PROBLEMS_SHOWN_MAX)
        frontends = self._loader.layout.frontends if self._loader.layout else ()
        ports = frozenset(frontend.port for frontend in frontends)
        status = DataPlaneStatus(ports, "; ".join(problems), is_diverged=bool(divergence))
        if status != self._status:
            self._status = status
            self._status_changed.set()
