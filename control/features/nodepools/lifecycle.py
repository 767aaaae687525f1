"""Moves NodeClaims through the phases that need no call to the provider.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.nodepools import pools
from holdfast.api.features.nodepools.pools import NodeClaimPhase, NodeClaimReason
from holdfast.api.objects import readiness, taints
from holdfast.control.cache.indexes import ATTACHMENTS, NODE
from holdfast.control.controllers import updates
from holdfast.control.features.nodepools import holds, shortfalls
from holdfast.control.features.nodepools.inventory import PoolInventory
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.api.nodepools.v1.nodepools_pb2 import NodeClaim
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.nodepools.machine_data import MachineDataIndex

DRAIN_S_MAX = 900
"""After this time, a drain that no user has asked for is cancelled."""
_JOIN_HINT = (
    "; without a network that leads to the control nodes, it needs their setting public_api"
)
_TICK_S_MAX = 30.0


class MachineListing(NamedTuple):
    """The provider's answer to the question which machines a pool has."""

    asked_at: float
    names: frozenset[str] = frozenset()
    error: str = ""
    failures: int = 0
    """How many calls in a row have failed. The first ones leave the earlier answer in place."""

    def lacks(self, name: str, since: float = 0.0) -> bool:
        """Return whether the machine did not exist at some time after `since`."""
        return not self.error and self.asked_at >= since and name not in self.names


@dataclass
class PoolFacts:
    """What one leader knows besides the stored objects. Its successor starts every wait anew."""

    cluster_id: str
    data: MachineDataIndex
    listings: dict[str, MachineListing] = field(default_factory=dict)
    """The latest one of each pool, by its UID."""
    now: float = 0.0
    _earlier_s: dict[tuple[str, str], float] = field(default_factory=dict)
    _durations_s: dict[tuple[str, str], float] = field(default_factory=dict)

    def tick(self, now: float) -> None:
        """Begin a round. A pause of the leader or a step of its clock counts for little."""
        passed_s = min(max(now - self.now, 0.0), _TICK_S_MAX)
        self._earlier_s = {key: value + passed_s for key, value in self._durations_s.items()}
        self.now, self._durations_s = now, {}

    def duration_s(self, state: str, machine: str, *, holds: bool) -> float:
        """Record whether a machine is in a state, and return for how long every round saw that."""
        if not holds:
            return 0.0
        key = state, machine
        return self._durations_s.setdefault(key, self._earlier_s.get(key, 0.0))


def transition(
    entry: CacheEntry[NodeClaim], phase: str, now: float, reason: str = "", message: str = ""
) -> Intent:
    """Return the write of a claim's next phase. Without a reason, it keeps the one that it has."""
    claim = entry.copy_message()
    status = claim.status
    status.phase, status.lastTransitionTime.seconds = phase, int(now)
    status.ClearField("obstacle")
    if reason:
        status.reason, status.message = reason, message
    if phase == NodeClaimPhase.RUNNING:
        status.ClearField("settleTime")
        status.ClearField("unanswered")
    return Intent.update_of(entry, claim, "status")


def set_obstacle(entry: CacheEntry[NodeClaim], obstacle: str) -> list[Intent]:
    """Return the write that says what keeps a machine, unless its claim says so already."""
    if entry.message.status.obstacle == obstacle:
        return []
    claim = entry.copy_message()
    claim.status.obstacle = obstacle
    return [Intent.update_of(entry, claim, "status")]


def set_cordon(entry: CacheEntry[Node] | None, is_cordoned: bool) -> list[Intent]:
    """Return the write that cordons or uncordons a Node, if it needs one."""
    if entry is None or entry.message.spec.unschedulable == is_cordoned:
        return []
    node = entry.copy_message()
    node.spec.unschedulable = is_cordoned
    return [Intent.update_of(entry, node)]


def removal(entry: CacheEntry) -> list[Intent]:
    """Return the write that removes a pool or a claim in spite of its finalizer."""
    if entry.is_deleting:
        return updates.remove_finalizer(entry, pools.FINALIZER).intents
    deletion = Intent.deletion_of(entry)
    return [deletion._replace(drop_finalizer=pools.FINALIZER, expect_revision=entry.revision)]


