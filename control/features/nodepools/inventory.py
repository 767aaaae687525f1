"""One pool with its NodeClaims: their names, their cost, and whether there may be another.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api.features.nodepools import pools, rules
from holdfast.api.features.nodepools.pools import NodeClaimPhase, NodeClaimReason, NodePoolReason
from holdfast.api.identity import for_controller
from holdfast.api.nodepools.v1.nodepools_pb2 import NodeClaim, NodePool, NodePoolSpec
from holdfast.api.objects import conditions, cost

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

IDENTITY = for_controller("node-pool")
OBSTACLES: dict[str, str] = {
    NodePoolReason.RESTORED: "it was restored from the backup of another cluster",
    NodePoolReason.PROVIDER_FAILING: "its provider does not work",
    NodePoolReason.NODES_SILENT: "most nodes are not ready, so the fault may be in the network",
    NodePoolReason.BACKOFF: "it waits after a machine failed to start",
    NodePoolReason.DELETING: "it is being deleted",
    NodePoolReason.MAX_SIZE: "it has reached its maximum size",
    NodePoolReason.COST_LIMIT: "another machine would exceed its cost limit",
}
"""The reasons in words that any user may read."""


@dataclass
class PoolInventory:
    """A pool and its claims at one moment."""

    entry: CacheEntry[NodePool]
    claims: list[CacheEntry[NodeClaim]] = field(default_factory=list)
    """Oldest first."""

    @property
    def pool(self) -> NodePool:
        """The pool itself."""
        return self.entry.message

    @property
    def name(self) -> str:
        """The pool's name."""
        return self.entry.key.name

    @property
    def price(self) -> cost.Rate:
        """The price of a new machine."""
        return cost.parse_rate(self.pool.spec.price)

    @property
    def template_hash(self) -> str:
        """A digest of the fields that determine a new machine's resources."""
        spec = self.pool.spec
        part = NodePoolSpec(
            taints=spec.taints,
            provider=spec.provider,
            allocatable=spec.allocatable,
            bootstrap=spec.bootstrap,
        )
        part.provider.ClearField("timeoutSeconds")
        part.provider.ClearField("settleSeconds")
        return hashlib.sha256(part.SerializeToString(deterministic=True)).hexdigest()[:10]

    def staying(self) -> list[CacheEntry[NodeClaim]]:
        """Return the claims that count towards the minimum size."""
        return [
            claim
            for claim in self.claims
            if claim.message.status.phase in (*pools.STARTING, NodeClaimPhase.RUNNING)
            and claim.message.status.reason != NodeClaimReason.DEAD
            and not claim.is_deleting
        ]

    def hourly_cost(self, others: int = 0) -> float:
        """Return the cost of the claims, and of `others` more machines."""
        rates = (cost.parse_rate(claim.message.spec.price) for claim in self.claims)
        return sum(rate.amount_per_hour for rate in rates) + others * self.price.amount_per_hour

    def exceeded_limit(self, others: int = 0) -> NodePoolReason | None:
        """Return the limit that the claims and `others` more machines exceed."""
        if len(self.claims) + others > self.pool.spec.maxSize:
            return NodePoolReason.MAX_SIZE
        is_too_dear = rules.exceeds_cost_limit(self.pool.spec, self.hourly_cost(others))
        return NodePoolReason.COST_LIMIT if is_too_dear else None

    def fault(self) -> NodePoolReason | None:
        """Return the reason of the pool's Ready condition, if that is false."""
        ready = conditions.condition(self.pool.status.conditions, "Ready")
        return NodePoolReason(ready.reason) if ready and ready.status == "False" else None

    def growth_obstacle(self, count: int = 1) -> NodePoolReason | None:
        """Return why the pool may not add this many machines."""
        if self.entry.is_deleting:
            return NodePoolReason.DELETING
        status = self.pool.status
        if obstacle := self.fault() or self.exceeded_limit(len(status.unknownMachines) + count):
            return obstacle
        # After a failure, one machine must succeed before many are paid for.
        starting = sum(claim.message.status.phase in pools.STARTING for claim in self.claims)
        return NodePoolReason.BACKOFF if status.failures and starting + count > 1 else None

    def machine_name(self, serial: int) -> str:
        """Return a name that no other pool or cluster gives to a machine."""
        issuer = f"{self.pool.status.clusterID}/{self.pool.metadata.uid}"
        return f"{self.name}-{hashlib.sha256(issuer.encode()).hexdigest()[:6]}-{serial}"

    def has_issued(self, name: str) -> bool:
        """Return whether this pool, in this cluster, has ordered a machine of this name."""
        serial = serial_of(name)
        return 0 < serial <= self.pool.status.serial and name == self.machine_name(serial)

    def new_claim(self, name: str, now: float) -> NodeClaim:
        """Return the claim for a new machine."""
        spec, claim = self.pool.spec, NodeClaim()
        claim.metadata.name = name
        claim.metadata.labels[pools.POOL_LABEL] = claim.spec.poolName = self.name
        claim.spec.poolUID, claim.spec.price = self.pool.metadata.uid, spec.price
        claim.spec.templateHash = self.template_hash
        claim.spec.labels.update(spec.labels)
        claim.spec.taints.extend(spec.taints)
        claim.status.phase, claim.status.reason = NodeClaimPhase.PENDING, NodeClaimReason.ORDERED
        claim.status.lastTransitionTime.seconds = int(now)
        return claim


def serial_of(name: str) -> int:
    """Return the number at the end of a machine's name, or 0."""
    suffix = name.rpartition("-")[2]
    return int(suffix) if suffix.isdecimal() else 0


def inventories(view: ClusterView) -> list[PoolInventory]:
    """Return all pools, cheapest first."""
    by_uid = {entry.message.metadata.uid: PoolInventory(entry) for entry in view.list(pools.POOLS)}
    for claim in sorted(view.list(pools.CLAIMS), key=lambda entry: entry.created):
        if inventory := by_uid.get(claim.message.spec.poolUID):
            inventory.claims.append(claim)
    return sorted(by_uid.values(), key=lambda inventory: inventory.price)


def pool_of(view: ClusterView, claim: NodeClaim) -> NodePool | None:
    """Return a claim's pool, unless someone has removed that by force."""
    entry = view.get(pools.POOLS, "", claim.spec.poolName)
    return entry.message if entry and entry.message.metadata.uid == claim.spec.poolUID else None
