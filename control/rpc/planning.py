"""The Planning service, through which the leader explains and simulates the cluster's behavior.

`Why` diagnoses an object, `WhyConnection` a connection and `WhyUrl` a request to the gateway.
`Plan` simulates writes, `Drain` simulates draining nodes, and `Moves` suggests pods to move.

Replies never exceed the caller's permissions. `Why` requires permission to get the object and omits
anything else that the caller may not read. `Plan` simulates its writes as the caller. Pods in other
namespaces are named only to callers who may list them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.grpc_status import status_bytes
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access import authorize, decide
from holdfast.control.access.attributes import AuthorizerCache
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.planning.diagnosis.context import Permits
from holdfast.control.planning.planner import Planner
from holdfast.control.rpc.interceptors import Authenticate, flow_controlled, leader_only, unary
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.flowcontrol.costs import SEATS_MAX
from holdfast.control.verbs.verbs import RequireLeader, always_leader
from holdfast.system.process import imports

NAME = "holdfast.api.rpc.v1.Planning"
WRITES_MAX = 1000
"""The most writes in one Plan request."""
DRAINED_MAX = 5000
"""The most nodes, and also the most pods, that one Drain request may name."""


def permits_of(identity: Identity, view: AuthorizerCache) -> Permits:
    """Return a function that says whether the caller may use a verb on an object."""

    def permits(verb: str, resource: str, namespace: str, name: str) -> bool:
        return decide(identity, verb, resource, namespace=namespace, name=name, view=view).allowed

    return permits


class PlanningService:
    """Implements holdfast.api.rpc.v1.Planning, on the leader only."""

    def __init__(
        self,
        planner: Planner,
        view: AuthorizerCache,
        authenticate: Authenticate,
        require: RequireLeader = always_leader,
        flow_control: FlowController | None = None,
    ) -> None:
        """`view` is the cache, which holds the RBAC objects.

        `require` checks that this control node is the leader. `flow_control` is shared by all
        services. If it is None, the service creates its own.
        """
        self._flow_control = flow_control or FlowController()
        self._planner = planner
        self._view = view
        self._authenticate = authenticate
        self._require = require

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        authenticate, require = self._authenticate, self._require
        handlers = {
            name: unary(
                f"Planning/{name}",
                authenticate,
                request,
                leader_only(
                    require, flow_controlled(self._flow_control, method, lambda _: SEATS_MAX)
                ),
            )
            for name, request, method in (
                ("Why", wire.WhyRequest, self.why),
                ("WhyConnection", wire.ConnectionRequest, self.why_connection),
                ("WhyUrl", wire.UrlRequest, self.why_url),
                ("Moves", wire.MovesRequest, self.moves),
                ("Plan", wire.PlanRequest, self.plan),
                ("Drain", wire.DrainRequest, self.drain),
            )
        }
        return ServiceHandler(NAME, handlers)

    async def why(self, request: wire.WhyRequest, identity: Identity) -> wire.WhyReply:
        """Explain why an object does not work, and what would help."""
        view: Any = self._view  # the cache, which also lists the CRDs
        kind = by_resource(view, request.resource)
        namespace = request.namespace if kind.namespaced else ""
        if not request.name or (kind.namespaced and not namespace):
            text = "specify the object's namespace and name"
            raise ApiError(Reason.BAD_REQUEST, text, kind.resource)
        authorize(identity, "get", kind.resource, namespace=namespace, name=request.name, view=view)
        readable, permits = self._readable(identity), permits_of(identity, self._view)
        return await self._planner.why(kind.resource, namespace, request.name, readable, permits)

    async def why_connection(
        self, request: wire.ConnectionRequest, identity: Identity
    ) -> wire.ConnectionReply:
        """Explain whether a connection is allowed. Each object is authorized as it is read."""
        return await self._planner.explain(request, permits_of(identity, self._view))

    async def why_url(self, request: wire.UrlRequest, identity: Identity) -> wire.ConnectionReply:
        """Explain how the gateway would answer a request, as far as the caller may read."""
        return await self._planner.explain(request, permits_of(identity, self._view))

    async def plan(self, request: wire.PlanRequest, identity: Identity) -> wire.PlanReply:
        """Simulate the effects of some writes. Each is authorized and validated like a real one."""
        if len(request.writes) > WRITES_MAX:
            text = f"a plan can have at most {WRITES_MAX} objects, not {len(request.writes)}"
            raise ApiError(Reason.BAD_REQUEST, text)
        await imports.preload("holdfast.control.planning.simulation.dry_run")
        rejections = [self._rejection(write, identity) for write in request.writes]
        if all(rejections) and not decide(identity, "list", "nodes", view=self._view).allowed:
            # Copying the cluster is expensive, so do not do it for a caller who may do nothing.
            return wire.PlanReply(outcomes=[wire.WriteOutcome(refusal=e) for e in rejections])
        readable, permits = self._readable(identity), permits_of(identity, self._view)
        return await self._planner.plan(request, identity, readable, permits)

    def _rejection(self, write: wire.PlannedWrite, identity: Identity) -> bytes:
        """Return the Forbidden status for a write, or b"" if the caller may make it."""
        from holdfast.control.planning.simulation.dry_run import is_unchanged, target_of

        resource, namespace, name = target_of(write)
        verb = "get" if is_unchanged(write) else write.WhichOneof("write") or "create"
        name = "" if verb == "create" else name
        try:
            authorize(identity, verb, resource, namespace=namespace, name=name, view=self._view)
        except ApiError as error:
            return status_bytes(error)
        return b""

    async def drain(self, request: wire.DrainRequest, identity: Identity) -> wire.DrainReply:
        """List the pods that would fit on no other node after a drain."""
        if max(len(request.nodes), len(request.pods)) > DRAINED_MAX:
            text = f"nodes and pods may each hold at most {DRAINED_MAX} names"
            raise ApiError(Reason.BAD_REQUEST, text)
        authorize(identity, "list", "pods", view=self._view)
        for name in request.nodes:
            authorize(identity, "get", "nodes", name=name, view=self._view)
        pods = [(pod.partition("/")[0], pod.partition("/")[2]) for pod in request.pods]
        return await self._planner.drain(request.nodes, pods)

    async def moves(self, request: wire.MovesRequest, identity: Identity) -> wire.MovesReply:
        """Suggest up to `request.most` pods to move to other nodes."""
        authorize(identity, "list", "nodes", view=self._view)
        return await self._planner.moves(request.most, self._readable(identity))

    def _readable(self, identity: Identity) -> Callable[[str], bool]:
        """Return a function that says whether the caller may list pods in a namespace."""
        return lambda namespace: (
            decide(identity, "list", "pods", namespace=namespace, view=self._view).allowed
        )
