"""Open a stream to a pod's node: directly on the leader, and through the leader on a follower."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from holdfast.api import grpc_status as errors
from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1 import sessions_pb2_grpc
from holdfast.api.transport.status import RpcError
from holdfast.control.access.request_credentials import RequestCredentials
from holdfast.control.rest.leader_client import LeaderClient
from holdfast.control.sessions.streams import StreamBroker
from holdfast.control.sessions.targets import PodStreamRequest
from holdfast.control.verbs.streams import PodStreams
from holdfast.control.verbs.verbs import RequireLeader


class FrameStream(Protocol):
    """An open stream to a node agent. Whoever opened it must call `finish`.

    A frame is one gRPC message with stdin, stdout or stderr data, a terminal size or an exit code.
    """

    async def read(self) -> wire.Frame | None:
        """Return the next frame, or None after a clean end. Raises ApiError."""

    async def write(self, frame: wire.Frame) -> None:
        """Send a frame, waiting while the receiver is not reading."""

    def finish(self) -> None:
        """Release the stream after use."""

    def cut(self) -> None:
        """Abort the stream, because the client has disconnected."""


class PodStreamDialer:
    """Opens pod streams on behalf of REST clients."""

    def __init__(self, pods: PodStreams, leader: LeaderClient) -> None:
        self._pods = pods
        self._leader = leader

    def check(self, request: PodStreamRequest, identity: Identity) -> None:
        """Validate and authorize a request without opening a stream. Raises ApiError."""
        self._pods.find(request, identity)

    async def open(
        self, request: PodStreamRequest, identity: Identity, credentials: RequestCredentials
    ) -> FrameStream:
        """Open a stream. A follower forwards the caller's `credentials`. Raises ApiError."""
        with tolerating(Reason.NOT_LEADER):
            return await self._pods.open(request, identity)
        return await _open_through_leader(self._leader.as_caller(credentials), request)


class ControlNodeDialer:
    """Dials pod ports as the control node itself, to reach webhooks and aggregated APIs."""

    def __init__(
        self,
        streams: Callable[[], StreamBroker],
        require: RequireLeader,
        leader: LeaderClient,
        member: int,
    ) -> None:
        """`require` raises ApiError unless this control node is the leader.

        `member` is this control node's member ID. `streams` returns the broker that opens streams
        to node agents while this control node is the leader.
        """
        self._streams = streams
        self._require = require
        self._leader = leader
        self._member = member

    async def open(self, node: str, ticket: wire.Ticket) -> FrameStream:
        """Open a stream to a port of a pod on `node`. Raises ApiError.

        `ticket` is the request for the node's agent. Its `port_forward` names the pod and the port.
        """
        try:
            await self._require()
        except ApiError:
            return await _open_through_leader(
                self._leader.as_member(self._member), ticket.port_forward
            )
        return await self._streams().open(node, ticket)


async def _open_through_leader(client: Client, request: PodStreamRequest) -> FrameStream:
    """Open a stream by calling the leader's Pods service over gRPC."""
    await client.find_leader()
    stub = sessions_pb2_grpc.PodsStub(client.channel)
    if isinstance(request, wire.LogsRequest):
        return _LeaderStream(stub.Logs(request, metadata=client.metadata()), None)
    method, message = _METHODS[type(request)]
    stream = _LeaderStream(getattr(stub, method)(metadata=client.metadata()), message)
    await stream.send(message(request=request))
    return stream


_METHODS: dict[type[Any], tuple[str, type[Any]]] = {
    wire.ExecRequest: ("Exec", wire.ExecMessage),
    wire.AttachRequest: ("Attach", wire.AttachMessage),
    wire.PortForwardRequest: ("PortForward", wire.PortForwardMessage),
}


class _LeaderStream:
    """A stream that goes through the leader.

    `message` is the type of the gRPC messages to send, or None if the stream is read-only.
    """

    def __init__(self, call: Any, message: type[Any] | None) -> None:
        self._call = call
        self._message_type = message

    async def read(self) -> wire.Frame | None:
        try:
            frame = await self._call.read()
        except RpcError as error:
            raise errors.from_rpc_error(error) from None
        return frame if isinstance(frame, wire.Frame) else None

    async def write(self, frame: wire.Frame) -> None:
        if self._message_type is not None:
            await self.send(self._message_type(frame=frame))

    async def send(self, message: Any) -> None:
        try:
            await self._call.write(message)
        except RpcError as error:
            raise errors.from_rpc_error(error) from None

    def finish(self) -> None:
        self._call.cancel()

    def cut(self) -> None:
        self._call.cancel()
