"""The base class of `Client`: connections, credentials, retries and leader discovery.

It can call any unary method of any service. A call goes to the current control node, and is retried
on another one as `RetryPolicy` decides.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from types import TracebackType
from typing import Any, Self

from google.protobuf.message import Message

from holdfast.api import grpc_status
from holdfast.api.client import decoding
from holdfast.api.client.channels import UNREACHABLE_S, Channels, explain
from holdfast.api.client.endpoint import Endpoint
from holdfast.api.client.retry import RetryPolicy
from holdfast.api.errors import ApiError, Reason, leader_addresses
from holdfast.api.rpc.v1 import cluster_pb2
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError
from holdfast.system.process import concurrency

CALL_TIMEOUT_S = 30.0
LEARN_EVERY_S = 60.0
"""The minimum interval between refreshes of the control nodes' addresses."""
LEARN_S = 1.0
"""The timeout of the call that refreshes the addresses."""
_STATUS = "/holdfast.api.rpc.v1.Cluster/Status"

Metadata = tuple[tuple[str, str], ...]


class Caller:
    """Access to a cluster as one identity.

    It connects on first use. Close it with `close`, or use it as an async context manager.
    """

    def __init__(
        self,
        channels: Channels,
        authorization: Callable[[], str] | None,
        manager: str = "",
        others: Metadata = (),
    ) -> None:
        """Use `connect` instead. `others` is additional metadata for every call."""
        self._extra_metadata = others
        self._channels = channels
        self._authorization = authorization
        self._manager = manager
        self.warned: Callable[[str], None] | None = None
        """An optional callback that gets each warning that the server returns for a write."""
        self.before_resuming: Callable[[], Awaitable[None]] | None = None
        """An optional wait before a watch resumes, so that many clients do not do so together."""

    @classmethod
    def connect(cls, endpoint: Endpoint, manager: str = "", others: Metadata = ()) -> Self:
        """Return a client for the control nodes of `endpoint`. The first call opens the connection.

        `manager` is the field manager for its writes; "" means the caller's user name. `others` is
        additional metadata for every call, such as `impersonate-user`.
        """
        token = endpoint.token
        bearer = (lambda: f"Bearer {token}") if token else None
        if not any(key.startswith("impersonate-") for key, _ in others):
            others = (*endpoint.impersonation, *others)
        return cls(Channels(endpoint), bearer, manager, others)

    def acting_as(self, authorization: Callable[[], str], others: Metadata = ()) -> Self:
        """Return a client with another identity that shares this client's connections.

        `authorization` returns the value of the `authorization` metadata for each call. Close only
        the original client.
        """
        return type(self)(self._channels, authorization, self._manager, others)

    def managed_by(self, manager: str) -> Self:
        """Return a client with the same identity and another field manager (say "kubectl-edit")."""
        client = type(self)(self._channels, self._authorization, manager, self._extra_metadata)
        client.warned = self.warned
        return client

    @property
    def manager(self) -> str:
        """The field manager of this client's writes, or "" for the caller's user name."""
        return self._manager

    @property
    def channel(self) -> GrpcChannel:
        """The current channel, for stubs of other services."""
        return self._channels.channel()

    @property
    def address(self) -> str:
        """The address of the current control node, as "host:port"."""
        return self._channels.address

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses of all known control nodes."""
        return self._channels.addresses

    async def local_address(self) -> str:
        """Connect, and return this end's IP address. Raises RpcError.

        The result is "" on a fallback connection, which says nothing about the usual path.
        """
        channel, is_fallback = self._channels.channel(), self._channels.is_on_fallback
        await channel.connect()
        return "" if is_fallback else channel.socket_host("sockname")

    @property
    def cluster_id(self) -> str:
        """The ID of the cluster that this client belongs to, or "" until it is known."""
        return self._channels.cluster_id

    async def heard(self) -> None:
        """Wait until any control node has responded to a call."""
        await self._channels.responded.wait()

    def metadata(self) -> Metadata | None:
        """Return the metadata for a call, including any token, or None if there is none to send."""
        if self._authorization is None:
            return self._extra_metadata or None
        return (("authorization", self._authorization()), *self._extra_metadata)

    async def close(self) -> None:
        """Cancel all calls and close all connections."""
        await self._channels.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.close()

    async def status(self, timeout_s: float = CALL_TIMEOUT_S) -> cluster_pb2.ClusterStatusReply:
        """Return the status of the cluster and its control nodes. Raises ApiError."""
        read = cluster_pb2.ClusterStatusReply.FromString
        request = cluster_pb2.ClusterStatusRequest()
        reply = await self.unary(_STATUS, request, read, timeout_s=timeout_s)
        assert isinstance(reply, cluster_pb2.ClusterStatusReply)
        return reply

    async def unary(
        self,
        path: str,
        request: Message,
        read: Callable[[bytes], Any],
        *,
        timeout_s: float = CALL_TIMEOUT_S,
    ) -> Any:
        """Call a unary method of any service, following redirects to the leader and retrying.

        `path` is "/package.Service/Method", and `read` parses the reply. `timeout_s` covers all
        attempts. Raises ApiError.
        """

        def start(channel: GrpcChannel, left_s: float) -> Awaitable[Any]:
            method = channel.unary_unary(path, decoding.serialize, read)
            return method(request, left_s, self.metadata())

        return await self._retrying(start, timeout_s)

    async def stream_unary(
        self,
        path: str,
        parts: Sequence[Message],
        read: Callable[[bytes], Any],
        *,
        timeout_s: float = CALL_TIMEOUT_S,
    ) -> Any:
        """Like `unary`, but for a method whose request is a stream of parts."""

        async def requests() -> AsyncIterator[Message]:
            for part in parts:
                yield part

        async def start(channel: GrpcChannel, left_s: float) -> Any:
            method = channel.stream_unary(path, decoding.serialize, read)
            call = method(requests(), left_s, self.metadata())
            try:
                return await call
            finally:
                call.cancel()

        return await self._retrying(start, timeout_s)

    async def _retrying(
        self, start: Callable[[GrpcChannel, float], Awaitable[Any]], timeout_s: float
    ) -> Any:
        """Return the reply of the first attempt that succeeds. `start` gets the time left."""
        clock = asyncio.get_running_loop().time
        policy = self._retry_policy(timeout_s)
        while True:
            await self.reach(policy.until)
            address = self._channels.address
            left_s = max(0.001, policy.until - clock())
            channel = self._channels.channel()
            was_connected = channel.is_connected
            try:
                with self.doubted():
                    reply = await start(channel, left_s)
            except RpcError as error:
                if was_connected and not grpc_status.has_status(error):
                    policy.record_loss(address)
                await self._wait_for_retry(policy, error, address)
            else:
                self._channels.answered(address)
                return reply

    async def reach(self, until: float | None = None) -> None:
        """Switch to a reachable control node if the current one is not connected and others exist.

        `until` is a deadline on the event loop's clock. Raises ApiError.
        """
        address = self._channels.address
        try:
            async with concurrency.timeout_at(until):
                await self._channels.reach()
        except RpcError as error:
            raise explain(address, grpc_status.from_rpc_error(error)) from None
        except TimeoutError:
            raise _timeout_error(address) from None

    def doubted(self) -> contextlib.AbstractContextManager[None]:
        """Return a context in which an unresponsive control node is detected quickly.

        Wait for a reply inside this context, so that the call can fail over early. It has no effect
        if only one control node is known.
        """
        if self._channels.count > 1:
            return self._channels.channel().fast_failure_detection()
        return contextlib.nullcontext()

    def _retry_policy(self, timeout_s: float = CALL_TIMEOUT_S) -> RetryPolicy:
        """Return the retry policy for a call that starts now, or a stream that has just broken."""
        return RetryPolicy(asyncio.get_running_loop().time() + timeout_s)

    async def _wait_for_retry(self, policy: RetryPolicy, error: RpcError, address: str) -> None:
        """Sleep until the next attempt, or raise the error if there is to be none."""
        import random

        api_error = self.refusal(error, address)
        pause_s = policy.pause_s(
            api_error,
            address,
            self._channels.addresses,
            answered=grpc_status.has_status(error),
            switched=self._channels.address != address,
            now=asyncio.get_running_loop().time(),
            chance=random.random(),  # noqa: S311
        )
        if pause_s is None:
            raise api_error from None
        await asyncio.sleep(pause_s)

    def refusal(self, error: RpcError, address: str) -> ApiError:
        """Convert a failed call at `address` to an ApiError, and choose the node for the next call.

        The client switches to the leader if the error names one, and away from a control node that
        is unreachable or unavailable. Use this for calls made through `channel`.
        """
        api_error = grpc_status.from_rpc_error(error)
        answered = grpc_status.has_status(error)
        if api_error.reason is Reason.NOT_LEADER:
            leader = leader_addresses(api_error)
            if leader:
                self._channels.switch_to_leader(leader)
            else:
                self._channels.switch_from(address)
        elif api_error.reason is Reason.UNAVAILABLE:
            self._channels.mark_unreachable(address)
            return api_error if answered else explain(address, api_error)
        elif api_error.reason is Reason.TIMEOUT and not answered:
            self._channels.mark_unreachable(address)
            return _timeout_error(address)
        return api_error

    def learn(self, addresses: Sequence[str]) -> None:
        """Update the known control nodes. `addresses` are their mutual-TLS listeners."""
        self._channels.learn(addresses)

    def trust(self, ca_pem: bytes) -> None:
        """Verify control nodes with these CA certificates from now on."""
        self._channels.trust(ca_pem)

    def on_learned(self, learned: Callable[[tuple[str, ...]], None]) -> None:
        """Call `learned` with the mutual-TLS listeners whenever they or `cluster_id` change.

        The callback can persist both for the next start.
        """
        self._channels.learned = learned

    def answered(self, address: str) -> None:
        """Record that `address` responded to a call made through `channel`."""
        self._channels.answered(address)

    async def find_leader(self) -> None:
        """Switch to the leader, before a call through `channel` that only the leader serves.

        Raises ApiError.
        """
        leader = await self._leader_endpoints()
        if self._channels.avoids(leader):
            # It is dead, or only so busy that a follower connected first. Ask once more.
            await asyncio.sleep(UNREACHABLE_S)
            leader = await self._leader_endpoints()
        self._channels.switch_to_leader(leader)

    async def _leader_endpoints(self) -> Sequence[str]:
        members = (await self.status()).members
        return next((member.endpoints for member in members if member.leader), ())

    async def _learn(self) -> None:
        """Refresh the control nodes' addresses for failover, at most once a minute."""
        now = asyncio.get_running_loop().time()
        if now < self._channels.learned_at + LEARN_EVERY_S:
            return
        self._channels.learned_at = now
        with contextlib.suppress(ApiError):  # the next refresh tries again
            reply = await self.status(LEARN_S)
            self.learn([address for member in reply.members for address in member.endpoints])


def _timeout_error(address: str) -> ApiError:
    return ApiError(Reason.TIMEOUT, f"the control node at {address} did not answer in time")
