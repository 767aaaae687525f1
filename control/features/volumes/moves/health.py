"""Explains a VolumeMove for `holdfast why`, and what it would do for `holdfast plan`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.volumes import moves
from holdfast.api.objects.storage import claims, size_limits
from holdfast.control.planning.diagnosis.context import Diagnosis, DiagnosisContext

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove
    from holdfast.control.cache import CacheEntry


WAITING_S = 300.0
"""How long a move may last before the dashboard lists what it waits for."""
FAILED_S = 3600.0
"""How long the dashboard lists a failed move."""


def diagnose(
    _context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report what a move waits for, or why it failed."""
    move: VolumeMove = entry.message
    diagnosis = Diagnosis(summary=move.status.message or "it has not started")
    if move.status.phase == moves.MovePhase.FAILED:
        hint = "the data has stayed where it was; fix the cause, and start another move"
        diagnosis.add(f"it failed: {move.status.message}", hint)
    if waiting := moves.waiting_message(move):
        diagnosis.add(f"it is {waiting}")
        if not moves.is_finished(move):
            command = f"holdfast volume cancel {entry.key.name} -n {entry.key.namespace}"
            diagnosis.suggest("to leave the data where it is, cancel the move", command)
    return diagnosis


def fault(move: VolumeMove, now: float) -> str:
    """Return the problem of a move that needs attention, or ""."""
    status = move.status
    if status.phase == moves.MovePhase.FAILED and now < status.completionTime.seconds + FAILED_S:
        return status.message
    is_old = now >= move.metadata.creationTimestamp.seconds + WAITING_S
    return moves.waiting_message(move) if is_old else ""


def add_volume_state(
    context: DiagnosisContext, claim: core.PersistentVolumeClaim, diagnosis: Diagnosis
) -> None:
    """Add to a bound claim's diagnosis whether its size is enforced, and whether it is held."""
    entry = context.cluster.get(claims.VOLUMES, "", claim.spec.volumeName)
    if entry is None or not claims.is_builtin(entry.message):
        return
    diagnosis.summary += f"; its size is {size_limits.explanation(entry.message)}"
    if name := claims.holding_move(entry.message):
        diagnosis.add(
            f"its data is being moved to another node, and no pod can use it meanwhile: {name}",
            "see what the move is doing",
            f"holdfast why volumemove/{name} -n {claim.metadata.namespace}",
        )
