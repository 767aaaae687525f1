"""The Policies service, over which netproxy receives NetworkPolicy rules from the leader.

`control.features.networkpolicy` does the work.
"""

from __future__ import annotations

import grpc

from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import policies_pb2 as wire
from holdfast.control.features.networkpolicy.distributor import PolicyDistributor
from holdfast.control.rpc.interceptors import Authenticate, Context, bidirectional_handler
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

    def handler(self) -> grpc.GenericRpcHandler:
        """Return the handler to register with the gRPC server."""
        enforce = bidirectional_handler(
            "Policies/Enforce", self._authenticate, wire.PolicyReport, self._enforce
        )
        return grpc.method_handlers_generic_handler(NAME, {"Enforce": enforce})

    async def _enforce(self, identity: Identity, context: Context) -> None:
        await self._require()
        await self._policies.serve(identity, context)
