"""Client calls that stream: logs, exec, attach, port forwarding and image import.

Each call is an async iterator of frames. It goes to the control plane's leader, which relays it to
the node, because every node keeps its connection open to the leader.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from typing import TYPE_CHECKING, Any

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError, Reason, from_status
from holdfast.api.meta.v1 import meta_pb2
from holdfast.api.rpc.v1 import log_search_pb2, log_search_pb2_grpc, sessions_pb2, sessions_pb2_grpc
from holdfast.api.transport.status import RpcError

if TYPE_CHECKING:
    from holdfast.api.client import Client


async def logs(client: Client, request: sessions_pb2.LogsRequest) -> AsyncIterator[bytes]:
    """Yield a container's log in chunks. Raises ApiError."""
    async for frame in log_frames(client, request):
        yield frame.data


async def log_frames(
    client: Client, request: sessions_pb2.LogsRequest
) -> AsyncIterator[sessions_pb2.Frame]:
    """Yield a container's log as frames, which also name the output channel. Raises ApiError."""
    await client.find_leader()
    stub = sessions_pb2_grpc.PodsStub(client.channel)
    call = stub.Logs(request, metadata=client.metadata())
    try:
        async for frame in call:
            _raise_if_error(frame)
            if frame.data:
                yield frame
    except RpcError as error:
        raise grpc_status.from_rpc_error(error) from None
    finally:
        call.cancel()


async def execute(
    client: Client,
    request: sessions_pb2.ExecRequest,
    frames: AsyncIterator[sessions_pb2.Frame],
) -> AsyncIterator[sessions_pb2.Frame]:
    """Run a command with `frames` as its input, and yield its output and finally its exit code."""
    async for frame in _bidirectional_call(
        client, "Exec", sessions_pb2.ExecMessage, request, frames
    ):
        yield frame


async def attach(
    client: Client,
    request: sessions_pb2.AttachRequest,
    frames: AsyncIterator[sessions_pb2.Frame],
) -> AsyncIterator[sessions_pb2.Frame]:
    """Attach to a container's main process with `frames` as its input, and yield its output."""
    async for frame in _bidirectional_call(
        client, "Attach", sessions_pb2.AttachMessage, request, frames
    ):
        yield frame


async def port_forward(
    client: Client,
    request: sessions_pb2.PortForwardRequest,
    frames: AsyncIterator[sessions_pb2.Frame],
) -> AsyncIterator[sessions_pb2.Frame]:
    """Open one connection to a pod's port, send `frames`, and yield what the pod sends."""
    message = sessions_pb2.PortForwardMessage
    async for frame in _bidirectional_call(client, "PortForward", message, request, frames):
        yield frame


async def import_image(client: Client, node: str, archive: AsyncIterator[bytes]) -> None:
    """Import an image archive into one node. Raises ApiError."""

    async def frames() -> AsyncIterator[sessions_pb2.Frame]:
        async for piece in archive:
            yield sessions_pb2.Frame(channel=sessions_pb2.STDIN, data=piece)

    request, message = sessions_pb2.ImageImportRequest(node=node), sessions_pb2.ImageImportMessage
    service = sessions_pb2_grpc.ImagesStub
    async for _ in _bidirectional_call(client, "Import", message, request, frames(), service):
        pass  # A successful import sends no data.


async def _bidirectional_call(
    client: Client,
    method: str,
    message: type[Any],
    request: Any,
    frames: AsyncIterator[sessions_pb2.Frame],
    service: type[Any] = sessions_pb2_grpc.PodsStub,
) -> AsyncIterator[sessions_pb2.Frame]:
    async def outgoing() -> AsyncIterator[Any]:
        """Yield the messages to send: the request, then the input frames."""
        yield message(request=request)
        async for frame in frames:
            yield message(frame=frame)

    await client.find_leader()
    call = getattr(service(client.channel), method)(outgoing(), metadata=client.metadata())
    try:
        async for frame in call:
            _raise_if_error(frame)
            yield frame
    except RpcError as error:
        raise grpc_status.from_rpc_error(error) from None
    finally:
        call.cancel()


def _raise_if_error(frame: sessions_pb2.Frame) -> None:
    """Raise the ApiError that a frame carries, if it carries one."""
    if not frame.error:
        return
    status = meta_pb2.Status.FromString(frame.error)
    error = from_status(status)
    raise ApiError(error.reason or Reason.INTERNAL, error.message, error.kind, error.name)


async def read_matches(
    client: Client, request: log_search_pb2.LogSearchRequest
) -> list[log_search_pb2.LogLine]:
    """Return the lines of a search that has `tail_lines` and does not follow. Raises ApiError."""
    return [line async for reply in search_logs(client, request) for line in reply.lines]


def incomplete_logs() -> ApiError:
    """Return the error that ends a search whose result may lack lines."""
    return ApiError(Reason.UNAVAILABLE, "some lines may be missing: see the warnings above")


async def search_logs(
    client: Client, request: log_search_pb2.LogSearchRequest
) -> AsyncGenerator[log_search_pb2.LogSearchReply]:
    """Yield the replies of one log search. Raises ApiError."""
    await client.find_leader()
    address, stub = client.address, log_search_pb2_grpc.LogSearchStub(client.channel)
    call = stub.Search(request, metadata=client.metadata())
    try:
        async for reply in call:
            yield reply
    except RpcError as error:
        raise client.refusal(error, address) from None
    finally:
        call.cancel()
