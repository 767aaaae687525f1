"""The two ways in which test clients send a request: to a chosen control node, or to the leader.

`DirectCaller` uses `Members`, which has a connection to each control node and never retries. The
test client therefore sees every error, and may send the same request to another node.
`LeaderCaller` uses Holdfast's client, which follows the leader. Both raise `ApiError`.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Mapping
from typing import Any, Protocol

from google.protobuf.message import Message

from holdfast.api import grpc_status
from holdfast.api.client import Client
from holdfast.api.client.channels import Channels
from holdfast.api.client.endpoint import Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import cluster_pb2, resources_pb2
from holdfast.api.transport.status import RpcError

SERVICE = "/holdfast.api.rpc.v1.Resources/"
STATUS = "/holdfast.api.rpc.v1.Cluster/Status"
TRY_S = 1.0
"""The timeout of one attempt at one control node."""
FOLLOW_S = 8.0
"""The timeout of a call through Holdfast's client, including its retries."""

INDEFINITE_REASONS = (
    Reason.UNAVAILABLE, Reason.NOT_LEADER, Reason.UNKNOWN_OUTCOME, Reason.TIMEOUT, Reason.INTERNAL,
)  # fmt: skip
"""Errors after which the outcome of a write is unknown: this or an earlier attempt may have been
committed.
"""


class Caller(Protocol):
    """A way to send requests to the control nodes, which are called members and numbered from 1.

    `member` is the member that responded last.
    """

    @property
    def member(self) -> int: ...

    async def call(self, path: str, request: Message, read: Callable[[bytes], Any]) -> Any:
        """Make a unary call, and decode the reply with `read`. Raise `ApiError` on failure."""


class Members:
    """Direct connections to the control nodes, by number."""

    def __init__(self, endpoint: Endpoint, addresses: Mapping[int, str]) -> None:
        self.addresses = addresses
        self._channels = {
            member: Channels(
                Endpoint((address,), endpoint.ca_pem, endpoint.certificate_pem, endpoint.key_pem)
            )
            for member, address in addresses.items()
        }

    async def close(self) -> None:
        """Close every connection."""
        for channels in self._channels.values():
            await channels.close()

    async def call(
        self, member: int, path: str, request: Message, read: Callable[[bytes], Any],
        timeout_s: float = TRY_S,
    ) -> Any:  # fmt: skip
        """Make a unary call to one member, without retries."""
        method = self._channels[member].channel().unary_unary(path, _serialize, read)
        try:
            return await method(request, timeout_s)
        except RpcError as error:
            raise grpc_status.from_rpc_error(error) from None

    async def watch(
        self, member: int, request: resources_pb2.WatchRequest
    ) -> AsyncGenerator[resources_pb2.WatchReply, None]:
        """Yield the replies of a watch on one member."""
        read = resources_pb2.WatchReply.FromString
        stream = self._channels[member].channel().unary_stream(SERVICE + "Watch", _serialize, read)
        call = stream(request)
        try:
            async for reply in call:
                yield reply
        except RpcError as error:
            raise grpc_status.from_rpc_error(error) from None
        finally:
            call.cancel()

    async def status(self, member: int) -> cluster_pb2.ClusterStatusReply:
        """Return the cluster's status as one member sees it."""
        request = cluster_pb2.ClusterStatusRequest()
        reply = await self.call(member, STATUS, request, cluster_pb2.ClusterStatusReply.FromString)
        assert isinstance(reply, cluster_pb2.ClusterStatusReply)
        return reply


class DirectCaller:
    """Sends requests to one member."""

    def __init__(self, members: Members, member: int) -> None:
        self._members = members
        self._member = member

    @property
    def member(self) -> int:
        """Return the member's number."""
        return self._member

    async def call(self, path: str, request: Message, read: Callable[[bytes], Any]) -> Any:
        """Make a unary call to the member."""
        return await self._members.call(self._member, path, request, read)


class LeaderCaller:
    """Sends requests through Holdfast's client, which follows the leader."""

    def __init__(self, endpoint: Endpoint, addresses: Mapping[int, str]) -> None:
        self.client = Client.connect(
            Endpoint(
                tuple(addresses.values()), endpoint.ca_pem, endpoint.certificate_pem,
                endpoint.key_pem,
            )
        )  # fmt: skip
        self._numbers = {address: member for member, address in addresses.items()}

    @property
    def member(self) -> int:
        """Return the number of the member in use, or 0 if its address is unknown."""
        return self._numbers.get(self.client.address, 0)

    async def call(self, path: str, request: Message, read: Callable[[bytes], Any]) -> Any:
        """Make a unary call, with the client's usual retries."""
        return await self.client.unary(path, request, read, timeout_s=FOLLOW_S)


def is_definite(error: ApiError) -> bool:
    """Return whether the error proves that the write did not happen in any attempt."""
    return error.reason not in INDEFINITE_REASONS


def _serialize(message: Message) -> bytes:
    return message.SerializeToString()
