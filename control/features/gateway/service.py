"""The Gateways service, over which gateways receive the routing table from the leader.

`control.features.gateway` does the work.
"""

from __future__ import annotations

from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import gateways_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.features.gateway.distributor import RoutingDistributor
from holdfast.control.rpc.interceptors import Authenticate, bidirectional_handler
from holdfast.control.verbs.verbs import RequireLeader, always_leader

NAME = "holdfast.api.rpc.v1.Gateways"


class GatewaysService:
    """Implements holdfast.api.rpc.v1.Gateways."""

    def __init__(
        self,
        routing: RoutingDistributor,
        authenticate: Authenticate,
        require: RequireLeader = always_leader,
    ) -> None:
        """`require` raises ApiError unless this control node leads."""
        self._routing = routing
        self._authenticate = authenticate
        self._require = require

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        serve = bidirectional_handler(
            "Gateways/Serve", self._authenticate, wire.GatewayReport, self._serve
        )
        return ServiceHandler(NAME, {"Serve": serve})

    async def _serve(self, identity: Identity, context: ServerCall) -> None:
        await self._require()
        await self._routing.serve(identity, context)
