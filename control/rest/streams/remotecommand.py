"""Serve exec and attach, which connect a client's WebSocket or SPDY streams to a container."""

from __future__ import annotations

import asyncio
from functools import partial

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.access.long_running import revocation_as_error
from holdfast.control.rest.messages import RestRequest, UpgradedSocket, UpgradeResponse
from holdfast.control.rest.objects import ResourceRequest
from holdfast.control.rest.streams import channels, spdy_channels
from holdfast.control.rest.streams.dialer import FrameStream, PodStreamDialer
from holdfast.control.sessions.streams import FRAME_BYTES_MAX
from holdfast.control.verbs.errors import to_api_error


def handle(dialer: PodStreamDialer, resource_request: ResourceRequest) -> UpgradeResponse:
    """Return the upgrade for the exec or attach request `resource_request`.

    Raises ApiError if the request is invalid. Later failures are reported on the stream.
    """
    process_request = _exec_or_attach_request(resource_request)
    dialer.check(process_request, resource_request.identity)
    require_upgrade(resource_request.request)
    serve = partial(_serve, dialer, resource_request, process_request)
    return UpgradeResponse((channels.V5, channels.V4, channels.V1), serve, spdy_channels.VERSION)


def require_upgrade(request: RestRequest) -> None:
    """Raise ApiError BadRequest unless the client asks for a WebSocket or SPDY."""
    if request.headers.get("Upgrade", "").lower() not in ("websocket", "spdy/3.1"):
        message = "this request needs an Upgrade header for WebSocket or SPDY"
        raise ApiError(Reason.BAD_REQUEST, message)


def _exec_or_attach_request(
    resource_request: ResourceRequest,
) -> wire.ExecRequest | wire.AttachRequest:
    request, target = resource_request.request, resource_request.target
    if target.subresource == "attach":
        return wire.AttachRequest(
            namespace=target.namespace,
            pod=target.name,
            container=request.parameter("container"),
            stdin=request.flag("stdin"),
        )
    return wire.ExecRequest(
        namespace=target.namespace,
        pod=target.name,
        container=request.parameter("container"),
        command=request.query.get("command", ()),
        stdin=request.flag("stdin"),
        tty=request.flag("tty"),
    )


async def _serve(
    dialer: PodStreamDialer,
    resource_request: ResourceRequest,
    process_request: wire.ExecRequest | wire.AttachRequest,
    socket: UpgradedSocket,
) -> None:
    request = resource_request.request
    outputs = {"stdout": channels.STDOUT, "stderr": channels.STDERR}
    requested = [channel for name, channel in outputs.items() if request.flag(name)]
    if socket.protocol == spdy_channels.PROTOCOL:
        streams = spdy_channels.SpdyChannels(socket)
        tty = request.flag("tty")
        stdio_streams = {name: request.flag(name) for name in ("stdin", "stdout")}
        stdio_streams["stderr"] = request.flag("stderr") and not tty
        await streams.open(stdio_streams | {"error": True, "resize": tty})
        socket = streams
    try:
        frame_stream = await dialer.open(
            process_request, resource_request.identity, request.credentials
        )
    except Exception as error:
        await _end(socket, channels.error_message(to_api_error("exec", error)))
        return
    input_task = asyncio.create_task(
        _forward_input(socket, frame_stream, stdin=process_request.stdin)
    )
    try:
        # Like the kubelet, send an empty message to signal that the stream is established.
        await socket.send(bytes((requested[0] if requested else channels.ERROR,)))
        await _end(socket, await _forward_output(socket, frame_stream, requested))
    except BaseException:
        frame_stream.cut()
        raise
    finally:
        input_task.cancel()
        frame_stream.finish()
        await asyncio.gather(input_task, return_exceptions=True)


async def _end(socket: UpgradedSocket, status_message: bytes) -> None:
    """Send the final Status message, in the form that the socket's protocol version uses."""
    message = channels.in_version(status_message, socket.protocol)
    if message is not None:
        await socket.send(message)


async def _forward_output(
    socket: UpgradedSocket, frame_stream: FrameStream, requested: list[int]
) -> bytes:
    """Forward the output until it ends, and return the final status message."""
    try:
        with revocation_as_error():
            while (frame := await frame_stream.read()) is not None:
                if message := channels.to_client(frame, requested):
                    await socket.send(message)
                if frame.HasField("exit_code"):
                    return channels.exit_message(frame.exit_code)
        reason = "the node ended the stream without an exit code"
        return channels.error_message(ApiError(Reason.UNAVAILABLE, reason))
    except ApiError as error:
        frame_stream.cut()  # No more input may pass while the client delays reading the error.
        return channels.error_message(error)


async def _forward_input(socket: UpgradedSocket, frame_stream: FrameStream, *, stdin: bool) -> None:
    """Forward the input until it ends. If the client disconnects, abort the command."""
    stdin_closed = not stdin
    while (message := await socket.receive()) is not None:
        frame = channels.from_client(message)
        if frame is None or (frame.channel == wire.STDIN and stdin_closed):
            continue
        stdin_closed = stdin_closed or frame.end
        for start in range(0, max(1, len(frame.data)), FRAME_BYTES_MAX):
            part = wire.Frame()
            part.CopyFrom(frame)
            part.data = frame.data[start : start + FRAME_BYTES_MAX]
            await frame_stream.write(part)
    frame_stream.cut()
