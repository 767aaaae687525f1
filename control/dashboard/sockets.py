"""The dashboard's WebSocket, which carries all live data of one page as JSON messages.

The page first sends `{"token": ...}`, and gets `{"hello": ...}`. Each later message has an `id` and
one of the keys `table`, `object`, `call`, `edit`, `action` and `cancel`. The replies have the same
`id` and `data`, until one has `done` or `error`. `{"changed": ...}` replaces the hello. A client
certificate of the connection is never used, because a browser would present it for other sites'
pages too.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

import orjson

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.control.access import RequestCredentials, long_running
from holdfast.control.audit import recording
from holdfast.control.audit.auditor import Auditor
from holdfast.control.cache import Cache
from holdfast.control.dashboard import actions, calls, edits, greeting, objects
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.tables import LiveTable, TableBudget, parse_table
from holdfast.control.dashboard.viewer import FIELD_MANAGER, DashboardViewer, Send
from holdfast.control.rest import statuses
from holdfast.control.rest.leader_client import LeaderClient
from holdfast.control.rest.messages import UpgradedSocket, UpgradeResponse
from holdfast.control.verbs.errors import to_api_error
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.system.process import concurrency

HELLO_S = 10.0
"""How long a new socket may take to send its token."""
UNAUTHENTICATED_MAX = 32
"""The most sockets that have not sent their token yet. A further one replaces the oldest."""
SOCKETS_PER_USER_MAX = 64
REQUESTS_MAX = 32
"""The most requests that one socket may have open."""
REQUEST_BYTES_MAX = 4 << 20
"""The most bytes that the open requests of one socket may have together."""
PING_S = 15.0
"""How often the token is verified again, and a message tells the page that the socket works."""
SEND_S = 60.0
"""A page that reads nothing for this long is disconnected."""
TOKEN_CHARACTERS_MAX = 64 << 10
CLOSE_CODE_BASE = 4000
"""A socket that ends with an error is closed with this plus the HTTP status, such as 4401."""

_Work = Callable[[Send], Awaitable[None]]
_HANDLERS: dict[str, Callable[[DashboardViewer, JsonFields, Send], Awaitable[None]]] = {
    "object": objects.follow_object,
    "call": calls.call_method,
    "edit": edits.run_edit,
    "action": actions.run_action,
}


@dataclass(frozen=True)
class SocketDependencies:
    """The dependencies of all sockets."""

    cache: Cache
    flow_control: FlowController
    leader: LeaderClient
    authenticate: Callable[[RequestCredentials], Awaitable[Identity]]
    clock: Callable[[], float]
    auditor: Auditor | None = None


class DashboardSockets:
    """Accepts and authenticates the sockets of a control node."""

    def __init__(self, deps: SocketDependencies) -> None:
        self._deps = deps
        self._budget = TableBudget(deps.flow_control)
        self._unauthenticated: list[asyncio.Timeout] = []
        self._by_user: Counter[str] = Counter()

    def upgrade(self, address: str) -> UpgradeResponse:
        """Return the response to a request for a socket from this network address."""
        serve = partial(self._serve, address)
        return UpgradeResponse((), serve, is_text=True, error_code_base=CLOSE_CODE_BASE)

    async def _serve(self, address: str, socket: UpgradedSocket) -> None:
        if (message := await self._first_message(socket)) is None:
            return
        token = JsonFields.parse(message).text("token", TOKEN_CHARACTERS_MAX).strip()
        credentials = RequestCredentials(None, f"Bearer {token}", address)
        deps, identity = self._deps, await self._deps.authenticate(credentials)
        if self._by_user[identity.name] >= SOCKETS_PER_USER_MAX:
            text = f"you have {SOCKETS_PER_USER_MAX} dashboard pages open: close some"
            raise ApiError(Reason.TOO_MANY_REQUESTS, text)
        client = deps.leader.as_caller(credentials).managed_by(FIELD_MANAGER)
        viewer = DashboardViewer(identity, client, deps.cache, deps.clock)
        with deps.flow_control.acquire_long_running(identity), long_running.revocation_as_error():
            self._by_user[identity.name] += 1
            try:
                await _PageSocket(socket, viewer, credentials, deps, self._budget).run()
            finally:
                self._by_user -= Counter([identity.name])

    async def _first_message(self, socket: UpgradedSocket) -> bytes | None:
        if len(self._unauthenticated) >= UNAUTHENTICATED_MAX:
            oldest = self._unauthenticated.pop(0)
            if not oldest.expired():
                oldest.reschedule(0)
        deadline = concurrency.timeout(HELLO_S)
        try:
            async with deadline:
                self._unauthenticated.append(deadline)
                return await socket.receive()
        except TimeoutError:
            return None
        finally:
            if deadline in self._unauthenticated:
                self._unauthenticated.remove(deadline)


class _OpenRequest(NamedTuple):
    task: asyncio.Task[None]
    table: LiveTable | None
    size_bytes: int


@dataclass(eq=False, repr=False)
class _PageSocket:
    """Serves the requests of one authenticated socket, each in a task of its own."""

    _socket: UpgradedSocket
    _viewer: DashboardViewer
    _credentials: RequestCredentials
    _deps: SocketDependencies
    _budget: TableBudget
    _requests: dict[int, _OpenRequest] = field(default_factory=dict)
    _tasks: asyncio.TaskGroup = field(default_factory=asyncio.TaskGroup)
    _send_lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def run(self) -> None:
        """Serve until the page disconnects. Raises ApiError and ConnectionError."""
        hello = await greeting.describe(self._viewer)
        await self._send({"hello": hello})
        try:
            async with self._tasks:
                self._tasks.create_task(self._ping())
                self._tasks.create_task(self._follow_greeting(hello))
                while (data := await self._socket.receive()) is not None:
                    await self._dispatch(JsonFields.parse(data), len(data))
                    await asyncio.sleep(0)  # Buffered messages would not yield the event loop.
                raise ConnectionResetError
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None

    async def _ping(self) -> None:
        while True:
            await asyncio.sleep(PING_S)
            await self._send({"ping": True})

    async def _follow_greeting(self, hello: dict[str, Any]) -> None:
        read = partial(greeting.describe, self._viewer)
        await self._viewer.follow(
            greeting.RESOURCES, "", read, lambda data: self._send({"changed": data}), hello
        )

    async def _send(self, message: dict[str, Any]) -> None:
        """Send a message, unless the token has expired or was revoked. Raises ApiError then."""
        await self._deps.authenticate(self._credentials)
        try:
            async with concurrency.timeout(SEND_S), self._send_lock:
                await self._socket.send(orjson.dumps(message))
        except TimeoutError:
            raise ConnectionResetError from None

    async def _dispatch(self, message: JsonFields, size_bytes: int) -> None:
        number = message.integer("id", 0, 1 << 53, -1)
        try:
            self._start(number, message, size_bytes)
        except ApiError as error:
            self._cancel(number)
            await self._send_error(number, error)

    def _start(self, number: int, message: JsonFields, size_bytes: int) -> None:
        table: LiveTable | None = None
        work: _Work | None = None
        if "table" in message.tree:
            query, window = parse_table(JsonFields(message.tree["table"], "table"))
            previous = self._requests.get(number)
            if previous and previous.table and previous.table.query == query:
                previous.table.move(window)
                return
            table = LiveTable(self._viewer, self._budget, query, window)
            work = partial(self._audited, table.run)
        elif name := next((key for key in _HANDLERS if key in message.tree), ""):
            work = partial(_HANDLERS[name], self._viewer, JsonFields(message.tree[name], name))
        elif not message.flag("cancel"):
            keys = ", ".join(("table", *_HANDLERS, "cancel"))
            raise ApiError(Reason.BAD_REQUEST, f"a message must have one of {keys}")
        self._cancel(number)
        if work is None:
            return
        if len(self._requests) >= REQUESTS_MAX:
            raise ApiError(Reason.TOO_MANY_REQUESTS, f"{REQUESTS_MAX} requests are open already")
        open_bytes = sum(request.size_bytes for request in self._requests.values())
        if open_bytes + size_bytes > REQUEST_BYTES_MAX:
            text = f"the open requests may have at most {REQUEST_BYTES_MAX} bytes together"
            raise ApiError(Reason.TOO_MANY_REQUESTS, text)
        self._requests[number] = _OpenRequest(
            self._tasks.create_task(self._run_request(number, work)), table, size_bytes
        )

    def _cancel(self, number: int) -> None:
        if (request := self._requests.pop(number, None)) is not None:
            request.task.cancel()

    async def _run_request(self, number: int, work: _Work) -> None:
        failure = None
        try:
            with long_running.subrequest():
                await work(lambda data: self._send({"id": number, "data": data}))
        except ConnectionError:
            raise
        except Exception as error:
            failure = to_api_error("Dashboard", error)
        request = self._requests.get(number)
        if request is None or request.task is not asyncio.current_task():
            return  # It was cancelled just as it ended.
        del self._requests[number]
        if failure is None:
            await self._send({"id": number, "done": True})
        else:
            await self._send_error(number, failure)

    async def _send_error(self, number: int, error: ApiError) -> None:
        status = statuses.failure(error)
        failure = {key: status[key] for key in ("code", "reason", "message")}
        if causes := status["details"].get("causes"):
            failure["causes"] = causes
        await self._send({"id": number, "error": failure})

    async def _audited(self, work: _Work, send: Send) -> None:
        """Audit work that reads the cache directly. The API audits everything else."""
        if self._deps.auditor is None:
            await work(send)
            return
        call = self._deps.auditor.open(
            "/dashboard/api/socket",
            method="get",
            address=self._credentials.address,
            agent=FIELD_MANAGER,
        )
        recording.record_user(self._viewer.identity, None)
        try:
            await work(send)
        except ApiError as error:
            recording.record_error(error)
            raise
        finally:
            call.end()
