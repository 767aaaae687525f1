"""Serve GET …/pods/NAME/log, a container's output, as plain text or over a WebSocket."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable
from datetime import datetime
from functools import partial

from holdfast.api.errors import ApiError, Cause, CauseReason, Reason, invalid
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.access.long_running import revocation_as_error
from holdfast.control.rest.messages import (
    RestRequest,
    RestResponse,
    UpgradedSocket,
    UpgradeResponse,
)
from holdfast.control.rest.objects import ResourceRequest
from holdfast.control.rest.streams.dialer import FrameStream, PodStreamDialer

BINARY = "binary.k8s.io"
_STREAMS = ("", "All", "Stdout", "Stderr")
_MINIMUMS = {"limitBytes": 1, "sinceSeconds": 1, "tailLines": 0}
"""The minimum of each numeric option."""


async def handle(
    dialer: PodStreamDialer, resource_request: ResourceRequest
) -> RestResponse | UpgradeResponse:
    """Return the response to the log request `resource_request`.

    Raises ApiError for an invalid request or container.
    """
    request = resource_request.request
    stream_name = request.parameter("stream")
    if stream_name not in _STREAMS:
        raise ApiError(
            Reason.BAD_REQUEST, f'stream must be All, Stdout or Stderr, not "{stream_name}"'
        )
    logs_request = _logs_request(resource_request)
    logs_request.separate = stream_name in ("Stdout", "Stderr")
    channel = {"Stdout": wire.STDOUT, "Stderr": wire.STDERR}.get(stream_name)
    open_stream = partial(dialer.open, logs_request, resource_request.identity, request.credentials)
    if request.headers.get("Upgrade", "").lower() == "websocket":
        dialer.check(logs_request, resource_request.identity)
        return UpgradeResponse((BINARY,), partial(_serve, open_stream, channel))
    frame_stream = await open_stream()
    try:
        first = await _next_chunk(frame_stream, channel)
    except BaseException:
        frame_stream.finish()
        raise
    return RestResponse(
        _chunks(frame_stream, first, channel), "text/plain", close=frame_stream.finish
    )


async def _serve(
    open_stream: Callable[[], Awaitable[FrameStream]], channel: int | None, socket: UpgradedSocket
) -> None:
    frame_stream = await open_stream()
    try:
        async for piece in _chunks(frame_stream, await _next_chunk(frame_stream, channel), channel):
            await socket.send(piece)
    finally:
        frame_stream.finish()


def _logs_request(resource_request: ResourceRequest) -> wire.LogsRequest:
    request, target = resource_request.request, resource_request.target
    numbers = _numbers(request, target.name)
    return wire.LogsRequest(
        namespace=target.namespace,
        pod=target.name,
        container=request.parameter("container"),
        follow=request.flag("follow"),
        previous=request.flag("previous"),
        timestamps=request.flag("timestamps"),
        tail_lines=numbers["tailLines"],
        since_s=numbers["sinceSeconds"],
        limit_bytes=numbers["limitBytes"],
        since_time=_parse_since_time(request),
    )


def _numbers(request: RestRequest, pod: str) -> dict[str, int | None]:
    """Parse the numeric options.

    Raises ApiError BadRequest for a value that is not a number, and Invalid for one that is too
    small, or if both sinceSeconds and sinceTime are given.
    """
    numbers = {name: request.number(name, signed=True) for name in _MINIMUMS}
    causes = [
        Cause(
            CauseReason.INVALID, name, f"Invalid value: {value}: must be {_MINIMUMS[name]} or more"
        )
        for name, value in numbers.items()
        if value is not None and value < _MINIMUMS[name]
    ]
    if numbers["sinceSeconds"] is not None and request.parameter("sinceTime"):
        message = "Forbidden: at most one of sinceTime and sinceSeconds may be given"
        causes.append(Cause(CauseReason.FORBIDDEN, "sinceTime", message))
    if causes:
        raise invalid("PodLogOptions", pod, causes)
    return numbers


def _parse_since_time(request: RestRequest) -> float | None:
    text = request.parameter("sinceTime")
    if not text:
        return None
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError:
        message = f'sinceTime must be like 2006-01-02T15:04:05Z, not "{text[:40]}"'
        raise ApiError(Reason.BAD_REQUEST, message) from None


async def _next_chunk(frame_stream: FrameStream, channel: int | None) -> bytes | None:
    """Return the next chunk of the log, or None at its end."""
    while (frame := await frame_stream.read()) is not None:
        if frame.data and channel in (None, frame.channel):
            return frame.data
    return None


async def _chunks(
    frame_stream: FrameStream, first_chunk: bytes | None, channel: int | None
) -> AsyncGenerator[bytes, None]:
    """Yield `first_chunk`, which has already been read, and then the rest of the log.

    An error after the response has started becomes its last line.
    """
    try:
        with revocation_as_error():
            while first_chunk is not None:
                yield first_chunk
                first_chunk = await _next_chunk(frame_stream, channel)
    except ApiError as error:
        yield f"{error.message}\n".encode()
