"""Serve port-forward: several connections to a pod's ports over one WebSocket or SPDY connection.

kubectl speaks SPDY, possibly tunnelled through a WebSocket, with an `error` and a `data` stream for
each connection. Other clients list the ports in advance (`?ports=80&ports=443`) and use WebSocket
channel 2i for the data and 2i + 1 for the errors of port i. Both channels start with the port
number as two little-endian bytes.
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Awaitable, Callable
from functools import partial

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.transport import spdy
from holdfast.control.rest.messages import UpgradedSocket, UpgradeResponse
from holdfast.control.rest.objects import ResourceRequest
from holdfast.control.rest.streams import channels
from holdfast.control.rest.streams.dialer import PodStreamDialer
from holdfast.control.rest.streams.remotecommand import require_upgrade
from holdfast.control.rest.streams.spdy_channels import write_stream
from holdfast.control.sessions.streams import FRAME_BYTES_MAX
from holdfast.control.verbs.errors import to_api_error
from holdfast.system.process.concurrency import cancel_and_wait

TUNNEL = "SPDY/3.1+portforward.k8s.io"
CONNECTIONS_MAX = 256
"""The limit of concurrent connections in one port-forward session."""
WAITING_MAX = 64
"""The most client messages queued per connection. A full queue pauses the session's reading."""
SendToClient = Callable[[bytes, bool], Awaitable[None]]
"""Sends data to the client. The second argument says whether it is the last."""


def handle(dialer: PodStreamDialer, resource_request: ResourceRequest) -> UpgradeResponse:
    """Return the upgrade for a port-forward request. Raises ApiError if it is invalid."""
    ports = [_port(text) for text in resource_request.request.query.get("ports", ())]
    # A SPDY client names its ports later, so port 1 stands in for them in this early check.
    dialer.check(
        _port_request(resource_request, ports[0] if ports else 1), resource_request.identity
    )
    require_upgrade(resource_request.request)
    if len(ports) * 2 > channels.CLOSE:
        raise ApiError(Reason.BAD_REQUEST, f"{len(ports)} ports are too many for one WebSocket")
    serve = partial(_PortForwardSession(dialer, resource_request).serve, ports)
    return UpgradeResponse((channels.V4, TUNNEL), serve, TUNNEL.partition("+")[2])


def _port(text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) <= 9 and 0 < int(text) < 1 << 16):
        message = f'a port must be a number between 1 and 65535, not "{text[:40]}"'
        raise ApiError(Reason.BAD_REQUEST, message)
    return int(text)


def _port_request(resource_request: ResourceRequest, port: int) -> wire.PortForwardRequest:
    target = resource_request.target
    return wire.PortForwardRequest(namespace=target.namespace, pod=target.name, port=port)


class _Connection:
    """One connection to a port. `input` queues the client's data, and None ends it."""

    def __init__(self, port: int, send_error: SendToClient) -> None:
        self.port = port
        self.send_error = send_error
        self.input: asyncio.Queue[bytes | None] = asyncio.Queue(WAITING_MAX)
        self.task: asyncio.Task[None] | None = None


