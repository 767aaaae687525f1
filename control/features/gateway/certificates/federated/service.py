"""The Challenges service, with which another member has this cluster answer an ACME issuer."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity, federation_member_name
from holdfast.api.rpc.v1.challenges_pb2 import PresentChallengesReply, PresentChallengesRequest
from holdfast.api.rpc.v1.gateways_pb2 import AcmeChallenge
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.values import names
from holdfast.control.features.gateway.certificates import http01
from holdfast.control.features.gateway.certificates.orders import HOSTS_MAX, OrderFailedError
from holdfast.control.rpc.interceptors import Authenticate, flow_controlled, leader_only, unary
from holdfast.system.process import imports

if TYPE_CHECKING:
    from collections.abc import Callable

    from holdfast.control.cache import Cache
    from holdfast.control.features.federation.peers import Peers
    from holdfast.control.features.gateway.distributor import RoutingDistributor, RoutingTerm
    from holdfast.control.verbs.flowcontrol.controller import FlowController
    from holdfast.control.verbs.verbs import RequireLeader

NAME = "holdfast.api.rpc.v1.Challenges"
LEASE_S = 15.0
"""How long a challenge is served after the last request for it."""
APPLY_TIMEOUT_S = 5.0
_KEY_AUTHORIZATION = re.compile(r"([\w-]{1,256})\.[\w-]{43}", re.ASCII)


class ChallengesService:
    """Implements holdfast.api.rpc.v1.Challenges."""

    def __init__(
        self, cache: Cache, routing: RoutingDistributor, peers: Callable[[], Peers | None]
    ) -> None:
        """`peers` returns None unless this control node leads a member of a federation."""
        self._cache = cache
        self._routing = routing
        self._peers = peers
        self._leases: dict[tuple[str, str], asyncio.TimerHandle] = {}  # by namespace and member

    def handler(
        self, authenticate: Authenticate, require: RequireLeader, flow_control: FlowController
    ) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        method = leader_only(require, flow_controlled(flow_control, self.present))
        present = unary("Challenges/Present", authenticate, PresentChallengesRequest, method)
        return ServiceHandler(NAME, {"Present": present})

    async def present(
        self, request: PresentChallengesRequest, identity: Identity
    ) -> PresentChallengesReply:
        """Serve the challenges for the hosts that are shared with the caller. Raises ApiError."""
        if not (member := federation_member_name(identity)) or identity.impersonator:
            raise ApiError(Reason.FORBIDDEN, "only a member of the federation can send challenges")
        _validate(request)
        await imports.preload(f"{__package__}.sharing")
        from holdfast.control.features.gateway.certificates.federated import sharing

        if (term := self._routing.term) is None or (peers := self._peers()) is None:
            return PresentChallengesReply(problem="its leader has only just started")
        frontends = sharing.answering_frontends(self._cache, peers.view.name, member, request)
        problem, accepted = "", {}
        for item in request.challenges:
            if (host := item.hostname) in frontends:
                accepted[host] = AcmeChallenge(
                    hostname=host,
                    token=item.token,
                    key_authorization=item.key_authorization,
                    frontends=sorted(frontends[host]),
                )
            else:
                problem = (
                    f"its namespace does not own {host}, or shares it with {member} neither "
                    f"through a Placement nor with {sharing.SHARE_ANNOTATION}"
                )
        if accepted:
            self._extend_lease(term, request.namespace, member)
            http01.put(term, request.namespace, accepted.values(), member)
            try:
                await http01.wait_served(term, accepted.values(), APPLY_TIMEOUT_S)
            except OrderFailedError as error:
                problem = str(error)
        return PresentChallengesReply(problem=problem)

    def _extend_lease(self, term: RoutingTerm, namespace: str, member: str) -> None:
        def expire() -> None:
            del self._leases[namespace, member]
            http01.put(term, namespace, (), member)

        if previous := self._leases.get((namespace, member)):
            previous.cancel()
        self._leases[namespace, member] = asyncio.get_running_loop().call_later(LEASE_S, expire)


def _validate(request: PresentChallengesRequest) -> None:
    if names.subdomain(request.namespace):
        raise ApiError(Reason.BAD_REQUEST, "namespace must be the name of a namespace")
    if max(len(request.challenges), len(request.placed_objects)) > HOSTS_MAX:
        message = f"challenges and placed_objects can have at most {HOSTS_MAX} entries"
        raise ApiError(Reason.BAD_REQUEST, message)
    for item in request.challenges:
        match = _KEY_AUTHORIZATION.fullmatch(item.key_authorization)
        if names.subdomain(item.hostname) or match is None or match[1] != item.token:
            message = "each of challenges needs a hostname, a token and its key_authorization"
            raise ApiError(Reason.BAD_REQUEST, message)
