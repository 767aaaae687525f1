"""Derives a NodePool's status, which is all that scaling, `plan` and `why` know of its faults.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.nodepools import pools
from holdfast.api.features.nodepools.pools import NodeClaimReason, NodePoolReason
from holdfast.api.objects import conditions, cost, readiness
from holdfast.control.features.nodepools import lifecycle, shortfalls
from holdfast.control.features.nodepools.forecast import ARCHITECTURE
from holdfast.control.features.nodepools.inventory import OBSTACLES, PoolInventory
from holdfast.control.registry.intents import Intent
from holdfast.system.process.backoff import backoff_s

if TYPE_CHECKING:
    from holdfast.api.nodepools.v1.nodepools_pb2 import NodePoolStatus
    from holdfast.control.controllers.reconcile import ClusterView

BACKOFF_FIRST_S, BACKOFF_MAX_S = 30.0, 1800.0


def pool_writes(
    view: ClusterView, inventory: PoolInventory, facts: lifecycle.PoolFacts
) -> list[Intent]:
    """Return the write of a pool's status, or its removal once it has no machines."""
    pool = inventory.entry.copy_message()
    status, listing = pool.status, facts.listings.get(pool.metadata.uid)
    if not status.clusterID or pool.metadata.annotations.get(pools.ADOPTED_BY) == facts.cluster_id:
        status.clusterID = facts.cluster_id
    is_restored = status.clusterID != facts.cluster_id
    if inventory.entry.is_deleting:
        is_listed = listing and not listing.error
        if is_restored or not status.serial or (is_listed and not inventory.claims):
            return lifecycle.removal(inventory.entry)
    if listing and not listing.error:
        unknown = listing.names - {claim.key.name for claim in inventory.claims}
        status.unknownMachines[:] = sorted(unknown)[: pools.SIZE_MAX]
    _count(view, inventory, status)
    _learn(view, inventory, status, facts.now)
    _record_failures(inventory, status, facts.now)
    fault, detail = None, ""
    if is_restored:
        command = f"holdfast annotate nodepool {inventory.name} --overwrite"
        fault = NodePoolReason.RESTORED
        detail = f"if that is gone for good, run `{command} {pools.ADOPTED_BY}={facts.cluster_id}`"
    elif listing and listing.error:
        fault, detail = NodePoolReason.PROVIDER_FAILING, listing.error
    elif lifecycle.is_cut_off(view, inventory, facts):
        fault = NodePoolReason.NODES_SILENT
    elif facts.now < _retry_at(status):
        fault = NodePoolReason.BACKOFF
    if listing or is_restored:
        message = ": ".join(filter(None, (OBSTACLES[fault], detail))) if fault else ""
        state, reason = str(not fault), fault or "Ready"
        conditions.set_condition(status.conditions, "Ready", state, facts.now, reason, message)
        status.observedGeneration = pool.metadata.generation
    return [] if pool == inventory.pool else [Intent.update_of(inventory.entry, pool, "status")]


def _count(view: ClusterView, inventory: PoolInventory, status: NodePoolStatus) -> None:
    nodes = (view.get("nodes", "", claim.key.name) for claim in inventory.claims)
    unknown = len(status.unknownMachines)
    conditions.set_count(status, "size", len(inventory.claims) + unknown)
    conditions.set_count(status, "ready", sum(readiness.node_ready(n.message) for n in nodes if n))
    total = cost.Rate(inventory.hourly_cost(unknown), inventory.price.currency)
    status.cost = cost.format_rate(total)


def _learn(view: ClusterView, inventory: PoolInventory, status: NodePoolStatus, now: float) -> None:
    """Keep what a real machine shows, for the time when the pool is empty."""
    if model := shortfalls.model_node(view, inventory):
        status.architecture = model.metadata.labels.get(ARCHITECTURE, "")
        status.templateHash = inventory.template_hash
        status.ClearField("allocatable")
        status.allocatable.MergeFrom(model.status.allocatable)
    status.ClearField("shortfall")
    if shortfall := shortfalls.to_store(view, inventory, model, now):
        status.shortfall.CopyFrom(shortfall)


def _record_failures(inventory: PoolInventory, status: NodePoolStatus, now: float) -> None:
    for entry in inventory.claims:
        claim = entry.message.status
        if (changed_at := claim.lastTransitionTime.seconds) <= status.lastFailureTime.seconds:
            continue
        if claim.reason in pools.FAILURES:
            # Machines that were ordered together count as one attempt.
            status.failures += changed_at >= _retry_at(status)
            status.lastFailure = f"{entry.key.name}: {claim.message}"
            status.lastFailureTime.seconds = changed_at
        elif claim.reason == NodeClaimReason.JOINED:
            status.ClearField("failures")
    if now > _retry_at(status) + 2 * inventory.pool.spec.joinTimeoutSeconds:
        status.ClearField("failures")  # No further machine was needed.


def _retry_at(status: NodePoolStatus) -> float:
    if not status.failures:
        return 0.0
    delay_s = backoff_s(status.failures - 1, BACKOFF_FIRST_S, BACKOFF_MAX_S)
    return status.lastFailureTime.seconds + delay_s
