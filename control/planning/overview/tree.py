"""Builds the tree of one workload: its routes, Services, ReplicaSets or Jobs, pods and claims."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import chain, islice
from typing import TYPE_CHECKING

from holdfast.api.errors import not_found
from holdfast.api.kinds.columns import pods as pod_columns
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects import intorstring, readiness, stable_addresses
from holdfast.api.objects.references import selects
from holdfast.api.objects.storage import claims, matching
from holdfast.api.rollout import status as rollout_status
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.control.cache.indexes import OWNER
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import services
from holdfast.control.planning.diagnosis.result import ProblemState
from holdfast.control.planning.overview import applications
from holdfast.control.planning.overview.applications import ApplicationState, SuspectPods
from holdfast.control.planning.overview.scope import HealthState, OverviewScope, health_of
from holdfast.control.planning.workloads import ROLLING
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.store.commands import Key

PODS_MAX = 60
RELATED_MAX = 20
"""The most Services, routes, ReplicaSets or Jobs, and scalers of one tree, each."""
DETAILS_MAX = 8


async def build_tree(scope: OverviewScope, request: wire.TreeRequest) -> wire.TreeReply:
    """Return the tree of a workload that the caller may read. Raises ApiError (NotFound)."""
    entry = scope.cache.get(request.resource, request.namespace, request.name)
    if entry is None:
        raise not_found(request.resource, request.name)
    groups = await applications.examine_pods(scope)
    pods = groups.get((scope.workload_of(entry) or entry).key) or SuspectPods()
    return await _TreeBuilder(scope, applications.state_of(scope, entry, pods)).build()


class _TreeBuilder:
    def __init__(self, scope: OverviewScope, state: ApplicationState) -> None:
        self._scope = scope
        self._state = state
        self._entry = state.entry
        self._labels = workloads.template_of(state.entry).metadata.labels
        self._reply = wire.TreeReply(application=applications.summarize(scope, state))

    async def build(self) -> wire.TreeReply:
        entry, reply = self._entry, self._reply
        parents = await self._add_traffic()
        root = self._add(
            entry.key,
            self._state.health,
            reply.application.object.summary,
            parents,
            reply.application.images,
        )
        await self._add_pods({entry.message.metadata.uid: root, **self._add_children(root)})
        if entry.key.resource in ROLLING:
            reply.rollout = applications.progress_of(entry)
        self._add_scalers()
        return reply

    def _add(
        self,
        key: Key,
        health: HealthState,
        summary: str,
        parents: Iterable[int],
        details: Iterable[str],
    ) -> int:
        """Add an item, and return its position."""
        self._reply.items.add(
            object=self._scope.health(key, health, summary),
            parents=parents,
            details=[*dict.fromkeys(filter(None, details))][:DETAILS_MAX],
        )
        return len(self._reply.items) - 1

    async def _add_traffic(self) -> list[int]:
        """Add the routes and Services that lead to the workload. Return the Services' positions."""
        scope = self._scope
        selecting = [
            service
            async for service in scope.entries("services")
            if (selector := dict(service.message.spec.selector)) and selects(selector, self._labels)
        ][:RELATED_MAX]
        routes: dict[str, list[int]] = {service.key.name: [] for service in selecting}
        if selecting:
            for resource, targets_of in scope.caller.rules.routes.items():
                async for route in scope.entries(resource):
                    backends, urls = targets_of(route)
                    if not backends.isdisjoint(routes) and len(self._reply.items) < RELATED_MAX:
                        position = self._add(route.key, *self._route_health(route), (), urls)
                        for name in backends.intersection(routes):
                            routes[name].append(position)
        positions = []
        for service in selecting:
            await scope.slices.pause()
            positions.append(self._add_service(service, routes[service.key.name]))
        return positions

    def _route_health(self, route: CacheEntry) -> tuple[HealthState, str]:
        health, problem = health_of(self._scope.examine(route))
        if problem is None:
            return health, "Served"
        return health, problem.label if problem.state is ProblemState.LASTING else problem.detail

    def _add_service(self, entry: CacheEntry, parents: Sequence[int]) -> int:
        scope, spec = self._scope, entry.message.spec
        endpoints = services.ready_endpoints(scope.caller, entry)
        health, summary = HealthState.HEALTHY, format_count(endpoints, "ready endpoint")
        diagnosis = scope.examine(entry)
        state, problem = health_of(diagnosis)
        if problem and state is HealthState.DEGRADED:
            health, summary = state, problem.cause if diagnosis.lasting() else problem.label
        elif not scope.includes(services.SLICES, entry.key.namespace):
            health, summary = HealthState.UNKNOWN, spec.type
        elif not endpoints:
            is_healthy = self._state.health is HealthState.HEALTHY
            health = HealthState.PROGRESSING if is_healthy else self._state.health
        details = [f"{spec.type} {spec.clusterIP}"]
        if stable := stable_addresses.allocated(entry.message):
            details = [f"{stable[0]}, all ports"]
        for port in spec.ports:
            target = port.targetPort
            target_text = target.strVal if intorstring.is_text(target) else target.intVal
            details.append(f"{port.port}/{port.protocol} → {target_text}")
        return self._add(entry.key, health, summary, parents, details)

    def _add_children(self, root: int) -> dict[str, int]:
        """Add the Jobs, or the ReplicaSets that are in use. Return their positions by UID."""
        scope, uid = self._scope, self._entry.message.metadata.uid
        is_cron_job = self._entry.key.resource == workloads.CRON_JOBS
        resource = workloads.JOBS if is_cron_job else workloads.SETS
        children = sorted(
            scope.cache.by_index(resource, OWNER, uid),
            key=lambda child: (rollout_status.revision_of(child.message), child.created),
            reverse=True,
        )
        if not is_cron_job:
            children[1:] = [
                child
                for child in children[1:]
                if scope.cache.by_index("pods", OWNER, child.message.metadata.uid)
            ]
        positions = {}
        for child in children[:RELATED_MAX]:
            child_uid = child.message.metadata.uid
            positions[child_uid] = root  # Its pods are shown even if it is not.
            if scope.includes(resource, child.key.namespace):
                health = applications.state_of(scope, child, SuspectPods()).health
                revision = rollout_status.revision_of(child.message)
                details = [
                    f"revision {revision}" if revision else "",
                    *applications.images_of(child),
                ]
                summary = applications.describe(child)
                positions[child_uid] = self._add(child.key, health, summary, [root], details)
        return positions

    async def _add_pods(self, owners: dict[str, int]) -> None:
        scope, suspects = self._scope, self._state.pods
        if not scope.includes("pods", self._entry.key.namespace):
            return
        unready = set(suspects.unready)
        pods = [pod for uid in owners for pod in scope.cache.by_index("pods", OWNER, uid)]
        pods.sort(key=lambda pod: (pod not in suspects.failing, pod not in unready, pod.key.name))
        self._reply.omitted_pods = max(0, len(pods) - PODS_MAX)
        users: dict[str, list[int]] = {}
        for entry in pods[:PODS_MAX]:
            await scope.slices.pause()
            pod, health = entry.message, HealthState.HEALTHY
            if entry in suspects.failing or pod.status.phase == "Failed":
                health = HealthState.DEGRADED
            elif entry in unready:
                health = HealthState.PROGRESSING
            summary = pod_columns.status(pod)
            if summary == "Running" and not readiness.pod_ready(pod):
                summary = "Running, not ready"
            restarts = sum(status.restartCount for status in pod.status.containerStatuses)
            details = [pod.spec.nodeName, format_count(restarts, "restart") if restarts else ""]
            position = self._add(entry.key, health, summary, [owners[entry.owner]], details)
            for name in claims.used_by(pod):
                users.setdefault(name, []).append(position)
        for name, positions in [*users.items()][:PODS_MAX]:
            if claim := scope.caller.get(claims.CLAIMS, self._entry.key.namespace, name):
                self._add_claim(claim, positions)

    def _add_claim(self, entry: CacheEntry, parents: Sequence[int]) -> None:
        claim = entry.message
        health, _ = health_of(self._scope.examine(entry))
        if health is HealthState.HEALTHY and claim.status.phase != "Bound":
            health = HealthState.PROGRESSING
        size = claim.status.capacity.get(matching.STORAGE)
        details = [size.string if size else "", class_of(claim)]
        self._add(entry.key, health, claim.status.phase, parents, details)

    def _add_scalers(self) -> None:
        scope, caller = self._scope, self._scope.caller
        found = chain.from_iterable(find(caller, self._entry) for find in caller.rules.scalers)
        for entry, summary, is_known in islice(found, RELATED_MAX):
            health = HealthState.DEGRADED if scope.examine(entry).lasting() else HealthState.HEALTHY
            health = health if is_known else HealthState.UNKNOWN
            self._reply.scalers.append(scope.health(entry.key, health, summary))
