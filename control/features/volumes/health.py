"""The health rules of VolumeMoves and VolumeSnapshots, and what they add to that of claims.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.features.volumes import moves, snapshots
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, size_limits
from holdfast.control.controllers.persistentvolume import data_sources
from holdfast.control.features.volumes import deleted_health, history_health
from holdfast.control.features.volumes.snapshots import populator
from holdfast.control.planning.diagnosis import storage
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove
    from holdfast.control.cache import CacheEntry


WAITING_S = 300.0
"""How long a move may last before the dashboard lists what it waits for."""
COPY_S = 6 * 3600.0
"""How long a snapshot or a copy may take if nothing reports an error."""
FAILED_S = 3600.0
"""How long the dashboard lists a failed move."""


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(moves.RESOURCE, diagnose_move)
    rules.add(snapshots.SNAPSHOTS, diagnose_snapshot, condition=None)
    rules.extend([claims.CLAIMS], _add_to_claim)
    rules.extend([claims.CLAIMS], history_health.add_lost_writes)
    rules.extend([claims.CLAIMS], deleted_health.add_to_claim)
    rules.extend([claims.VOLUMES], deleted_health.add_to_volume)
    rules.missing_claims.append(deleted_health.add_to_missing_claim)
    rules.cluster_rules.append(history_health.diagnose_forgotten)
    rules.populators.append((add_copy_progress, ""))


def diagnose_move(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report what a move waits for, or why it failed."""
    move: VolumeMove = entry.message
    diagnosis = Diagnosis(summary=move.status.message or "it has not started")
    if move.status.phase == moves.MovePhase.FAILED:
        hint = "the data has stayed where it was; fix the cause, and start another move"
        diagnosis.report(
            "MoveFailed",
            f"it failed: {move.status.message}",
            hint,
            state=ProblemState.FAILED,
            since=move.status.completionTime.seconds,
            label=move.status.phase,
            detail=move.status.message,
            headline=move.status.message,
            is_muted=context.now >= move.status.completionTime.seconds + FAILED_S,
        )
    if waiting := moves.waiting_message(move):
        diagnosis.report(
            "MoveWaiting",
            f"it is {waiting}",
            state=context.lasting_after(move.metadata.creationTimestamp.seconds, WAITING_S),
            since=move.metadata.creationTimestamp.seconds,
            label=move.status.phase,
            detail=waiting,
            headline=waiting,
            blocks=False,
        )
        if not moves.is_finished(move):
            command = f"holdfast volume cancel {entry.key.name} -n {entry.key.namespace}"
            text = "to leave the data where it is, cancel the move"
            diagnosis.propose("MoveWaiting", RecoveryStep(text, (command,)))
    return diagnosis


def add_volume_state(
    context: DiagnosisContext, claim: core.PersistentVolumeClaim, diagnosis: Diagnosis
) -> None:
    """Add to a bound claim's diagnosis whether its size is enforced, and whether it is held."""
    entry = context.cluster.get(claims.VOLUMES, "", claim.spec.volumeName)
    if entry is None:
        return
    if claims.is_builtin(entry.message):
        diagnosis.summary += f"; its size is {size_limits.explanation(entry.message)}"
    if name := claims.holding_move(entry.message):
        diagnosis.note(
            "VolumeMoving",
            f"its data is being moved, and no pod can use it meanwhile: {name}",
            "see what the move is doing",
            f"holdfast why volumemove/{name} -n {claim.metadata.namespace}",
        )


def diagnose_snapshot(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry] = ()
) -> Diagnosis:
    """Examine a VolumeSnapshot."""
    diagnosis = Diagnosis(summary="it is ready to use")
    snapshot = snapshots.read_snapshot(entry.message)
    content_entry = context.cluster.get(snapshots.CONTENTS, "", snapshot.content)
    content = snapshots.read_content(content_entry.message) if content_entry else None
    if content is not None and not content.is_bound_to(snapshot.metadata):
        content = None
    if snapshot.metadata.HasField("deletionTimestamp"):
        if copies := data_sources.copies_of(context, claims.FROM_SNAPSHOT, *entry.key[1:]):
            names = format_names(copy.key.name for copy in copies)
            diagnosis.note(
                "SnapshotInUse", f"it is deleted once these claims have their data: {names}"
            )
        elif content is not None and (error := content.status.get("error")):
            diagnosis.note(
                "SnapshotDeletionFailed", f"its data cannot be deleted: {error.get('message', '')}"
            )
    elif snapshot.error:  # It is no failure, because the snapshot is tried again.
        since = snapshot.metadata.creationTimestamp.seconds
        diagnosis.report(
            "SnapshotFailed",
            f"it is not ready: {snapshot.error}",
            state=context.lasting_after(since, storage.PROVISIONING_S),
            since=since,
            label="Failed",
            headline=snapshot.error,
            blocks=not snapshot.is_ready,
        )
    elif not snapshot.is_ready:
        driver = f'the driver "{content.driver}"' if content else "the snapshot controller"
        since = snapshot.metadata.creationTimestamp.seconds
        diagnosis.report(
            "SnapshotPending",
            f"it waits for {driver}",
            state=context.lasting_after(since, COPY_S),
            since=since,
        )
    if content is not None and content.driver == claims.LOCAL:
        _check_node(context, content.handle, diagnosis)
    return diagnosis


def _check_node(context: DiagnosisContext, handle: str, diagnosis: Diagnosis) -> None:
    if place := snapshots.parse_local_handle(handle):
        diagnosis.summary += f", on the node {place.node}"
        node = context.cluster.get("nodes", "", place.node)
        if node is None or not readiness.node_ready(node.message):
            state = "not ready" if node else "no longer in the cluster"
            diagnosis.note(
                "DataNodeNotReady" if node else "DataNodeGone",
                f"its data is on the node {place.node}, which is {state}",
            )


def add_copy_progress(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report a bound claim whose built-in volume still waits for the copy of its source."""
    claim = entry.message
    is_bound_copy = claims.is_copy(claim) and claims.is_bound(claim)
    if not (is_bound_copy and data_sources.awaits_data(context.cluster, claim)):
        return
    source = claim.spec.dataSource
    text = f'it is being filled from the {source.kind} "{source.name}"'
    failure = context.recent_warnings(entry).get(populator.FAILED)
    if failure:
        since = claim.metadata.creationTimestamp.seconds
        state = context.lasting_after(since, storage.PROVISIONING_S)
        diagnosis.report(
            "CopyFailed",
            f"{text}, which has failed: {failure}",
            state=state,
            since=since,
            label="Not copied yet",
        )
    else:
        volume = context.cluster.get(claims.VOLUMES, "", claim.spec.volumeName)
        since = (volume or entry).message.metadata.creationTimestamp.seconds
        diagnosis.report("Copying", text, state=context.lasting_after(since, COPY_S), since=since)


def _add_to_claim(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    if not context.is_brief and claims.is_bound(entry.message):
        add_volume_state(context, entry.message, diagnosis)
