"""Reports for `holdfast plan` what a VolumeMove would do.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.volumes import moves
from holdfast.api.objects import readiness
from holdfast.control.features.volumes.moves import move_rules
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.simulation.hooks import PlanHooks

if TYPE_CHECKING:
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove


def plan_remarks(
    context: DiagnosisContext, written_keys: Iterable[tuple[str, str, str]]
) -> Iterator[str]:
    """Yield what each written VolumeMove would do. A plan never carries one out."""
    for key in written_keys:
        if key[0] == moves.RESOURCE and (entry := context.get(*key)) is not None:
            yield f"volumemove/{key[2]}: {_effect(context, entry.message)}"


def _effect(context: DiagnosisContext, move: VolumeMove) -> str:
    if moves.is_finished(move):
        return "it has finished, and does not run again"
    if move.spec.cancel:
        return "it is cancelled, so the data would stay where it is"
    if not context.may("list", "pods", move.metadata.namespace):
        return "you may not list the pods that it would evict"
    view, target = context.cluster, move.spec.targetNode
    try:
        group = move_rules.find_group(view, move)
        move_rules.check_pods(view, move, group)
    except move_rules.UnmovableError as error:
        return f"it would fail: {error}"
    if problem := move_rules.start_problem(view, move, group):
        return f"it would fail: {problem}"
    pods = [pod.metadata.name for pod in filter(readiness.pod_active, group.pods)]
    destination = f"node {target}" if target else "another node" if group.node else "a node"
    if name := move.spec.targetStorageClassName:
        destination = f"the class {name}" + ("" if group.node else f" on {destination}")
    source = moves.place_text(group.node)
    text = f"it would move {format_names(group.volumes)} from {source} to {destination}"
    return f"{text}, and evict {format_names(pods)}" if pods else text


def register(hooks: PlanHooks) -> None:
    """Add the remarks about VolumeMoves."""
    hooks.add_remarks(plan_remarks)
