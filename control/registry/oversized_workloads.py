"""Warn about a workload that cannot fit on the nodes, and keep a mistyped one from filling them.

A workload is oversized if it wants many times the pods that the nodes could hold if they were
empty. Its controller's creates are rejected past a limit, as by a ResourceQuota, so its status,
`why` and the alerts report it in the same way. No existing pod is touched.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import owners, readiness, requests
from holdfast.control.cache.indexes import NODE, OWNER
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.registry.drafts import Draft

WARNED_PODS_MIN = 50
"""The size from which a workload is compared with the nodes."""
OVERSIZED_PODS_MIN = 1000
OVERSIZED_FACTOR = 5
PENDING_MAX = 200
"""The extra pods of an oversized Job, or of any workload if a node pool may add nodes for them."""
SAMPLED_NODES_MAX = 20
"""On this many nodes, the room that other pods leave is measured."""
KEPT_S = 5.0
"""How long a workload's limit is reused."""
CANNOT_FIT = "more than the nodes could hold even if they were empty"
_JOBS = "jobs.batch"
_OWNERS = {
    "ReplicaSet": "replicasets.apps",
    "ReplicationController": "replicationcontrollers",
    "StatefulSet": "statefulsets.apps",
    "Job": _JOBS,
}
_WORKLOADS = frozenset((*_OWNERS.values(), "deployments.apps"))
_NODE_POOLS = "nodepools.holdfast.dev"


class _Allowance(NamedTuple):
    """How many more pods a workload may get, and the error for the rest."""

    pods: int
    message: str


def fitting(wanted: Mapping[str, int], free: Mapping[str, int]) -> int:
    """Return how many pods with the `wanted` resources fit into the `free` ones."""
    return max(0, min(free.get(name, 0) // amount for name, amount in wanted.items() if amount))


def _wanted_pods(resource: str, workload: Any) -> int:
    spec = workload.spec
    if resource == _JOBS:
        return int(min(spec.parallelism, spec.completions or spec.parallelism))
    return int(spec.replicas)


class OversizedWorkloads:
    """Checks the writes of one registry. `clock` returns Unix seconds."""

    def __init__(self, cache: Cache, clock: Callable[[], float]) -> None:
        self._cache = cache
        self._clock = clock
        self._limits: dict[tuple[str, int], int | None] = {}  # by UID and wanted pods
        self._cleared_at = 0.0

    async def check(self, drafts: Sequence[Draft], caller: Identity) -> list[tuple[int, ApiError]]:
        """Add warnings to users' workloads, and return the index and error of each surplus pod."""
        if caller.is_system_component:
            return [] if caller.node else await self._surplus_pods(drafts)
        for draft in drafts:
            if draft.key.resource in _WORKLOADS and draft.data:
                await self._warn(draft)
        return []

    async def _warn(self, draft: Draft) -> None:
        workload: Any = self._cache.decode(draft.key.resource, draft.data)
        wanted = _wanted_pods(draft.key.resource, workload)
        if wanted < WARNED_PODS_MIN or self._cache.count(_NODE_POOLS):
            return
        pod = core.Pod(spec=workload.spec.template.spec)
        if await self._capacity_below(wanted, requests.of_pod(pod)) is not None:
            draft.warnings += (f"{draft.key.name} asks for {wanted} pods, which is {CANNOT_FIT}",)

    async def _surplus_pods(self, drafts: Sequence[Draft]) -> list[tuple[int, ApiError]]:
        # Pods with the same name before the last dash have one owner, so only one is decoded.
        siblings: dict[tuple[str, str], list[int]] = {}
        for index, draft in enumerate(drafts):
            resource, namespace, name = draft.key
            if resource == "pods" and draft.base is None and draft.data:
                siblings.setdefault((namespace, name.rpartition("-")[0]), []).append(index)
        denials, taken = [], Counter[str]()
        for (namespace, _), indexes in siblings.items():
            pod = core.Pod.FromString(drafts[indexes[0]].data)
            owner = owners.controller_of(pod.metadata)
            if owner is None or owner.kind not in _OWNERS:
                continue
            entry = self._cache.get(_OWNERS[owner.kind], namespace, owner.name)
            if entry and (allowance := await self._allowance(entry, pod)):
                error = ApiError(Reason.FORBIDDEN, allowance.message, "pods")
                allowed = max(0, allowance.pods - taken[owner.uid])
                denials += [(index, error) for index in indexes[allowed:]]
                taken[owner.uid] += len(indexes)
        return denials

    async def _allowance(self, workload: CacheEntry, pod: core.Pod) -> _Allowance | None:
        """Return None unless the workload is oversized."""
        wanted = _wanted_pods(workload.key.resource, workload.message)
        if wanted < OVERSIZED_PODS_MIN:
            return None
        if abs(self._clock() - self._cleared_at) > KEPT_S:
            self._limits, self._cleared_at = {}, self._clock()
        uid, limits = workload.message.metadata.uid, self._limits
        if (uid, wanted) not in limits:
            limits[uid, wanted] = await self._limit(workload, wanted, requests.of_pod(pod))
        if (limit := limits[uid, wanted]) is None:
            return None
        active, slices = 0, Slices()
        for sibling in self._cache.by_index("pods", OWNER, uid):
            active += readiness.pod_active(sibling.message)
            if active >= limit:
                break
            await slices.pause()
        message = f"{wanted} pods are far {CANNOT_FIT}, so only {limit} are created"
        return _Allowance(limit - active, f"{message}: ask for fewer, or add nodes")

    async def _limit(self, workload: CacheEntry, wanted: int, each: dict[str, int]) -> int | None:
        capacity = await self._capacity_below(wanted // OVERSIZED_FACTOR, each)
        if capacity is None:
            return None
        if not capacity or workload.key.resource == _JOBS or self._cache.count(_NODE_POOLS):
            return capacity + PENDING_MAX
        # Half of the free room is left for the rollouts of other workloads.
        return max(1, await self._room(each, workload.message.metadata.uid) // 2)

    async def _capacity_below(self, enough: int, each: dict[str, int]) -> int | None:
        """Return how many pods the empty nodes hold, or None if that is `enough` or unknown."""
        capacity, slices, nodes = 0, Slices(), self._cache.list("nodes")
        for node in nodes:
            allocatable = requests.amounts(node.message.status.allocatable)
            capacity += fitting(each, allocatable)
            if capacity >= enough or not allocatable:
                return None
            await slices.pause()
        return capacity if nodes else None

    async def _room(self, each: dict[str, int], owner: str) -> int:
        """Estimate how many pods fit beside those of other owners."""
        room, slices, nodes = 0, Slices(), self._cache.list("nodes")
        step = 1 + len(nodes) // (SAMPLED_NODES_MAX + 1)
        for node in nodes[::step]:
            free = Counter(requests.amounts(node.message.status.allocatable))
            for pod in self._cache.by_index("pods", NODE, node.key.name):
                if pod.owner != owner and not readiness.pod_finished(pod.message):
                    free.subtract(requests.reserved(pod.message))
                await slices.pause()
            room += 0 if node.message.spec.unschedulable else fitting(each, free)
        return room * step
