"""Serve the leader's requests, such as for logs, exec, port forwarding and CSI calls.

The agent serves no port, so the control plane sends it a ticket: the request and an ID. The agent
dials back with that ID and runs the request on the new gRPC stream.

The stream is opened even if the request cannot be served, because it carries the error. The client
would otherwise have to wait for a timeout.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import Any

import structlog

from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason, to_status
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1 import sessions_pb2_grpc
from holdfast.api.transport.status import RpcError
from holdfast.node.csi import controller_proxy
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine.containers import ContainerRecord, ContainerStage
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import SandboxState
from holdfast.node.specs import builder, security
from holdfast.node.streams import exec as commands
from holdfast.node.streams import logs, portforward
from holdfast.node.streams.logs import LogOptions, LogReader
from holdfast.node.volumes import account_files
from holdfast.runtime.interface import AttachOptions, ContainerProcess, ContainerRuntimeError
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait

DETACHED_MAX = 64
"""The most detached commands of one container."""
STREAMS_MAX = 256
FRAME_BYTES_MAX = 64 << 10
FRAMES_WAITING_MAX = 16

log = structlog.get_logger()


class TicketStream:
    """The node's end of a dialed stream.

    One task (`pump`) does all reads, because a call can have only one reader.
    """

    def __init__(self, call: Any) -> None:
        self._call = call
        self._frames: asyncio.Queue[wire.Frame] = asyncio.Queue(FRAMES_WAITING_MAX)
        self._listening = True

    async def write(self, frame: wire.Frame) -> None:
        """Send a frame to the client."""
        await self._call.write(frame)

    async def read(self) -> wire.Frame:
        """Return the client's next frame."""
        return await self._frames.get()

    async def pump(self) -> None:
        """Read frames until the client ends the call."""
        while isinstance(frame := await self._call.read(), wire.Frame):
            if self._listening:
                await self._enqueue(frame)

    async def _enqueue(self, frame: wire.Frame) -> None:
        """Queue a frame, waiting for room or for the end of the call.

        A command that does not read its input must not hide that the client has disconnected.
        """
        if not self._frames.full():
            self._frames.put_nowait(frame)
            return
        putting = asyncio.ensure_future(self._frames.put(frame))
        call_ended = asyncio.ensure_future(self._call.ended())
        call_ended.add_done_callback(lambda _ending: putting.cancel())
        try:
            await asyncio.gather(putting, return_exceptions=True)
        finally:
            await cancel_and_wait(call_ended)

    def ignore(self) -> None:
        """Discard all queued and future frames."""
        self._listening = False
        while not self._frames.empty():
            self._frames.get_nowait()


Perform = Callable[[wire.Ticket, TicketStream], Awaitable[None]]
"""Carries out a ticket's request on its stream."""


async def serve(client: Client, ticket: wire.Ticket, perform: Perform) -> None:
    """Dial a stream for a ticket, run `perform` on it, and keep it open until the client closes it.

    `perform` is cancelled if the client disconnects. An ApiError from it is sent to the client.
    """
    stub = sessions_pb2_grpc.SessionsStub(client.channel)
    call = stub.Dial(metadata=client.metadata())
    stream = TicketStream(call)
    reading = asyncio.create_task(stream.pump())
    try:
        await call.write(wire.Frame(ticket=ticket.id))
        performing = asyncio.ensure_future(perform(ticket, stream))
        reading.add_done_callback(lambda _reading: performing.cancel())
        try:
            await performing
        except ApiError as error:
            await call.write(wire.Frame(error=to_status(error).SerializeToString()))
        except asyncio.CancelledError:
            if not reading.done():
                raise
        await call.done_writing()
        stream.ignore()
        await reading  # Do not cut off data that is still in flight.
    except RpcError as error:
        log.info("stream ended", why=error.details())
    finally:
        call.cancel()
        await asyncio.gather(reading, return_exceptions=True)


def find_sandbox_id(machines: Mapping[str, PodMachine], request: wire.PortForwardRequest) -> str:
    """Return the sandbox ID of the requested pod. Raises ApiError.

    `machines` holds the state machine of each of the node's pods, by UID.
    """
    machine = machines.get(request.uid)
    if machine is None:
        raise ApiError(Reason.NOT_FOUND, f'pod "{request.pod}" is not on this node')
    if machine.sandbox_state is not SandboxState.READY:
        raise ApiError(Reason.NOT_FOUND, f'pod "{request.pod}" is not running')
    return machine.sandbox_id


