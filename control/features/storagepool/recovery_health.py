"""The health rules for lost pools, unusable and unknown volumes, and the rotation of keys.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.backups import backups, restores
from holdfast.api.features.storagepool import adoption, disruption, faults
from holdfast.api.features.storagepool.faults import VolumeFault
from holdfast.api.features.storagepool.pools import PoolDiskState, PoolPhase
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects import conditions, readiness
from holdfast.api.objects.storage import claims, replicated
from holdfast.control.features.storagepool.diagnosis import POOL
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.rules import HealthRules

STALLED_S = 600.0
ADOPTED_MAX = 10
"""The most volumes that one proposed step adopts."""
_DECLARE_LOST = "holdfast storage disable --lost"


def register(rules: HealthRules) -> None:
    """Add the rules."""
    for addition in (_add_rotation, _add_unknown_volumes, _add_loss):
        rules.extend([replicated.POOLS], addition)
    rules.populators.append((_add_fault, faults.CONDITION))
    rules.extend([claims.CLAIMS], _explain_lost_claim)


def _add_rotation(
    context: DiagnosisContext, entry: CacheEntry[StoragePool], diagnosis: Diagnosis
) -> None:
    shown = entry.message.status.keys
    if not shown.message or entry.is_deleting:
        return
    since = shown.messageTime.seconds
    diagnosis.report(
        "RotatingKeys",
        f"its keys are being rotated: {shown.message}",
        "the rotation goes on by itself while the pool is healthy and all nodes are upgraded",
        state=ProblemState.LASTING if context.now > since + STALLED_S else ProblemState.NOTICE,
        since=since,
        topic="keys",
        blocks=False,
        origins=(POOL,),
    )


def _add_unknown_volumes(
    _context: DiagnosisContext, entry: CacheEntry[StoragePool], diagnosis: Diagnosis
) -> None:
    status = entry.message.status
    if not status.unknownVolumes or entry.is_deleting or status.phase == PoolPhase.UNAVAILABLE:
        return
    handles = [item.handle for item in status.unknownVolumes[:ADOPTED_MAX]]
    names = format_names(
        f"a {'snapshot' if adoption.is_snapshot(item.handle) else 'volume'} of {item.claim}"
        if item.claim
        else item.handle
        for item in status.unknownVolumes
    )
    diagnosis.report(
        "UnknownVolumes",
        f"it holds data that the cluster does not know: {names}",
        steps=[
            RecoveryStep("give the data claims and snapshots again", _storage("adopt", *handles)),
            RecoveryStep(
                "free the space",
                _storage("discard", *handles),
                erases="these volumes and snapshots",
            ),
        ],
        label="Unknown volumes",
        topic="contents",
        blocks=False,
    )


def _storage(*words: str) -> tuple[str]:
    return (shell_line("holdfast", "storage", *words),)


def _add_loss(
    context: DiagnosisContext, entry: CacheEntry[StoragePool], diagnosis: Diagnosis
) -> None:
    """Propose to give the pool up only if running nodes say that all copies of data are gone."""
    pool, status = entry.message, entry.message.status
    if entry.is_deleting or not disruption.may_be_lost(pool):
        return
    lost = [item for item in status.disks if item.state == PoolDiskState.LOST]
    nodes = sorted({item.disk.node for item in lost})
    if len(lost) < sum(item.formatted for item in status.disks):
        if status.phase == PoolPhase.UNAVAILABLE:
            hint = "only if the failed machines or disks are gone for good, erase all volumes with"
            diagnosis.suggest(f"{hint} `{_DECLARE_LOST}`, and restore them from a backup")
        return
    commands = [_DECLARE_LOST]
    members = (context.cluster.get("nodes", "", disk.node) for disk in pool.spec.disks)
    if all(node and readiness.node_ready(node.message) for node in members):
        commands += _storage("enable", *(f"{d.node}={d.device or d.size}" for d in pool.spec.disks))
    text = "if you cannot attach the disks again, start a new pool to restore backups into"
    diagnosis.problems.clear()
    diagnosis.hints.clear()
    diagnosis.report(
        "PoolLost",
        f"no copy of its data is left, because the disks on {format_names(nodes)} are all missing,"
        " unreadable or overwritten",
        steps=[RecoveryStep(text, tuple(commands), erases="all replicated volumes and snapshots")],
        state=ProblemState.FAILED,
        since=max((item.stateTime.seconds for item in lost), default=0),
        label="Lost",
    )


def _explain_lost_claim(
    context: DiagnosisContext, entry: CacheEntry[PersistentVolumeClaim], diagnosis: Diagnosis
) -> None:
    """Replace the general advice for a claim without a volume, which is to start empty."""
    claim = entry.message
    if claim.status.phase == "Lost" and faults.fault_of(claim) and not entry.is_deleting:
        diagnosis.problems.clear()
        diagnosis.hints.clear()
        _add_fault(context, entry, diagnosis)


def _add_fault(
    context: DiagnosisContext, entry: CacheEntry[PersistentVolumeClaim], diagnosis: Diagnosis
) -> None:
    claim, (_, namespace, name) = entry.message, entry.key
    if not (fault := faults.fault_of(claim)):
        return
    cause, hint, steps = faults.message_of(claim), "", []
    pool, successor = context.cluster.get(*replicated.POOL_KEY), faults.successor_name(claim)
    if snapshot := fault in faults.NEED_REPAIR and _repair_snapshot(context, claim):
        cause += f"; its next mount repairs it, once the snapshot {snapshot} is ready"
    elif fault == VolumeFault.DAMAGED:
        text = "take a snapshot of the volume, and then repair it"
        steps = [RecoveryStep(text, _storage("repair", name, "-n", namespace))]
    elif context.cluster.get(claims.CLAIMS, restores.HELPER_NAMESPACE, successor):
        cause += "; its files are being restored from a backup"
    elif pool is None or pool.is_deleting:
        hint = "create a new pool with `holdfast storage enable`, to restore the claim into"
    elif backup := faults.newest_backup(claim, context.once(_own_backups)):
        text = f"restore its files as they were {context.ago(backups.taken_at(backup))}"
        command = _storage("restore", name, "-n", namespace, "--backup", backup.metadata.name)
        steps = [RecoveryStep(text, command)]
    else:
        hint = "no backup of this cluster holds its files: delete it, and create it again, empty"
    diagnosis.report(
        fault,
        cause,
        hint,
        steps=steps,
        state=ProblemState.FAILED,
        since=conditions.condition(
            claim.status.conditions, faults.CONDITION
        ).lastTransitionTime.seconds,
        origins=(POOL,),
    )


def _repair_snapshot(context: DiagnosisContext, claim: PersistentVolumeClaim) -> str:
    name = claim.metadata.annotations.get(faults.REPAIR_AFTER, "")
    return name if context.cluster.get(snapshots.SNAPSHOTS, claim.metadata.namespace, name) else ""


def _own_backups(context: DiagnosisContext) -> list[Backup]:
    """Return this cluster's backups. A team may know of those that hold its claims."""
    cluster, entries = backups.cluster_uid(context.cluster), context.cluster.list(backups.BACKUPS)
    return [entry.message for entry in entries if entry.message.status.cluster == cluster]
