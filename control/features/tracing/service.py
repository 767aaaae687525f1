"""The Traces service, which serves `holdfast trace` from the leader's memory.

A caller needs `get` on the object. The spans of pods also need `list` on pods, the names of
ReplicaSets `list` on those, and a probe's output `list` on Events. The trace of a pod includes its
workload if the caller may get that.
"""

from __future__ import annotations

from collections.abc import Sequence

from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import traces_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access import authorize, decide
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.audit import recording
from holdfast.control.cache import Cache
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.features.tracing.records import (
    KINDS,
    PODS,
    REPLICA_SETS,
    PodRecord,
    TraceRecord,
)
from holdfast.control.features.tracing.spans import TraceScope, build_trace
from holdfast.control.features.tracing.tracer import ChangeTracer
from holdfast.control.features.tracing.tracker import CHANGES_PER_OBJECT_MAX
from holdfast.control.rpc.interceptors import Authenticate, flow_controlled, leader_only, unary
from holdfast.control.store.commands import Key
from holdfast.control.timeslice import Slices
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import RequireLeader

NAME = "holdfast.api.rpc.v1.Traces"


class TracesService:
    """Implements holdfast.api.rpc.v1.Traces, on the leader only."""

    def __init__(
        self,
        tracer: ChangeTracer | None,
        cache: Cache,
        authenticate: Authenticate,
        require: RequireLeader,
        flow_control: FlowController,
    ) -> None:
        """`tracer` is None if tracing is switched off."""
        self._tracer = tracer
        self._cache = cache
        self._authenticate = authenticate
        self._require = require
        self._flow_control = flow_control

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        method = flow_controlled(self._flow_control, self.list, attributes=_attributes)
        handler = unary(
            "Traces/List",
            self._authenticate,
            wire.TracesRequest,
            leader_only(self._require, method),
        )
        return ServiceHandler(NAME, {"List": handler})

    async def list(self, request: wire.TracesRequest, identity: Identity) -> wire.TracesReply:
        """Return the traces of an object's latest changes."""
        recording.record_read("get", request.resource, request.namespace, request.name)
        cache, tracer = self._cache, self._tracer
        key = Key(by_resource(cache, request.resource).resource, request.namespace, request.name)
        if key.resource not in KINDS:
            text = f"{key.resource} have no traces: name a {', '.join(KINDS.values())}"
            raise ApiError(Reason.BAD_REQUEST, " or".join(text.rsplit(",", 1)))
        if not key.namespace or not key.name:
            raise ApiError(Reason.BAD_REQUEST, "specify the object's namespace and name")
        authorize(identity, "get", key.resource, namespace=key.namespace, name=key.name, view=cache)
        changes = tracer.tracker.changes_of(key) if tracer else []
        if namespace := cache.get("namespaces", "", key.namespace):
            # An earlier namespace of this name may have had other owners.
            changes = [change for change in changes if change.revision > namespace.created]
        if not changes and cache.get(*key) is None:
            raise not_found(key.resource, key.name)
        if tracer is None:
            return wire.TracesReply(warnings=["the leader runs with --no-tracing"])
        reply, slices, silent_nodes = wire.TracesReply(), Slices(), set()
        for change in changes[: min(request.limit or 1, CHANGES_PER_OBJECT_MAX)]:
            scope = self._scope(change, key, identity)
            lagging = tracer.tracker.lagging_proxies
            reply.traces.append(build_trace(change, scope, lagging, tracer.clock()))
            silent_nodes |= {pod.node for pod in scope.pods if pod.ready_at and not pod.steps}
            await slices.pause()
        if silent_nodes:
            reply.warnings.append(
                f"no steps were reported by {', '.join(sorted(silent_nodes))}: "
                "a simulated node reports none"
            )
        return reply

    def _scope(self, change: TraceRecord, key: Key, identity: Identity) -> TraceScope:
        def may(verb: str, resource: str, name: str = "") -> bool:
            return decide(
                identity, verb, resource, namespace=key.namespace, name=name, view=self._cache
            ).allowed

        pods: Sequence[PodRecord] = change.pods if may("list", PODS) else ()
        if key.resource == PODS:
            pods = [pod for pod in change.pods if pod.key == key][-1:]
        elif key.resource == REPLICA_SETS and key != change.key:
            pods = [pod for pod in pods if pod.owner == key.name]
        has_workload = may("get", change.key.resource, change.key.name)
        subject = f"{KINDS[key.resource].lower()}/{key.name}"
        has_replica_sets, has_events = may("list", REPLICA_SETS), may("list", "events")
        return TraceScope(pods, subject, has_workload, has_replica_sets, has_events)


def _attributes(request: wire.TracesRequest) -> AccessAttributes:
    return AccessAttributes("get", request.resource, request.namespace)