class _PortForwardSession:
    """All connections of one port-forward session."""

    def __init__(self, dialer: PodStreamDialer, resource_request: ResourceRequest) -> None:
        self._dialer = dialer
        self._resource_request = resource_request
        self._connections: dict[int, _Connection] = {}  # by stream or channel

    async def serve(self, ports: list[int], socket: UpgradedSocket) -> None:
        """Forward connections until the client disconnects."""
        try:
            if socket.protocol == TUNNEL:
                await self._serve_spdy(socket)
            else:
                await self._serve_channels(ports, socket)
        finally:
            tasks = (connection.task for connection in self._connections.values())
            await cancel_and_wait(*filter(None, tasks))

    async def _serve_channels(self, ports: list[int], socket: UpgradedSocket) -> None:
        """Serve the WebSocket channel protocol, with one connection for each listed port."""
        for index, port in enumerate(ports):
            data_channel, error_channel = bytes((2 * index,)), bytes((2 * index + 1,))
            for channel in (data_channel, error_channel):
                await socket.send(channel + struct.pack("<H", port))

            async def send_data(data: bytes, _end: bool, channel: bytes = data_channel) -> None:
                if data:
                    await socket.send(channel + data)

            async def send_error(data: bytes, _end: bool, channel: bytes = error_channel) -> None:
                await socket.send(channel + data)

            self._begin(2 * index, port, send_data, send_error)
        while (message := await socket.receive()) is not None:
            connection = self._connections.get(message[0]) if message else None
            if connection is not None and len(message) > 1:
                await connection.input.put(message[1:])

    async def _serve_spdy(self, socket: UpgradedSocket) -> None:
        """Serve the SPDY protocol, in which the client opens streams for each connection."""
        framing = spdy.SpdyConnection()
        error_streams: dict[str, int] = {}  # the error stream of each request ID
        while (message := await socket.receive()) is not None:
            for event in framing.receive(message):
                if isinstance(event, spdy.SpdyStreamOpened):
                    await socket.send(framing.accept(event.stream))
                    self._on_stream_opened(event, error_streams, framing, socket)
                elif isinstance(event, spdy.SpdyData):
                    await self._on_client_data(event)
                elif event.stream == 0:  # the whole SPDY connection has ended
                    return
                elif (connection := self._connections.get(event.stream)) and connection.task:
                    connection.task.cancel()
                    # kubectl resets the data stream, and then waits for the error stream to end.
                    await connection.send_error(b"", True)
            if framing.replies:
                replies, framing.replies = framing.replies, b""
                await socket.send(replies)

    def _on_stream_opened(
        self,
        event: spdy.SpdyStreamOpened,
        error_streams: dict[str, int],
        framing: spdy.SpdyConnection,
        socket: UpgradedSocket,
    ) -> None:
        """Handle a new SPDY stream.

        A connection's error stream is opened before its data stream.
        """
        request_id = event.headers.get("requestid", "")
        if event.headers.get("streamtype") == "error":
            error_streams[request_id] = event.stream
            return
        error_stream = error_streams.pop(request_id, 0)

        port = _port(event.headers.get("port", ""))
        send = partial(write_stream, socket, framing)
        self._begin(event.stream, port, partial(send, event.stream), partial(send, error_stream))

    async def _on_client_data(self, event: spdy.SpdyData) -> None:
        """Queue data from the client for the connection that its SPDY stream belongs to."""
        connection = self._connections.get(event.stream)
        if connection is None:
            return  # the client is closing its half of an error stream
        if event.data:
            await connection.input.put(event.data)
        if event.end:
            await connection.input.put(None)

    def _begin(
        self, number: int, port: int, send_data: SendToClient, send_error: SendToClient
    ) -> None:
        """Start a connection to `port`.

        `number` is its SPDY data stream or WebSocket channel. `send_error` writes to its error
        stream, and is also called with no data when the connection ends successfully.
        """
        if len(self._connections) >= CONNECTIONS_MAX:
            raise ApiError(Reason.TOO_MANY_REQUESTS, "too many connections over one port-forward")
        connection = _Connection(port, send_error)
        self._connections[number] = connection
        connection.task = asyncio.create_task(self._connect(connection, send_data))
        connection.task.add_done_callback(lambda _: self._forget_connection(number, connection))

    def _forget_connection(self, number: int, connection: _Connection) -> None:
        """Forget a connection and discard its input.

        The reader of the WebSocket may be waiting for room in that queue, which blocks all other
        connections.
        """
        if self._connections.get(number) is connection:
            del self._connections[number]
        while not connection.input.empty():
            connection.input.get_nowait()

    async def _connect(self, connection: _Connection, send_data: SendToClient) -> None:
        """Run one connection, and report its result on the error stream."""
        send_error = connection.send_error
        try:
            await self._relay(connection, send_data)
        except Exception as error:
            await send_error(to_api_error("port-forward", error).message.encode(), True)
        else:
            await send_error(b"", True)  # success: close the error stream without a message

    async def _relay(self, connection: _Connection, send_data: SendToClient) -> None:
        """Open a stream to the pod's port, and copy data in both directions until it ends."""
        resource_request = self._resource_request
        frame_stream = await self._dialer.open(
            _port_request(resource_request, connection.port),
            resource_request.identity,
            resource_request.request.credentials,
        )

        async def copy_to_pod() -> None:
            """Copy the client's data to the pod."""
            while (data := await connection.input.get()) is not None:
                for start in range(0, len(data), FRAME_BYTES_MAX):
                    part = data[start : start + FRAME_BYTES_MAX]
                    await frame_stream.write(wire.Frame(channel=wire.STDIN, data=part))
            await frame_stream.write(wire.Frame(channel=wire.STDIN, end=True))

        task = asyncio.create_task(copy_to_pod())
        try:
            pod_finished = False
            while (frame := await frame_stream.read()) is not None:
                # The pod's end is passed on at once, because the client may wait for it to close.
                if frame.data or frame.end:
                    pod_finished = frame.end
                    await send_data(frame.data, frame.end)
            if not pod_finished:
                await send_data(b"", True)
        except asyncio.CancelledError:
            frame_stream.cut()
            raise
        finally:
            task.cancel()
            frame_stream.finish()
            await asyncio.gather(task, return_exceptions=True)
