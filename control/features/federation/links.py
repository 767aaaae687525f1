"""The leader's connection to one other member: its client, and the heartbeats sent over it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from holdfast.api.client import Client, Endpoint
from holdfast.api.client.channels import Channels
from holdfast.api.errors import ApiError
from holdfast.api.federation.v1.federation_pb2 import FederationMember
from holdfast.api.rpc.v1 import federation_pb2 as wire
from holdfast.control.features.federation.members import CONNECT_S, PeerLiveness, PeerState

SERVICE = "/holdfast.api.rpc.v1.Federation/"
PROBLEM_CHARACTERS_MAX = 300
REPORT_BYTES_MAX = 1 << 20


def endpoint_of(member: FederationMember, more_addresses: Sequence[str] = ()) -> Endpoint:
    """Return the addresses of a member, and what identifies it there."""
    spec = member.spec
    addresses = tuple(dict.fromkeys((*spec.endpoints, *more_addresses)))
    return Endpoint(addresses, spec.caCertificate.encode(), cluster_id=spec.clusterID)


def printable(text: str) -> str:
    """Return another cluster's message in a form that is safe to store and show."""
    return "".join(char if char.isprintable() else " " for char in text[:PROBLEM_CHARACTERS_MAX])


class PeerClient(Client):
    """A client that uses only the addresses that it is given, and can be given others."""

    async def move_to(self, endpoint: Endpoint) -> None:
        """Use another endpoint. Calls in progress fail, and a Reflector resumes by itself."""
        previous, self._channels = self._channels, Channels(endpoint)
        await previous.close()

    def try_next_address(self) -> None:
        """Send the following calls to the next control node."""
        self._channels.switch_from(self.address)

    async def _learn(self) -> None:
        """Learn nothing, because the addresses inside a cluster may be unreachable from here."""


class PeerLink:
    """Sends heartbeats to one member, and keeps what it answered."""

    def __init__(
        self, member: FederationMember, authorization: Callable[[], str], wake: Callable[[], None]
    ) -> None:
        """`wake` is called when the member's state or report has changed."""
        self.member = member
        """The stored object. The owner of the link keeps it current."""
        self.liveness = PeerLiveness()
        self.report: wire.FederationReport | None = None
        """The member's latest report, not validated, or None if it has sent none or is silent."""
        self.announced: tuple[str, ...] = ()
        """The endpoints that the member named when it last called this cluster."""
        self._endpoint = endpoint_of(member)
        self.client = PeerClient(Channels(self._endpoint), authorization)
        self._wake = wake
        self._digest = b""
        self._fallback: tuple[str, ...] = ()  # announced endpoints that are in use

    def tick(self, elapsed_s: float) -> None:
        """Let time pass, and forget the report of a member that has become silent."""
        before = self.liveness.state
        self.liveness.tick(elapsed_s, self.member.spec.gracePeriodSeconds)
        if self.liveness.state is not before:
            self.report, self._digest = None, b""
            self._wake()

    def forget(self) -> None:
        """Forget all answers, because another cluster has taken the member's name."""
        self.liveness, self.report, self._digest = PeerLiveness(), None, b""
        self.announced = self._fallback = ()

    async def run(self, own_endpoints: Callable[[], Sequence[str]]) -> None:
        """Send heartbeats until cancelled, and then close the client."""
        try:
            while True:
                await self._follow_addresses()
                try:
                    await self._send_heartbeat(own_endpoints())
                except ApiError as error:
                    self.liveness.on_failure(printable(error.message))
                grace_period_s = self.member.spec.gracePeriodSeconds
                await asyncio.sleep(self.liveness.heartbeat_interval_s(grace_period_s))
        finally:
            await self.client.close()

    async def _follow_addresses(self) -> None:
        """Use the stored endpoints, and also the announced ones if the stored ones have failed."""
        if self.liveness.state is PeerState.SILENT:
            self._fallback = self.announced
        elif set(self._fallback) <= set(self.member.spec.endpoints):
            self._fallback = ()
        if (endpoint := endpoint_of(self.member, self._fallback)) != self._endpoint:
            self._endpoint = endpoint
            await self.client.move_to(endpoint)

    async def _send_heartbeat(self, own_endpoints: Sequence[str]) -> None:
        request = wire.FederationHeartbeatRequest(digest=self._digest, endpoints=own_endpoints)
        reply: wire.FederationHeartbeatReply = await self.client.unary(
            SERVICE + "Heartbeat",
            request,
            wire.FederationHeartbeatReply.FromString,
            timeout_s=self.member.spec.gracePeriodSeconds + CONNECT_S,
        )
        if not reply.leads:
            # Only the leader can use the endpoints in the request.
            self.client.try_next_address()
        before = self.liveness.state
        self.liveness.on_answer(has_leader=reply.has_leader, is_listed=reply.listed)
        has_report = reply.HasField("report") and reply.ByteSize() <= REPORT_BYTES_MAX
        if has_report:
            self.report, self._digest = reply.report, reply.digest
        if has_report or self.liveness.state is not before:
            self._wake()
