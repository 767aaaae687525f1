"""A client's connections to the control nodes, and the choice of the current one.

All calls that share a `Channels` switch together: to a reachable node when the current one fails,
and to the leader when a follower names it. Addresses learned from the cluster are preferred to
configured ones. A configured address is never forgotten, because it may be a DNS name that outlives
machines. Every new connection is checked against the cluster ID (see `cluster_ids`).

A client keeps to the kind of address, public or private, that it was configured with, and uses the
other kind only if that fails. A machine behind NAT also reaches private addresses, through
WireGuard, but its connection to the control plane should not depend on that.

A control node has two gRPC ports: the mutual-TLS listener for client certificates, and the token
listener for bearer tokens.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from holdfast.api.client import cluster_ids
from holdfast.api.client.endpoint import Endpoint, in_preferred_order, is_external, token_listener
from holdfast.api.errors import ApiError, Reason
from holdfast.api.transport import failures, race, tls_contexts
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.link import PING_AFTER_S
from holdfast.system.process.concurrency import cancel_and_wait

UNREACHABLE_S = 0.5
"""How long a redirect to an address is ignored after that address has failed."""
ADDRESSES_MAX = 32
"""The most addresses to remember: enough for seven control nodes with a few listeners each."""


class Channels:
    """The current channel, which opens on first use, and the addresses to fail over to."""

    def __init__(self, endpoint: Endpoint) -> None:
        """Raise ApiError (BadRequest) if the endpoint has no address."""
        if not endpoint.addresses:
            raise ApiError(Reason.BAD_REQUEST, "no control node address is configured")
        self._endpoint = endpoint
        self._addresses = endpoint.addresses
        self._address = endpoint.addresses[0]
        # Maps each address that failed to the loop time until which it is avoided.
        self._unreachable: dict[str, float] = {}
        self._leader: Sequence[str] = ()  # the addresses in the last redirect
        self._opened: dict[str, GrpcChannel] = {}
        self._search: asyncio.Task[None] | None = None  # the latest one that `reach` has started
        self.responded = asyncio.Event()
        """Set at the first response from any control node. Progress indicators wait for it."""
        self.learned: Callable[[tuple[str, ...]], None] | None = None
        """An optional callback that persists the addresses learned from the cluster.

        It is called with the mutual-TLS listeners whenever they or `cluster_id` change.
        """
        self.cluster_id = endpoint.cluster_id
        """The ID of the newest cluster that this client has connected to or was configured with."""
        self._reported = endpoint.addresses  # the addresses last passed to the `learned` callback
        self.learned_at = float("-inf")
        """The loop time at which `Caller` last requested the addresses, even if that failed.

        It limits how often they are requested.
        """

    @property
    def address(self) -> str:
        """The current address."""
        return self._address

    @property
    def addresses(self) -> tuple[str, ...]:
        """All known addresses, with the preferred kind first."""
        return self._preferred(self._addresses)

    @property
    def count(self) -> int:
        """The number of known addresses."""
        return len(self._addresses)

    @property
    def is_on_fallback(self) -> bool:
        """Whether the current address is not of the kind that this client prefers."""
        return is_external(self._address) != is_external(self.addresses[0])

    def _preferred(self, addresses: Iterable[str]) -> tuple[str, ...]:
        return in_preferred_order(addresses, is_outside=is_external(self._endpoint.addresses[0]))

    def channel(self) -> GrpcChannel:
        """Return the channel to the current address."""
        return self._channel_to(self._address)

    def _channel_to(self, address: str) -> GrpcChannel:
        channel = self._opened.get(address)
        if channel is None:
            verify = partial(self._verify_cluster, address)
            channel = self._opened[address] = _open(address, self._endpoint, verify)
        return channel

    def trust(self, ca_pem: bytes) -> None:
        """Verify new connections with these CA certificates. Open connections stay."""
        if ca_pem != self._endpoint.ca_pem:
            self._endpoint = replace(self._endpoint, ca_pem=ca_pem)
            for channel in self._opened.values():
                channel.tls = _tls_context(self._endpoint)

    def _verify_cluster(self, address: str, certificate: dict[str, Any]) -> None:
        """Check the cluster ID in a control node's certificate.

        A restore gives a cluster a newer ID. An older ID is rejected, and a newer one is adopted if
        the endpoint allows it.
        """
        server_id = cluster_ids.from_alternative_names(certificate.get("subjectAltName", ()))
        expected_id = self.cluster_id
        if server_id in ("", expected_id):
            return
        if cluster_ids.is_replaced_by(server_id, expected_id):
            raise ConnectionAbortedError(
                f"it belongs to cluster {server_id}, which was replaced by cluster {expected_id}: "
                "stop the control nodes of the old cluster"
            )
        if not self._endpoint.follows_restores:
            raise ConnectionAbortedError(
                f"it belongs to cluster {server_id}, not to cluster {expected_id}"
            )
        self.cluster_id = server_id
        if expected_id:
            for other, channel in self._opened.items():
                if other != address:
                    channel.disconnect(f"cluster {expected_id} was replaced by cluster {server_id}")
        if self._endpoint.on_token_listener:
            # The saved addresses may be token listeners, which must not be persisted. Clearing them
            # makes the next call of `learn` report the change.
            self._reported = ()
        elif self.learned is not None:
            self.learned(self._reported)

    async def reach(self) -> None:
        """Wait until the current address is connected.

        If it is slow to respond, the other addresses are tried in parallel, and the first to
        connect becomes current. Raises RpcError if none does. Concurrent calls share one search.
        """
        if not self._must_search():
            return
        search = self._search
        if search is None or search.done():
            search = self._search = asyncio.create_task(self._find_reachable())
            # Every caller may have been cancelled by the time that it fails.
            search.add_done_callback(lambda task: task.cancelled() or task.exception())
        await asyncio.wait([search])  # noqa: TID251 - it neither cancels nor raises
        if not search.cancelled():  # by `close`
            search.result()

    def _must_search(self) -> bool:
        return self.count > 1 and not self.channel().is_connected

    async def _find_reachable(self) -> None:
        while self._must_search():
            current = self._address
            index = self._addresses.index(current) if current in self._addresses else 0
            attempted: list[str] = []

            async def probe(address: str, attempted: list[str] = attempted) -> str:
                attempted.append(address)
                await self._channel_to(address).connect()
                return address

            # A follower that is connected already would win against the leader's other address.
            leader = self._leader if current in self._leader else ()
            rotated = (*self._addresses[index:], *self._addresses[:index])
            candidates = dict.fromkeys((*leader, *self._preferred(rotated)))
            reachable = await race.first_successful(
                [partial(probe, address) for address in candidates]
            )
            until = asyncio.get_running_loop().time() + UNREACHABLE_S
            self._unreachable.update(
                {address: until for address in attempted if address != reachable}
            )
            if self._address == current:  # no other call has switched in the meantime
                self._address, self._leader = reachable, ()

    def mark_unreachable(self, address: str) -> None:
        """Mark `address` as unreachable and switch to the next one, if it is still current."""
        self._unreachable[address] = asyncio.get_running_loop().time() + UNREACHABLE_S
        self.switch_from(address)

    def switch_from(self, address: str) -> None:
        """Switch from `address` to the next one, if it is still current."""
        if address == self._address:
            addresses = self._addresses
            index = addresses.index(address) + 1 if address in addresses else 0
            others = [other for other in addresses[index:] + addresses[:index] if other != address]
            self._address, self._leader = self._preferred(others or addresses)[0], ()

    def answered(self, address: str) -> None:
        """Record that `address` responded."""
        self.responded.set()
        self._unreachable.pop(address, None)

    def avoids(self, listeners: Sequence[str]) -> bool:
        """Return whether each of a control node's mutual-TLS listeners has just failed."""
        now, addresses = (
            asyncio.get_running_loop().time(),
            self._listeners_for_credentials(listeners),
        )
        return bool(addresses) and all(self._unreachable.get(each, now) > now for each in addresses)

    def switch_to_leader(self, listeners: Sequence[str]) -> bool:
        """Switch to the leader, given its mutual-TLS listeners, and return whether that happened.

        Returns False if the leader is already current, or if it was unreachable a moment ago, which
        means that the follower that named it has not noticed the failure yet.
        """
        leader = self._preferred(self._listeners_for_credentials(listeners))
        if self._address in leader:
            return False
        now = asyncio.get_running_loop().time()
        reachable = [address for address in leader if self._unreachable.get(address, now) <= now]
        if not reachable:
            return False
        self._address, self._leader = reachable[0], reachable[:ADDRESSES_MAX]
        new = [address for address in reachable if address not in self._addresses]
        self._addresses = (*new, *self._addresses)[:ADDRESSES_MAX]
        return True

    def learn(self, listeners: Sequence[str]) -> None:
        """Replace the learned addresses with the mutual-TLS listeners of all control nodes."""
        if not listeners:
            return
        addresses = dict.fromkeys(
            (*self._listeners_for_credentials(listeners), *self._endpoint.addresses)
        )
        self._addresses = tuple(addresses)[:ADDRESSES_MAX]
        reported = list(listeners)
        if not self._endpoint.on_token_listener and self._address not in reported:
            # The current address works, and may be a DNS name that the cluster does not know.
            reported.append(self._address)
        if set(reported) != set(self._reported):
            self._reported = self._preferred(reported)
            if self.learned is not None:
                self.learned(self._reported)

    def _listeners_for_credentials(self, listeners: Sequence[str]) -> list[str]:
        """Map mutual-TLS listeners to the listeners that accept this client's credentials."""
        if self._endpoint.on_token_listener:
            return [token_listener(address) for address in listeners]
        return list(listeners)

    async def close(self) -> None:
        """Close every channel and cancel the calls in flight."""
        if self._search is not None:
            await cancel_and_wait(self._search)
        await asyncio.gather(*(channel.close() for channel in self._opened.values()))
        self._opened.clear()


def _open(
    address: str, endpoint: Endpoint, verify_peer: Callable[[dict[str, Any]], None]
) -> GrpcChannel:
    if not endpoint.ca_pem:
        return GrpcChannel(address, ping_after_s=PING_AFTER_S)
    tls = _tls_context(endpoint)
    return GrpcChannel(
        address, tls, ping_after_s=PING_AFTER_S, verify_peer=verify_peer, route=endpoint.route
    )


def _tls_context(endpoint: Endpoint) -> ssl.SSLContext:
    try:
        return tls_contexts.client_context(
            endpoint.ca_pem, endpoint.certificate_pem, endpoint.key_pem
        )
    except ValueError as error:
        raise ApiError(Reason.BAD_REQUEST, f"the credentials cannot be used: {error}") from None


def explain(address: str, error: ApiError) -> ApiError:
    """Return a connection failure as an error for the user, keeping the transport's reason."""
    reason = error.message.removeprefix(failures.connect_error_message(address, ""))
    message = f"cannot reach the control node at {address}: {reason}"
    return ApiError(Reason.UNAVAILABLE, message)
