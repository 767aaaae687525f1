"""Chooses the targets of a drain's moves, and finds their obstacles before anything changes.

An application whose volumes are on two nodes needs both. So its groups all go to one node if they
fit, and to the one that has most of its other volumes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.features.volumes import moves
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects import affinity, readiness, slots
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.requests import MEMORY
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1 import move_forecasts_pb2 as wire
from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove, VolumeMoveSpec
from holdfast.control.access.authorization import decide
from holdfast.control.controllers import file_handovers
from holdfast.control.features.volumes.moves import move_rules, targets
from holdfast.control.features.volumes.moves.move_rules import MoveGroup, UnmovableError
from holdfast.control.planning.trials import copy_table
from holdfast.control.scheduler.placement import PendingPod, create_view, place_on
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    import numpy as np

    from holdfast.api.identity import Identity
    from holdfast.control.cache import Cache
    from holdfast.control.scheduler.table import NodeTable


class _MovingGroup(NamedTuple):
    """A group that looks for a target."""

    row: wire.PlannedMove
    group: MoveGroup
    pods: Sequence[PendingPod]


class MovePlanner:
    """Answers one request, on a copy of the scheduler's table."""

    def __init__(
        self,
        cache: Cache,
        request: wire.MoveForecastRequest,
        caller: Identity,
        rng: np.random.Generator,
    ) -> None:
        self._cache, self._request, self._caller, self._rng = cache, request, caller, rng
        self._view, self._slices, self._reply = create_view(cache), Slices(), wire.MoveForecast()

    async def plan(self, table: NodeTable) -> wire.MoveForecast:
        """Return the moves."""
        for _ in copy_table(table, self._view.table):
            await self._slices.pause()
        by_owner: dict[tuple[str, object], list[_MovingGroup]] = {}
        seen: set[tuple[str, str]] = set()
        for namespace, _, name in (text.partition("/") for text in self._request.claims):
            await self._slices.pause()
            claim = self._cache.get(claims.CLAIMS, namespace, name)
            owner = application_in(claim.labels) if claim else None
            if (namespace, name) in seen or (self._request.only_applications and owner is None):
                continue
            taken, moving = self._examine(namespace, name)
            seen.update((namespace, each) for each in taken)
            if moving is not None:
                by_owner.setdefault((namespace, owner or name), []).append(moving)
        for key, groups in by_owner.items():
            if not await self._place(groups, self._candidates(*key)):
                for each in groups:
                    if not await self._place([each], self._candidates(*key)):
                        each.row.obstacle = self._obstacle(each)
        return self._reply

    def _examine(self, namespace: str, name: str) -> tuple[Sequence[str], _MovingGroup | None]:
        """Add the row of a claim's group. Return its claims, and the group if it may move."""
        move = VolumeMove(spec=VolumeMoveSpec(claimName=name, force=self._request.force))
        move.metadata.namespace, cache = namespace, self._cache
        row = wire.PlannedMove(namespace=namespace, claims=[name])
        try:
            group = move_rules.find_group(cache, move)
            row.claims[:], row.source = [*group.volumes], group.node
            if any(map(slots.is_per_node, group.pods)):
                return row.claims, None
            active = [pod for pod in group.pods if readiness.pod_active(pod)] or group.pods
            pods = [file_handovers.untied(cache, pod) for pod in active]
            row.is_tied = not any(self._admits(each.key.name, pods) for each in cache.list("nodes"))
            move_rules.check_pods(cache, move, group)
            row.obstacle = move_rules.start_problem(cache, move, group)
        except UnmovableError as error:
            row.obstacle = str(error)
        if not decide(
            self._caller, "create", moves.RESOURCE, namespace=namespace, view=cache
        ).allowed:
            row.obstacle = "you may not create VolumeMoves there"
        if row.is_tied:
            row.obstacle = "the cluster has no other node on which its pods may run"
        self._reply.moves.append(row)
        if row.obstacle:
            return row.claims, None
        pending = [targets.replacement_of(self._view, pod, group) for pod in pods or [Pod()]]
        return row.claims, _MovingGroup(self._reply.moves[-1], group, pending)

    def _admits(self, name: str, pods: Sequence[Pod]) -> bool:
        """Return whether a node stays, and has the labels that some pods require."""
        node = self._cache.get("nodes", "", name)
        return (
            node is not None
            and name not in self._request.nodes
            and all(affinity.matches_node(pod.spec, dict(node.labels), name) for pod in pods)
        )

    def _candidates(self, namespace: str, owner: object) -> list[str]:
        """Return the nodes that stay: those with the owner's volumes first, then the emptiest."""
        counts, table = Counter[str](), self._view.table
        planned = (row for row in self._reply.moves if row.namespace == namespace)
        moved = {name: row.target for row in planned for name in row.claims}
        for claim in self._cache.list(claims.CLAIMS, namespace):
            volume = self._cache.get(claims.VOLUMES, "", claim.message.spec.volumeName)
            if volume is not None and application_in(claim.labels) == owner:
                counts[moved.get(claim.key.name) or node_of(volume.message)] += 1
        free = table.free[table.rows[MEMORY]]
        staying = table.slots.keys() - {*self._request.nodes}
        return sorted(staying, key=lambda name: (-counts[name], -free[table.slots[name]], name))

    async def _place(self, groups: Sequence[_MovingGroup], candidates: Sequence[str]) -> bool:
        """Give some groups the first node that takes them all, and return whether there is one."""
        pods = [pod for each in groups for pod in each.pods]
        for node in candidates:
            await self._slices.pause()
            if any(move_rules.target_problem(self._cache, e.group, node) for e in groups):
                continue
            if all(place_on(self._view, pod, node, self._rng) for pod in pods):
                for each in groups:
                    each.row.target = node
                return True
            for pod in pods:
                self._view.table.forget(pod.key)
        return False

    def _obstacle(self, moving: _MovingGroup) -> str:
        """Return why the first candidate cannot take a group."""
        node = min(self._view.table.slots.keys() - {*self._request.nodes}, default="")
        problem = move_rules.target_problem(self._cache, moving.group, node)
        for pod in moving.pods:
            if not problem and place_on(self._view, pod, node, self._rng) is None:
                problem = f'node "{node}": {targets.reasons_on(self._view, pod, node, self._rng)}'
        for pod in moving.pods:
            self._view.table.forget(pod.key)
        return f"no other node can take the data and its pods ({problem})"
