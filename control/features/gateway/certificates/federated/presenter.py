"""Asks the other members of the federation to serve the challenges of an order.

A member that cannot do so does not stop the order, because the host may not lead to it. If the
order then fails, the error names that member.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.features.federation.federation import MEMBERS_MAX
from holdfast.api.rpc.v1.challenges_pb2 import PresentChallengesReply, PresentChallengesRequest
from holdfast.control.features.federation.links import printable
from holdfast.control.features.federation.members import PeerState
from holdfast.control.features.gateway.certificates.federated import service, sharing
from holdfast.control.features.gateway.certificates.orders import (
    HOSTS_MAX,
    CertificateOrder,
    OrderFailedError,
)
from holdfast.system.process.concurrency import in_background, wait_for_event

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from holdfast.api.rpc.v1.gateways_pb2 import AcmeChallenge
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.federation.peers import Peers

REPEAT_S = 2.0
CALL_TIMEOUT_S = 10.0
WAIT_S = 60.0
"""How long an order waits for a member, which may just be getting the Ingress and its gateway."""


class _MemberRequest:
    """The repeated request to one member."""

    def __init__(self, member: str, request: PresentChallengesRequest) -> None:
        self.member = member
        self.problem = "it has not answered"
        """Why the member does not serve the challenges, or ""."""
        self.settled = asyncio.Event()
        """Set once it serves them, or waiting for it is useless."""
        self._request = request

    async def repeat(self, peers: Peers) -> None:
        while True:
            self.problem, may_recover = await self._send(peers)
            if not self.problem or not may_recover:
                self.settled.set()
            await asyncio.sleep(REPEAT_S)

    async def _send(self, peers: Peers) -> tuple[str, bool]:
        if (member := peers.view.members.get(self.member)) is None:
            return "it is not a member of the federation", False
        if member.state is PeerState.SILENT:
            return "it is silent", False
        try:
            reply = await peers.client(self.member).unary(
                f"/{service.NAME}/Present",
                self._request,
                PresentChallengesReply.FromString,
                timeout_s=CALL_TIMEOUT_S,
            )
        except ApiError as error:
            return printable(error.message), True
        return printable(reply.problem), True


@contextlib.asynccontextmanager
async def present(
    view: ClusterView, peers: Peers, order: CertificateOrder, challenges: Sequence[AcmeChallenge]
) -> AsyncIterator[None]:
    """Have the members that share the order's hosts serve the challenges during the block."""
    requests = []
    for member, shared in list(sharing.shared_hosts(view, order).items())[:MEMBERS_MAX]:
        request = PresentChallengesRequest(
            namespace=order.namespace,
            challenges=[item for item in challenges if item.hostname in shared.hosts],
            placed_objects=sorted(shared.placed_objects)[:HOSTS_MAX],
        )
        if request.challenges and member != peers.view.name:
            requests.append(_MemberRequest(member, request))
    async with contextlib.AsyncExitStack() as stack:
        for item in requests:
            await stack.enter_async_context(in_background(item.repeat(peers)))
        await asyncio.gather(*(wait_for_event(item.settled, WAIT_S) for item in requests))
        try:
            yield
        except OrderFailedError as error:
            failed = next((item for item in requests if item.problem), None)
            if failed is None or not error.hosts:
                raise
            cause = f'The cluster "{failed.member:.63}" did not serve the challenge'
            message = f"{cause}: {failed.problem}. {error}"
            raise OrderFailedError(message, error.hosts, error.retry_at) from None
