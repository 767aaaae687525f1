"""Decides which running machines to drain, and says why each of the others stays.

Empty machines go together. Of those with pods, only one in the cluster is drained at a time,
because each was tested on the assumption that the others stay.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.nodepools import pools
from holdfast.api.features.nodepools.pools import NodeClaimPhase, NodeClaimReason, NodePoolReason
from holdfast.api.messages import copy_of
from holdfast.api.objects import cost, readiness, requests
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.control.features.nodepools import holds, lifecycle
from holdfast.control.features.nodepools.inventory import OBSTACLES, PoolInventory
from holdfast.control.scheduler.placement import PendingPod

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node, Pod
    from holdfast.api.nodepools.v1.nodepools_pb2 import NodeClaim
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.nodepools.forecast import CapacityForecast
    from holdfast.control.registry.intents import Intent

BUSY_SHARE = 0.5
"""A machine is not idle while its pods request more than this share of any resource."""


class ScaleDownPlanner:
    """One decision, on a forecast in which the waiting pods have been placed.

    `hold` says why no machine may be drained now, or is "".
    """

    def __init__(self, forecast: CapacityForecast, facts: lifecycle.PoolFacts, hold: str) -> None:
        self._forecast = forecast
        self._cluster = forecast.cluster
        self._facts = facts
        self._hold = hold
        self._is_moving_pods = any(
            status.phase == NodeClaimPhase.DRAINING
            and forecast.now < status.lastTransitionTime.seconds + lifecycle.DRAIN_S_MAX
            for status in (claim.message.status for claim in self._cluster.list(pools.CLAIMS))
        )

    def run(self, inventories: Sequence[PoolInventory]) -> Iterator[list[Intent]]:
        """Yield atomic commits, which may be empty. The emptiest and dearest machines go first."""
        for name in [*self._forecast.expected]:
            self._forecast.withdraw(name)
        candidates = []
        for inventory in reversed(inventories):
            if inventory.entry.is_deleting or inventory.fault() is NodePoolReason.RESTORED:
                continue
            staying = PoolInventory(inventory.entry, inventory.staying())
            for claim in staying.claims:
                node = self._cluster.get("nodes", "", claim.key.name)
                if node and claim.message.status.phase == NodeClaimPhase.RUNNING:
                    pods = holds.pods_to_move(self._cluster, node.key.name)
                    candidates.append((staying, claim, node, pods))
                yield []
        for candidate in sorted(candidates, key=lambda candidate: len(candidate[-1])):
            yield self._decide(*candidate)

    def _decide(
        self,
        staying: PoolInventory,
        claim: CacheEntry[NodeClaim],
        node: CacheEntry[Node],
        pods: list[Pod],
    ) -> list[Intent]:
        is_surplus = staying.exceeded_limit() is not None
        obstacle = self._protection(staying, node.message, pods)
        if not (obstacle or is_surplus):
            obstacle = self._need(staying, node.message, pods)
        idle_s = self._facts.duration_s("idle", node.key.name, holds=not obstacle)
        if not obstacle:  # These often pass, so they do not restart the wait.
            cluster, now = self._cluster, self._forecast.now
            obstacle = holds.spent_budget(cluster, pods) or holds.outage(cluster, pods, now)
        is_due = not obstacle and (is_surplus or idle_s >= staying.pool.spec.idleSeconds)
        # An empty machine may be where the pods of another one are about to go.
        if not is_due or self._is_moving_pods:
            return lifecycle.set_obstacle(claim, obstacle)
        self._is_moving_pods = bool(pods)
        staying.claims.remove(claim)
        self._forecast.table.drop_node(node.key.name)
        reason, message = NodeClaimReason.IDLE, "the cluster does not need it"
        if is_surplus:
            reason, message = NodeClaimReason.OVER_LIMIT, "the pool's limits were lowered"
        now = self._forecast.now
        drain = lifecycle.transition(claim, NodeClaimPhase.DRAINING, now, reason, message)
        return [drain, *lifecycle.set_cordon(node, True)]

    def _protection(self, staying: PoolInventory, node: Node, pods: list[Pod]) -> str:
        """Return what keeps a machine even in a pool that is too large."""
        meta, fault = node.metadata, staying.fault()
        if fault and fault is not NodePoolReason.BACKOFF:
            return f"its pool has stopped: {OBSTACLES[fault]}"
        if node.spec.unschedulable or not readiness.node_ready(node):
            return "its Node is cordoned or not ready"
        if meta.annotations.get(pools.SCALE_DOWN_DISABLED) == "true":
            return f"its Node has the annotation {pools.SCALE_DOWN_DISABLED}"
        if not staying.has_issued(meta.name):
            return holds.INHERITED
        if meta.labels.get(GATEWAY_NODE_LABEL) == "true":
            return "it runs a gateway"
        reason = self._facts.data.reason(meta.name) or self._hold or holds.pinned_pod(pods)
        return reason or holds.published_port(self._cluster, meta.name)

    def _need(self, staying: PoolInventory, node: Node, pods: list[Pod]) -> str:
        """Return why a machine is not idle."""
        table, name = self._forecast.table, node.metadata.name
        if len(staying.claims) <= staying.pool.spec.minSize:
            return "the pool is at its minimum size"
        counted = dict(table.on(name))
        for key in counted:
            if (entry := self._cluster.get("pods", *key)) and not entry.message.spec.nodeName:
                return "a waiting pod fits on it"
        keys = [(pod.metadata.namespace, pod.metadata.name) for pod in pods]
        moving = [PendingPod(k, "", counted[k], table.traits_of(k)) for k in keys if k in counted]
        requested = sum((Counter(pod.shape.requests) for pod in moving), Counter[str]())
        share = cost.dominant_share(requested, requests.amounts(node.status.allocatable))
        if moving and share > BUSY_SHARE:
            return "its pods request more than half of it"
        return "" if self._fit_elsewhere(node, moving) else "its pods fit on no other node"

    def _fit_elsewhere(self, node: Node, pods: list[PendingPod]) -> bool:
        table, full = self._forecast.table, copy_of(node)
        # Unlike a cordon, a lack of resources cannot be tolerated.
        full.status.allocatable.get_or_create(requests.PODS).string = "0"
        table.set_node(full)
        for pod in pods:
            table.forget(pod.key)
        do_fit = all(map(self._forecast.place, pods))
        for pod in pods:
            table.assume(pod.key, node.metadata.name, pod.shape, pod.traits)
        table.set_node(node)
        return do_fit
