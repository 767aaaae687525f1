"""The Policies service, over which netproxy receives NetworkPolicy rules from the leader.

`control.features.networkpolicy` does the work.
"""

from __future__ import annotations

from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import policies_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.features.networkpolicy.distributor import PolicyDistributor
from holdfast.control.rpc.interceptors import Authenticate, bidirectional_handler
from holdfast.control.verbs.verbs import RequireLeader, always_leader

NAME = "holdfast.api.rpc.v1.Policies"


class PoliciesService:
    """Implements holdfast.api.rpc.v1.Policies."""

    def __init__(
        self,
        policies: PolicyDistributor,
        authenticate: Authenticate,
        require: RequireLeader = always_leader,
    ) -> None:
        """`require` raises ApiError unless this control node leads."""
        self._policies = policies
        self._authenticate = authenticate
        self._require = require

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        enforce = bidirectional_handler(
            "Policies/Enforce", self._authenticate, wire.PolicyReport, self._enforce
        )
        return ServiceHandler(NAME, {"Enforce": enforce})

    async def _enforce(self, identity: Identity, context: ServerCall) -> None:
        await self._require()
        await self._policies.serve(identity, context)
