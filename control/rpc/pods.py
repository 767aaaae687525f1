"""The Pods service (logs, exec, attach and port-forward over gRPC) and the Images service.

`verbs.streams` asks the node's agent to open a stream back to the leader (a `DialBackStream`).
Frames are the messages on that stream. A client's frames are not forwarded as they are: only their
input data, terminal sizes and end markers reach the node.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.transport.status import EOF
from holdfast.control.rpc.interceptors import (
    Authenticate,
    bidirectional_handler,
    streaming_handler,
)
from holdfast.control.sessions.session import read_first
from holdfast.control.sessions.streams import FRAME_BYTES_MAX, DialBackStream
from holdfast.control.verbs.streams import PodStreams

NAME = "holdfast.api.rpc.v1.Pods"


class PodsService:
    """Implements holdfast.api.rpc.v1.Pods."""

    def __init__(self, pods: PodStreams, authenticate: Authenticate) -> None:
        self._pods = pods
        self._authenticate = authenticate

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        authenticate = self._authenticate
        handlers = {
            "Logs": streaming_handler("Pods/Logs", authenticate, wire.LogsRequest, self.logs),
            "Exec": bidirectional_handler("Pods/Exec", authenticate, wire.ExecMessage, self.exec),
            "Attach": bidirectional_handler(
                "Pods/Attach", authenticate, wire.AttachMessage, self.attach
            ),
            "PortForward": bidirectional_handler(
                "Pods/PortForward", authenticate, wire.PortForwardMessage, self.port_forward
            ),
        }
        return ServiceHandler(NAME, handlers)

    async def logs(
        self,
        request: wire.LogsRequest,
        identity: Identity,
        _reauthenticate: Callable[[], Awaitable[Any]],
    ) -> AsyncIterator[bytes]:
        """Stream a container's retained log and, with `follow`, its new output."""
        node_stream = await self._pods.open(request, identity)
        try:
            while (frame := await node_stream.read()) is not None:
                yield frame.SerializeToString()
        finally:
            node_stream.finish()

    async def exec(self, identity: Identity, context: ServerCall) -> None:
        """Run a command in a container. The last frame carries its exit code."""
        request = await _request(context, wire.ExecMessage)
        node_stream = await self._pods.open(request, identity)
        await _relay_process(context, node_stream, stdin=request.stdin)

    async def attach(self, identity: Identity, context: ServerCall) -> None:
        """Attach to a container's main process. The last frame carries its exit code."""
        request = await _request(context, wire.AttachMessage)
        node_stream = await self._pods.open(request, identity)
        await _relay_process(context, node_stream, stdin=request.stdin)

    async def port_forward(self, identity: Identity, context: ServerCall) -> None:
        """Forward one connection to a port of a pod."""
        request = await _request(context, wire.PortForwardMessage)
        node_stream = await self._pods.open(request, identity)
        await _relay(context, node_stream, stdin=True)


class ImagesService:
    """Implements holdfast.api.rpc.v1.Images. An import is streamed to its node like an exec."""

    def __init__(self, streams: PodStreams, authenticate: Authenticate) -> None:
        self._streams = streams
        self._authenticate = authenticate

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        call = bidirectional_handler(
            "Images/Import", self._authenticate, wire.ImageImportMessage, self.import_
        )
        return ServiceHandler("holdfast.api.rpc.v1.Images", {"Import": call})

    async def import_(self, identity: Identity, context: ServerCall) -> None:
        """Send an image archive to a node's container runtime."""
        request = await _request(context, wire.ImageImportMessage)
        node_stream = await self._streams.open_image_import(request, identity)
        await _relay_process(context, node_stream, stdin=True)


async def _relay_process(context: ServerCall, node_stream: DialBackStream, *, stdin: bool) -> None:
    last = await _relay(context, node_stream, stdin=stdin)
    if last is None or not last.HasField("exit_code"):
        message = f'node "{node_stream.node}" ended the stream without an exit code'
        raise ApiError(Reason.UNAVAILABLE, message)


async def _relay(
    context: ServerCall, node_stream: DialBackStream, *, stdin: bool
) -> wire.Frame | None:
    """Relay frames in both directions, and return the node's last frame."""
    input_task = asyncio.create_task(_forward_input(context, node_stream, stdin=stdin))
    last = None
    try:
        while (frame := await node_stream.read()) is not None:
            await context.write(frame)
            last = frame
            if frame.HasField("exit_code"):
                break
        return last
    except asyncio.CancelledError:
        node_stream.cut()
        raise
    finally:
        input_task.cancel()
        node_stream.finish()
        await asyncio.gather(input_task, return_exceptions=True)


async def _request(context: ServerCall, message_type: type[Any]) -> Any:
    """Read the request from the stream's first message."""
    message = await read_first(context, "the request is missing")
    if not isinstance(message, message_type) or not message.HasField("request"):
        raise ApiError(Reason.BAD_REQUEST, "the first message must be the request")
    return message.request


async def _forward_input(context: ServerCall, node_stream: DialBackStream, *, stdin: bool) -> None:
    """Forward the client's input until it ends. `_relay` detects and reports a broken stream."""
    stdin_closed = not stdin
    while (message := await context.read()) is not EOF:
        for frame in _frames_for_node(message.frame):
            if frame.channel != wire.STDIN or not stdin_closed:
                await node_stream.write(frame)
        stdin_closed = stdin_closed or (message.frame.channel == wire.STDIN and message.frame.end)
    if not stdin_closed:
        await node_stream.write(wire.Frame(channel=wire.STDIN, end=True))


def _frames_for_node(client_frame: wire.Frame) -> Iterator[wire.Frame]:
    """Yield the parts of a client's frame that may go to the node, in frames of limited size."""
    if client_frame.HasField("resize"):
        yield wire.Frame(resize=client_frame.resize)
    if client_frame.channel == wire.STDIN:
        for start in range(0, len(client_frame.data), FRAME_BYTES_MAX):
            data = client_frame.data[start : start + FRAME_BYTES_MAX]
            yield wire.Frame(channel=wire.STDIN, data=data)
        if client_frame.end:
            yield wire.Frame(channel=wire.STDIN, end=True)