def find_container(
    machines: Mapping[str, PodMachine],
    request: wire.LogsRequest | wire.ExecRequest | wire.AttachRequest,
) -> tuple[PodMachine, ContainerRecord]:
    """Return the state machine of the requested pod and its container's record. Raises ApiError."""
    machine = machines.get(request.uid)
    if machine is None:
        raise ApiError(Reason.NOT_FOUND, f'pod "{request.pod}" is not on this node')
    name = request.container or machine.containers[0].name
    record = machine.find(name)
    if record is None:
        message = f"container {name} is not valid for pod {request.pod}"
        raise ApiError(Reason.BAD_REQUEST, message)
    return machine, record


def running_container_id(
    machines: Mapping[str, PodMachine], request: wire.ExecRequest | wire.AttachRequest
) -> str:
    """Return the ID of the requested container, which must be running. Raises ApiError."""
    _, record = find_container(machines, request)
    if record.stage is not ContainerStage.RUNNING:
        message = f'container "{record.name}" of pod "{request.pod}" is not running'
        raise ApiError(Reason.BAD_REQUEST, message)
    return record.id


def _since_time(request: wire.LogsRequest, now: float) -> float:
    """Return the earliest requested log time in Unix seconds, or 0.0 for all lines."""
    if request.HasField("since_time"):
        return request.since_time
    return now - request.since_s if request.HasField("since_s") else 0.0


