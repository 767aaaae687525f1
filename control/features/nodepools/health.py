"""The health rules of NodePools and NodeClaims, and what pools mean for a waiting pod.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.nodepools import pools
from holdfast.api.features.nodepools.pools import NodeClaimPhase, NodeClaimReason, NodePoolReason
from holdfast.api.objects import conditions
from holdfast.control.features.nodepools.inventory import OBSTACLES, PoolInventory, inventories
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules, ProblemRank
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.nodepools.v1.nodepools_pb2 import NodeClaim, NodePool, NodePoolStatus
    from holdfast.control.cache import CacheEntry

REMOVAL_S = 900.0
"""How long the removal of a machine may take before it needs attention."""
_HINTS = {
    NodePoolReason.RESTORED: "adopt the pool, or delete it, which leaves its machines alone",
    NodePoolReason.PROVIDER_FAILING: "check spec.provider, its Secret and its program",
    NodePoolReason.NODES_SILENT: "repair the network, or delete the NodeClaims of dead machines",
    NodePoolReason.MAX_SIZE: "raise spec.maxSize",
    NodePoolReason.COST_LIMIT: "raise spec.costLimit",
}


def register(rules: HealthRules) -> None:
    """Add the rules."""
    rules.add(pools.POOLS, _diagnose_pool, rank=ProblemRank.NODE, condition=None)
    rules.add(pools.CLAIMS, _diagnose_claim, rank=ProblemRank.NODE, condition=None)
    rules.extend(["pods"], _add_to_pod)
    rules.maintenance.append(_is_coming_or_going)
    rules.deletion_limits_s |= dict.fromkeys((pools.POOLS, pools.CLAIMS), REMOVAL_S)


def _inventories(context: DiagnosisContext) -> dict[str, PoolInventory]:
    return {inventory.name: inventory for inventory in inventories(context.cluster)}


def _diagnose_pool(context: DiagnosisContext, entry: CacheEntry[NodePool], _: object) -> Diagnosis:
    inventory = context.once(_inventories).get(entry.key.name) or PoolInventory(entry)
    diagnosis, spec, status = Diagnosis(), entry.message.spec, entry.message.status
    diagnosis.summary = f"it has {format_count(status.size, 'machine')}, and no pod needs another"
    diagnosis.related = [claim for claim in inventory.claims if context.may_read(*claim.key)]
    if status.observedGeneration != entry.message.metadata.generation:
        diagnosis.await_controller()
    elif status.ready < spec.minSize:
        diagnosis.progress = f"{status.ready} of at least {spec.minSize} machines are ready"
    obstacle = inventory.fault() or inventory.growth_obstacle()
    if obstacle in (NodePoolReason.MAX_SIZE, NodePoolReason.COST_LIMIT):
        cause = f"it does not grow, because {OBSTACLES[obstacle]}"
        if status.blockedPods:
            cause += f"; {format_count(status.blockedPods, 'waiting pod')} would fit"
            diagnosis.report(obstacle, cause, _HINTS[obstacle], blocks=False)
    elif obstacle and obstacle in _HINTS:
        ready = conditions.condition(status.conditions, "Ready")
        cause = f"it neither grows nor shrinks, because {ready.message}"
        since = ready.lastTransitionTime.seconds
        state = context.lasting_after(since, 60)
        diagnosis.report(obstacle, cause, _HINTS[obstacle], state=state, since=since)
    if status.failures:
        attempts = format_count(status.failures, "attempt")
        hint = "check spec.provider, and read /var/log/cloud-init-output.log on a new machine"
        cause = f"{attempts} to add a machine failed, most recently {status.lastFailure}"
        diagnosis.report("MachinesFailing", cause, hint)
    if status.unknownMachines:
        names = format_names(status.unknownMachines)
        cause = f"machines without a NodeClaim count against its limits: {names}"
        hint = "delete them at the provider if you do not need them"
        diagnosis.report("UnknownMachines", cause, hint, blocks=False)
    if status.unfitPods:
        _explain_misfits(status, diagnosis)
    return diagnosis


def _explain_misfits(status: NodePoolStatus, diagnosis: Diagnosis) -> None:
    pods, shortfall = format_count(status.unfitPods, "waiting pod"), status.shortfall
    diagnosis.note("PodsDoNotFit", f"{pods} would not fit on a new machine: {status.unfitReason}")
    faults = [
        *(f"no {name}" for name in shortfall.resources),
        *(f"no CSI driver {name}" for name in shortfall.drivers),
        *(f"the taint {taint.key}" for taint in shortfall.taints),
    ]
    if faults:
        cause = f"it expects machines like {shortfall.nodeName}, which had {format_names(faults)}"
        hint = "repair spec.bootstrap or the add-on's DaemonSet, and the pool tries again"
        # Only a resource was promised. The others may be meant for different nodes.
        state = ProblemState.LASTING if shortfall.resources else ProblemState.NOTICE
        diagnosis.report("MachinesFallShort", cause, hint, state=state, blocks=False)


def _diagnose_claim(
    context: DiagnosisContext, entry: CacheEntry[NodeClaim], _: object
) -> Diagnosis:
    diagnosis, status = Diagnosis(), entry.message.status
    pool = context.cluster.get(pools.POOLS, "", entry.message.spec.poolName)
    is_released = entry.is_deleting or (pool is not None and pool.is_deleting)
    if status.phase != NodeClaimPhase.RUNNING:
        cause = f"it is in the phase {status.phase}, because {status.message}"
        state = context.lasting_after(_busy_since(entry.message), REMOVAL_S)
        cause = "; ".join(filter(None, (cause, status.obstacle)))
        diagnosis.report(f"Machine{status.phase}", cause, state=state)
    elif status.obstacle and (is_released or status.reason == NodeClaimReason.DEAD):
        what = "is no longer wanted" if is_released else "is dead"
        cause = f"it {what}, but is not deleted, because {status.obstacle}"
        hint = "move or delete that data, and delete the NodeClaim"
        diagnosis.report("MachineHoldsData", cause, hint)
    elif status.obstacle:
        diagnosis.summary = f"it stays, because {status.obstacle}"
    else:
        diagnosis.summary = "it is idle, and will be removed if it stays so"
    return diagnosis


def _busy_since(claim: NodeClaim) -> int:
    return max(claim.status.lastTransitionTime.seconds, claim.status.settleTime.seconds)


def _add_to_pod(context: DiagnosisContext, entry: CacheEntry[Pod], diagnosis: Diagnosis) -> None:
    if entry.message.spec.nodeName or context.is_brief or not context.once(_inventories):
        return
    for event in context.events(entry):
        if event.reason in (pools.TRIGGERED, pools.NOT_TRIGGERED):
            diagnosis.note(event.reason, event.message)
            return


def _is_coming_or_going(context: DiagnosisContext, name: str) -> bool:
    claim = context.cluster.get(pools.CLAIMS, "", name)
    if claim is None or claim.message.status.phase == NodeClaimPhase.RUNNING:
        return False
    is_dead = claim.message.status.reason == NodeClaimReason.DEAD
    return not is_dead and context.now < _busy_since(claim.message) + REMOVAL_S
