"""Reports for `holdfast plan` what a VolumeMove would do, and what becomes of deleted claims' data.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.volumes import moves
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, deleted
from holdfast.control.features.volumes.moves import move_rules
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.simulation.hooks import PlanHooks, SimulatedChange

if TYPE_CHECKING:
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove
    from holdfast.control.cache import CacheEntry

_CLAIM_OWNERS = (claims.CLAIMS, "namespaces", "statefulsets.apps")
"""The resources whose writes can delete claims."""
_OUTCOMES = {
    deleted.ReclaimOutcome.KEPT: f"would stay for {deleted.KEEP_DAYS} days, unless the disk fills, "
    "and `holdfast volume adopt` could take it back",
    deleted.ReclaimOutcome.RETAINED: "would stay until an administrator deletes it",
    deleted.ReclaimOutcome.ERASED: "would be erased for good",
}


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


@contextlib.asynccontextmanager
async def compare_claims(change: SimulatedChange) -> AsyncIterator[None]:
    """Remark on the data of the claims that the change would delete."""
    before: list[tuple[CacheEntry, CacheEntry]] = []
    if any(resource in change.resources for resource in _CLAIM_OWNERS):
        context = change.context
        for claim in context.list(claims.CLAIMS):
            volume = context.cluster.get(claims.VOLUMES, "", claim.message.spec.volumeName)
            if volume is not None and not _is_going(context, claim):
                before.append((claim, volume))
    yield
    names: dict[str, list[str]] = {}
    for claim, volume in before:
        if _is_going(change.context, claim):
            name = f"persistentvolumeclaim/{claim.key.name}"
            names.setdefault(_OUTCOMES[deleted.outcome_of(volume.message)], []).append(name)
    change.reply.remarks.extend(
        f"the data of {format_names(each)} {outcome}" for outcome, each in sorted(names.items())
    )


def _is_going(context: DiagnosisContext, claim: CacheEntry) -> bool:
    current = context.cluster.get(*claim.key)
    namespace = context.cluster.get("namespaces", "", claim.key.namespace)
    return current is None or current.is_deleting or bool(namespace and namespace.is_deleting)


def register(hooks: PlanHooks) -> None:
    """Add the remarks about VolumeMoves and deleted claims."""
    hooks.comparisons.append(compare_claims)
    hooks.add_remarks(plan_remarks)