def is_cut_off(view: ClusterView, inventory: PoolInventory, facts: PoolFacts) -> bool:
    """Return whether most nodes of the cluster, or several and most of the pool's, are not ready.

    The fault is then more likely near the leader than in each machine. Cordoned nodes do not count,
    and neither do those that were found dead before, or whose machine no longer exists.
    """

    def is_explained(name: str) -> bool:
        if (claim := view.get(pools.CLAIMS, "", name)) is None:
            return False
        status, listing = claim.message.status, facts.listings.get(claim.message.spec.poolUID)
        is_gone = listing is not None and listing.lacks(name, status.lastTransitionTime.seconds)
        is_dead = status.reason == NodeClaimReason.DEAD
        return is_gone or is_dead or status.phase != NodeClaimPhase.RUNNING

    def are_silent(nodes: Iterable[CacheEntry[Node] | None], minimum: int) -> bool:
        ready = [
            readiness.node_ready(node.message) or shortfalls.is_starting(node.message, facts.now)
            for node in nodes
            if node and not (node.message.spec.unschedulable or is_explained(node.key.name))
        ]
        return ready.count(False) >= max(minimum, len(ready) // 2 + 1)

    if all(readiness.node_ready(node.message) for node in view.list("nodes")):
        return False
    own = (view.get("nodes", "", claim.key.name) for claim in inventory.claims)
    return are_silent(own, 2) or are_silent(view.list("nodes"), 1)


class NodeClaimLifecycle:
    """One round for the claims of a pool that belongs to this cluster."""

    def __init__(self, view: ClusterView, inventory: PoolInventory, facts: PoolFacts) -> None:
        self._view = view
        self._inventory = inventory
        self._spec = inventory.pool.spec
        self._facts = facts
        self._now = facts.now
        self._data = facts.data
        self._listing = facts.listings.get(inventory.pool.metadata.uid)

    def run(self) -> Iterator[list[Intent]]:
        """Yield atomic commits, which may be empty."""
        yield from self._late_machines()
        for claim in self._inventory.claims:
            node, phase = self._view.get("nodes", "", claim.key.name), claim.message.status.phase
            if writes := self._observations(claim):
                yield writes
            elif phase in pools.STARTING:
                yield self._starting(claim, node)
            elif phase == NodeClaimPhase.RUNNING:
                yield self._running(claim, node)
            elif phase == NodeClaimPhase.DRAINING:
                yield self._draining(claim, node)
            else:
                yield set_cordon(node, True)

    def _observations(self, entry: CacheEntry[NodeClaim]) -> list[Intent]:
        """Store what a later leader could no longer see."""
        name, status = entry.key.name, entry.message.status
        volumes = self._data.host_path_volumes(name)
        has_appeared = status.unanswered and self._listing and name in self._listing.names
        if status.hostPathVolumes[:] == volumes and not has_appeared:
            return []
        claim = entry.copy_message()
        claim.status.hostPathVolumes[:] = volumes
        if has_appeared:
            claim.status.ClearField("unanswered")
        return [Intent.update_of(entry, claim, "status")]

    @cached_property
    def _is_cut_off(self) -> bool:
        return is_cut_off(self._view, self._inventory, self._facts)

    def _is_released(self, claim: CacheEntry[NodeClaim]) -> bool:
        return claim.is_deleting or self._inventory.entry.is_deleting

    def _held(self, claim: CacheEntry[NodeClaim]) -> str:
        is_decided = self._inventory.has_issued(claim.key.name) or self._is_released(claim)
        return self._data.reason(claim.key.name) or ("" if is_decided else holds.INHERITED)

    def _late_machines(self) -> Iterator[list[Intent]]:
        """Record the machines that appeared after their claim was given up, to delete them."""
        known = {claim.key.name for claim in self._inventory.claims}
        if not self._listing:
            return
        for name in sorted(self._listing.names - known):
            is_ours = self._inventory.has_issued(name)
            if is_ours and not self._view.get("nodes", "", name) and not self._data.reason(name):
                claim = self._inventory.new_claim(name, self._now)
                claim.status.phase = NodeClaimPhase.DELETING
                claim.status.reason = NodeClaimReason.LATE
                claim.status.message = "the provider created it after it had been given up"
                yield [Intent(IntentVerb.CREATE, pools.CLAIMS, "", name, claim)]

    def _starting(
        self, claim: CacheEntry[NodeClaim], node: CacheEntry[Node] | None
    ) -> list[Intent]:
        status, name, listing = claim.message.status, claim.key.name, self._listing
        if status.phase == NodeClaimPhase.PENDING:
            return []
        if node and (_accepts_pods(node.message) or holds.pods_to_move(self._view, name)):
            return self._resume(claim, NodeClaimReason.JOINED, "its Node has joined")
        if self._is_released(claim):
            return self._delete(claim, NodeClaimReason.RELEASED, "it is no longer wanted")
        if not self._inventory.has_issued(name):
            return self._resume(claim, NodeClaimReason.JOINED, holds.INHERITED)
        if not node and listing and listing.lacks(name, status.settleTime.seconds):
            message = "the provider did not create it in time"
            return self._delete(claim, NodeClaimReason.CREATE_FAILED, message)
        if self._now > status.lastTransitionTime.seconds + self._spec.joinTimeoutSeconds:
            outcome = "become ready" if node else "join"
            message = f"it did not {outcome} within {self._spec.joinTimeoutSeconds} s"
            message += "" if node else _JOIN_HINT
            return self._delete(claim, NodeClaimReason.JOIN_FAILED, message)
        return []

    def _running(self, claim: CacheEntry[NodeClaim], node: CacheEntry[Node] | None) -> list[Intent]:
        name, was_dead = claim.key.name, claim.message.status.reason == NodeClaimReason.DEAD
        if self._is_released(claim):
            if data := self._data.reason(name):
                return set_obstacle(claim, data)
            why = NodeClaimReason.RELEASED, "it is no longer wanted"
            drain = transition(claim, NodeClaimPhase.DRAINING, self._now, *why)
            return [drain, *set_cordon(node, True)]
        if was_dead and node and readiness.node_ready(node.message):
            return self._resume(claim, NodeClaimReason.JOINED, "its Node is ready again")
        is_kept = node is not None and (
            node.message.spec.unschedulable
            or node.message.metadata.annotations.get(pools.SCALE_DOWN_DISABLED) == "true"
        )
        if is_kept or not self._is_dead(claim, node):
            return []
        message = f"its Node was not ready for {self._spec.notReadySeconds} s"
        if not (data := self._held(claim)):
            return self._delete(claim, NodeClaimReason.DEAD, message)
        if was_dead:
            return set_obstacle(claim, data)
        return self._resume(claim, NodeClaimReason.DEAD, message)

    def _draining(
        self, claim: CacheEntry[NodeClaim], node: CacheEntry[Node] | None
    ) -> list[Intent]:
        name, status = claim.key.name, claim.message.status
        pods, data = holds.pods_to_move(self._view, name), self._held(claim)
        if not self._is_released(claim):
            obstacle = data or holds.pinned_pod(pods)
            if node and not node.message.spec.unschedulable:
                obstacle = "its Node was uncordoned"
            elif self._now > status.lastTransitionTime.seconds + DRAIN_S_MAX:
                obstacle = f"it was not drained within {DRAIN_S_MAX} s"
            if obstacle:
                cancel = self._resume(claim, NodeClaimReason.DRAIN_CANCELLED, obstacle)
                return [*cancel, *set_cordon(node, False)]
        obstacle = data
        if not data and not self._is_dead(claim, node):
            if pods:
                obstacle = holds.spent_budget(self._view, pods) or "its pods have not stopped yet"
            elif self._view.by_index(ATTACHMENTS, NODE, name):
                obstacle = "its volumes are still attached"
        return set_cordon(node, True) or (
            set_obstacle(claim, obstacle) if obstacle else self._delete(claim)
        )

    def _is_dead(self, claim: CacheEntry[NodeClaim], node: CacheEntry[Node] | None) -> bool:
        is_down = node is None or not readiness.node_ready(node.message)
        # A leader that does not reach the provider either may be the one that is cut off.
        if self._listing is None or self._listing.error:
            return False
        counts = is_down and (self._is_released(claim) or not self._is_cut_off)
        down_s = self._facts.duration_s("down", claim.key.name, holds=counts)
        return down_s >= self._spec.notReadySeconds and not self._listing.failures

    def _resume(self, claim: CacheEntry[NodeClaim], reason: str, message: str) -> list[Intent]:
        return [transition(claim, NodeClaimPhase.RUNNING, self._now, reason, message)]

    def _delete(
        self, claim: CacheEntry[NodeClaim], reason: str = "", message: str = ""
    ) -> list[Intent]:
        cordon = set_cordon(self._view.get("nodes", "", claim.key.name), True)
        return [transition(claim, NodeClaimPhase.DELETING, self._now, reason, message), *cordon]


def _accepts_pods(node: Node) -> bool:
    is_tainted = any(
        each.key in (taints.NOT_READY, taints.UNREACHABLE) for each in node.spec.taints
    )
    return readiness.node_ready(node) and not is_tainted