class TicketDialer:
    """Serves tickets, each on a new stream over `client`, the connection to the control plane."""

    def __init__(
        self,
        client: Client,
        deps: NodeDependencies,
        machines: Mapping[str, PodMachine],
        imported: Callable[[], None] = lambda: None,
        performers: Mapping[str, Perform] | None = None,
    ) -> None:
        """`imported` is called after each image import.

        `performers` carry out further requests, by their field in the ticket.
        """
        self._performers = performers or {}
        self._imported = imported
        self._client = client
        self._deps = deps
        self._machines = machines
        self._tasks = TaskSet()
        self._reapers = TaskSet()
        self._detached: Counter[str] = Counter()  # the running commands, by container ID

    def serve_ticket(self, ticket: wire.Ticket) -> None:
        """Start serving a ticket in the background."""
        if len(self._tasks) >= STREAMS_MAX:
            log.warning("too many streams, dropping a request", streams=len(self._tasks))
            return
        self._tasks.spawn(serve(self._client, ticket, self._perform))

    async def stop(self) -> None:
        """Close all streams."""
        await cancel_and_wait(*self._tasks, *self._reapers)

    async def _perform(self, ticket: wire.Ticket, stream: TicketStream) -> None:
        try:
            await self._dispatch(ticket, stream)
        except ContainerRuntimeError as failure:
            raise commands.to_api_error(failure) from None
        except OSError as error:
            is_log = ticket.HasField("logs")
            failed = "cannot read the log" if is_log else "the node cannot serve the request"
            raise ApiError(Reason.INTERNAL, f"{failed}: {error.strerror or error}") from None

    async def _dispatch(self, ticket: wire.Ticket, stream: TicketStream) -> None:
        match ticket.WhichOneof("request"):
            case "logs":
                await self._logs(ticket.logs, stream)
            case "exec":
                await self._exec(ticket.exec, stream)
            case "attach":
                await self._attach(ticket.attach, stream)
            case "port_forward":
                await self._port_forward(ticket.port_forward, stream)
            case "driver":
                await self._driver(ticket.driver, stream)
            case "image_import":
                await self._import_image(stream)
            case str(field) if field in self._performers:
                await self._performers[field](ticket, stream)
            case _:
                raise ApiError(Reason.NOT_BUILT, "this node does not support this request")

    async def _logs(self, request: wire.LogsRequest, stream: TicketStream) -> None:
        machine, record = find_container(self._machines, request)
        attempt = record.restarts
        if request.previous:
            attempt -= 1
        elif record.stage is not ContainerStage.RUNNING and record.ended is None:
            reason = record.wait_reason or "ContainerCreating"
            message = (
                f'container "{record.name}" in pod "{request.pod}" is waiting to start: {reason}'
            )
            raise ApiError(Reason.BAD_REQUEST, message)
        directory = self._deps.node_context.log_directory(machine.pod)
        path = directory / builder.log_name(record.name, max(attempt, 0))
        options = LogOptions(
            tail=request.tail_lines if request.HasField("tail_lines") else None,
            since=_since_time(request, time.time()),
            timestamps=request.timestamps,
            limit_bytes=request.limit_bytes if request.HasField("limit_bytes") else None,
            follow=request.follow,
            separate=request.separate,
        )

        def has_exited() -> bool:
            return record.stage is not ContainerStage.RUNNING or record.restarts != attempt

        if attempt == record.restarts and has_exited():
            await logs.wait_until_flushed(self._deps.runtime, record.id)
        try:
            if attempt < 0:
                raise FileNotFoundError(path)
            async for piece in LogReader(path, options, has_exited).pieces():
                channel = wire.STDERR if piece.stream == b"stderr" else wire.STDOUT
                for start in range(0, len(piece.text), FRAME_BYTES_MAX):
                    data = piece.text[start : start + FRAME_BYTES_MAX]
                    await stream.write(wire.Frame(channel=channel, data=data))
        except FileNotFoundError:
            if not request.previous:
                return
            message = (
                f'previous terminated container "{record.name}" in pod "{request.pod}" not found'
            )
            raise ApiError(Reason.BAD_REQUEST, message) from None

    async def _exec(self, request: wire.ExecRequest, stream: TicketStream) -> None:
        container_id = running_container_id(self._machines, request)
        command = commands.command(request)
        if wanted := request.overrides.user:
            machine, record = find_container(self._machines, request)
            root = await self._deps.runtime.root_directory(container_id)
            database = await asyncio.to_thread(account_files.read, root)
            user = security.exec_user(machine.pod, record.spec, wanted, database)
            command = command._replace(user=user)
        if not command.detached:
            await commands.serve(await self._deps.runtime.exec(container_id, command), stream)
            return
        if self._detached[container_id] >= DETACHED_MAX:
            message = f"the container has {DETACHED_MAX} detached commands already"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message)
        process = await self._deps.runtime.exec(container_id, command)
        self._detached[container_id] += 1
        self._reapers.spawn(self._reap(container_id, process))
        await stream.write(wire.Frame(exit_code=0))

    async def _reap(self, container_id: str, process: ContainerProcess) -> None:
        try:
            await commands.reap(process)
        finally:
            self._detached -= Counter([container_id])

    async def _attach(self, request: wire.AttachRequest, stream: TicketStream) -> None:
        container_id = running_container_id(self._machines, request)
        _, record = find_container(self._machines, request)
        stdin, tty = request.stdin and record.spec.stdin, record.spec.tty
        stdin_once = record.spec.stdinOnce and not tty
        options = AttachOptions(stdin, tty, output=not request.silent, once=stdin_once)
        process = await self._deps.runtime.attach(container_id, options)
        if request.HasField("size"):
            await process.resize(request.size.columns, request.size.rows)
        await commands.serve(process, stream)

    async def _port_forward(self, request: wire.PortForwardRequest, stream: TicketStream) -> None:
        sandbox_id = find_sandbox_id(self._machines, request)
        address = self._machines[request.uid].ip or self._deps.node_context.host_ip
        connection = await self._deps.runtime.connect(sandbox_id, request.port, address)
        await portforward.serve(connection, stream)

    async def _import_image(self, stream: TicketStream) -> None:
        async def archive() -> AsyncIterator[bytes]:
            at_eof = False
            while not at_eof:
                frame = await stream.read()
                if frame.channel == wire.STDIN:
                    at_eof = frame.end
                    yield frame.data

        await self._deps.runtime.import_images(archive())
        self._imported()
        await stream.write(wire.Frame(exit_code=0))

    async def _driver(self, request: wire.DriverRequest, stream: TicketStream) -> None:
        """Forward a CSI call to a driver on this node, and send back its response."""
        reply = await controller_proxy.forward_call(self._deps.drivers, request)
        data = reply.SerializeToString()
        for start in range(0, len(data), FRAME_BYTES_MAX):
            await stream.write(wire.Frame(data=data[start : start + FRAME_BYTES_MAX]))
