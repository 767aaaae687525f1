"""The Overview service, through which the leader streams live summaries of the cluster.

A stream computes its summary again after each change in its namespace, and every few seconds for
what depends on time. It sends only summaries that differ. The pause between two of them grows with
their cost, so that a busy cluster spends a bounded share of its time on each stream. Leadership,
credentials and permissions are checked before each one.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access import authorize
from holdfast.control.audit import recording
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.overview import applications, groups, nodes, problems, tree
from holdfast.control.planning.overview.scope import OverviewScope
from holdfast.control.planning.rule_loader import preload_rules
from holdfast.control.rpc.interceptors import Authenticate, streaming_handler
from holdfast.control.rpc.planning import permits_of
from holdfast.control.verbs.flowcontrol.costs import SEATS_MAX
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.identity import Identity
    from holdfast.api.rpc.v1.planning_pb2 import WhyReply
    from holdfast.control.cache import Cache
    from holdfast.control.planning.planner import Planner
    from holdfast.control.store.commands import Key
    from holdfast.control.verbs.flowcontrol.controller import FlowController
    from holdfast.control.verbs.usage import UsageReporters
    from holdfast.control.verbs.verbs import RequireLeader

NAME = "holdfast.api.rpc.v1.Overview"
REFRESH_S = 3.0
"""The time between two summaries if nothing changes."""
PAUSE_S_MIN = 0.1
PAUSE_S_MAX = 10.0
IDLE_FACTOR = 2
"""A stream pauses this many times as long as its last summary took, except for the first one."""
SEARCH_MAX = 253
_PROBLEM_RESOURCES = ("pods", *workloads.OWNERS, "services", claims.CLAIMS, "nodes")

Reauthenticate = Callable[[], Awaitable["Identity"]]
Summarize = Callable[[OverviewScope, "Identity"], Awaitable["Message"]]


class OverviewService:
    """Implements holdfast.api.rpc.v1.Overview."""

    def __init__(
        self,
        planner: Planner,
        cache: Cache,
        sessions: UsageReporters,
        require: RequireLeader,
        flow_control: FlowController,
        clock: Callable[[], float],
    ) -> None:
        """`require` raises ApiError unless this control node leads. `clock` is in Unix seconds."""
        self._planner = planner
        self._cache = cache
        self._sessions = sessions
        self._require = require
        self._flow_control = flow_control
        self._clock = clock
        self._tracker = planner.suspects

    def handler(self, authenticate: Authenticate) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        handlers = {
            name: streaming_handler(f"Overview/{name}", authenticate, request, method)
            for name, request, method in (
                ("Problems", wire.OverviewRequest, self.problems),
                ("Applications", wire.OverviewRequest, self.applications),
                ("Tree", wire.TreeRequest, self.tree),
                ("Nodes", wire.OverviewRequest, self.nodes),
            )
        }
        return ServiceHandler(NAME, handlers)

    def problems(
        self, request: wire.OverviewRequest, identity: Identity, reauthenticate: Reauthenticate
    ) -> AsyncIterator[bytes]:
        """Stream what is wrong, and why."""
        recording.record_read("watch", "", request.namespace)
        _validate(request)
        if request.resource:
            return self._examine(request, identity, reauthenticate)
        lister = problems.ProblemLister(request)

        async def summarize(scope: OverviewScope, identity: Identity) -> Message:
            await self._authorize_any(scope, identity, _PROBLEM_RESOURCES)
            if request.stale:  # On a follower, these would look like faults.
                scope.caller.live = ()
            return await lister.reply(scope, partial(self._why, scope.caller))

        return self._stream(
            request.namespace,
            identity,
            reauthenticate,
            summarize,
            lambda: lister.is_complete,
            needs_leader=not request.stale,
        )

    def _examine(
        self, request: wire.OverviewRequest, identity: Identity, reauthenticate: Reauthenticate
    ) -> AsyncIterator[bytes]:
        """Stream the problems of one resource. `holdfast check` needs that without a leader too."""
        resource, namespace = request.resource, request.namespace

        async def summarize(scope: OverviewScope, identity: Identity) -> Message:
            if resource not in (listed := scope.caller.rules.ranks):
                raise ApiError(Reason.BAD_REQUEST, f"resource must be one of {', '.join(listed)}")
            authorize(identity, "list", resource, namespace=namespace, view=self._cache)
            return await problems.examine_resource(scope, resource)

        return self._stream(namespace, identity, reauthenticate, summarize, needs_leader=False)

    def applications(
        self, request: wire.OverviewRequest, identity: Identity, reauthenticate: Reauthenticate
    ) -> AsyncIterator[bytes]:
        """Stream the list of workloads."""
        recording.record_read("watch", "", request.namespace)
        _validate(request)

        async def summarize(scope: OverviewScope, identity: Identity) -> Message:
            await self._authorize_any(scope, identity, workloads.OWNERS)
            if request.grouped:
                return await groups.list_groups(scope, request)
            return await applications.list_applications(scope, request)

        return self._stream(request.namespace, identity, reauthenticate, summarize)

    def tree(
        self, request: wire.TreeRequest, identity: Identity, reauthenticate: Reauthenticate
    ) -> AsyncIterator[bytes]:
        """Stream the objects of one workload. The stream ends with NotFound if it is deleted."""
        names = {name: known for known in workloads.OWNERS for name in (known, known.split(".")[0])}
        resource = names.get(request.resource, request.resource)
        recording.record_read("watch", resource, request.namespace, request.name)
        if resource not in names:
            raise ApiError(
                Reason.BAD_REQUEST, f"resource must be one of {', '.join(workloads.OWNERS)}"
            )
        if not request.namespace or not request.name:
            raise ApiError(Reason.BAD_REQUEST, "specify the workload's namespace and name")
        request.resource = resource

        async def summarize(scope: OverviewScope, identity: Identity) -> Message:
            namespace, name = request.namespace, request.name
            authorize(identity, "get", resource, namespace=namespace, name=name, view=self._cache)
            return await tree.build_tree(scope, request)

        return self._stream(request.namespace, identity, reauthenticate, summarize)

    def nodes(
        self, request: wire.OverviewRequest, identity: Identity, reauthenticate: Reauthenticate
    ) -> AsyncIterator[bytes]:
        """Stream the requested and used resources of the nodes."""
        recording.record_read("watch", "nodes")
        _validate(request)

        async def summarize(scope: OverviewScope, identity: Identity) -> Message:
            authorize(identity, "list", "nodes", view=self._cache)
            table = self._planner.node_table()
            return await nodes.list_nodes(scope, request, table, self._sessions)

        return self._stream("", identity, reauthenticate, summarize)

    async def _stream(
        self,
        namespace: str,
        identity: Identity,
        reauthenticate: Reauthenticate,
        summarize: Summarize,
        is_complete: Callable[[], bool] = lambda: True,
        *,
        needs_leader: bool = True,
    ) -> AsyncIterator[bytes]:
        """Yield each new summary. While `is_complete()` is false, the next one is due at once."""
        await preload_rules()
        clock, sent = asyncio.get_running_loop().time, None
        if needs_leader:
            await self._require()
        with (
            self._flow_control.acquire_long_running(identity),
            self._tracker.watch(namespace) as changed,
        ):
            # Passing through flow control keeps a caller from opening streams without limit.
            (await self._flow_control.acquire(identity, SEATS_MAX)).release()
            while True:
                changed.clear()
                started_at = clock()
                reply = await summarize(self._scope(identity, namespace), identity)
                data = reply.SerializeToString(deterministic=True)
                cost_s = 0.0 if sent is None else clock() - started_at
                if data != sent:
                    recording.record_started()
                    yield (sent := data)
                await asyncio.sleep(min(max(PAUSE_S_MIN, IDLE_FACTOR * cost_s), PAUSE_S_MAX))
                if is_complete():
                    await wait_for_event(changed, REFRESH_S)
                if needs_leader:
                    await self._require()
                identity = await reauthenticate()

    def _scope(self, identity: Identity, namespace: str) -> OverviewScope:
        caller = DiagnosisContext(self._cache, self._clock(), permits_of(identity, self._cache))
        caller.live = self._planner.live_data()
        return OverviewScope(self._cache, self._tracker, caller, namespace)

    async def _authorize_any(
        self, scope: OverviewScope, identity: Identity, resources: tuple[str, ...]
    ) -> None:
        """Raise ApiError (Forbidden) unless the caller may list one of the resources somewhere."""
        names = [scope.namespace]
        if not scope.namespace:
            names += [entry.key.name for entry in self._cache.list("namespaces")]
        for resource in resources:
            for name in names:
                await scope.slices.pause()
                if scope.caller.may("list", resource, "" if resource == "nodes" else name):
                    return
        authorize(identity, "list", resources[0], namespace=scope.namespace, view=self._cache)

    async def _why(self, caller: DiagnosisContext, key: Key) -> WhyReply:
        return await self._planner.why(*key, partial(caller.may, "list", "pods"), caller.may)


def _validate(request: wire.OverviewRequest) -> None:
    if len(request.search) > SEARCH_MAX:
        raise ApiError(Reason.BAD_REQUEST, f"search may have at most {SEARCH_MAX} characters")
