"""Decide what a release answers for: the objects that it waits for, watches and can take back.

It marks these workloads and Ingresses with its name. They include those that a superseded release
has changed, whose watch has ended early.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.release_marks import RELEASE
from holdfast.applications.model import changes, descriptions, objects, records, stops
from holdfast.applications.model.names import WORKLOADS
from holdfast.applications.model.records import ObjectChange, ReleasePhase
from holdfast.applications.planner import fallbacks, rollbacks
from holdfast.applications.planner.policies import WatchPolicy

if TYPE_CHECKING:
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.planner.fallbacks import ReleaseFallback
    from holdfast.applications.planner.inputs import PlanInputs
    from holdfast.applications.planner.object_changes import WantedChanges


class SupervisedChanges(NamedTuple):
    """The result of `supervise`."""

    changes: Sequence[ObjectChange]
    """The changes with their fallbacks, causes and marks, in the order of writing."""
    awaited: Sequence[ObjectName]
    """The objects that must become ready or complete, if the release `waits`."""
    waits: bool
    """Whether the release waits for its objects. Otherwise it ends once they are written."""
    is_watched: bool
    """Whether it also watches its pods for a while after they are ready."""


def supervise(
    inputs: PlanInputs, wanted: WantedChanges, fallback: ReleaseFallback
) -> SupervisedChanges:
    """Return the complete changes of a release, and how it waits for them."""
    # Until a first release has succeeded, each of its successors answers for all workloads.
    is_unproven = is_retry(inputs) or fallback.is_first or _cuts_first_short(inputs)
    completed = _completed(
        inputs, _with_fallbacks(inputs, wanted, fallback), awaits_all=is_unproven
    )
    awaited = [change for change in completed if _is_awaited(change, inputs.release)]
    waits = _waits(inputs, wanted.replaced)
    starts_pods = any(_starts_pods(change, wanted.replaced) for change in awaited)
    is_watched = waits and (starts_pods or is_unproven or any(map(_opens_ports, completed)))
    return SupervisedChanges(completed, [change.key for change in awaited], waits, is_watched)


def is_retry(inputs: PlanInputs) -> bool:
    """Return whether a release is another attempt at objects that have never been good.

    The objects of a release that has failed and stayed are there, so no difference shows that.
    """
    current = records.in_effect(inputs.basis.history)
    is_good = current is not None and current.status.phase != ReleasePhase.FAILED
    return inputs.policy.retries_failure and not is_good


def _cuts_first_short(inputs: PlanInputs) -> bool:
    """Return whether a release takes over from a first one."""
    previous, superseded = inputs.basis.previous, fallbacks.superseded_release(inputs.basis)
    return previous is not None and previous.is_first and superseded is not None


def _with_fallbacks(
    inputs: PlanInputs, wanted: WantedChanges, fallback: ReleaseFallback
) -> list[ObjectChange]:
    """Return the changes in the order of writing, with all that a rollback would take back."""
    by_key = dict(wanted.by_key)
    for key, tree in fallback.reversal.trees.items():
        unchanged = ObjectChange(*key, inputs.live.get(key), inputs.live.get(key), None)
        by_key[key] = by_key.get(key, unchanged)._replace(fallback=tree)
    return [by_key[key] for key in sorted(by_key, key=rollbacks.write_order)]


def _completed(
    inputs: PlanInputs, everything: Sequence[ObjectChange], *, awaits_all: bool
) -> list[ObjectChange]:
    """Return the changes with their causes, and with the release's mark where it answers."""
    affected = {change.key for change in everything if _differs_from_fallback(change)}
    read = {source for tree in inputs.live.values() for source in objects.sources_of(tree)}
    superseded = fallbacks.superseded_release(inputs.basis)
    completed = []
    for wanted in everything:
        sources = sorted(key for key in objects.sources_of(wanted.after) if key in affected)
        change = wanted._replace(cause=_cause_of(wanted, sources))
        if (after := change.after) is None:
            completed.append(change)
            continue
        # The fallback may keep a new password, so only the mark shows pods that are being replaced.
        mark = objects.annotations_of(change.before or {}).get(RELEASE)
        is_inherited = superseded is not None and mark == superseded.metadata.name
        is_rolled = change.kind != "Job" and (bool(sources) or awaits_all or is_inherited)
        if change.kind in (*WORKLOADS, "Ingress") and (change.key in affected or is_rolled):
            change = change._replace(after=objects.annotated(after, {RELEASE: inputs.release}))
        elif change.key in read and change.fallback is None:
            # Pods would keep their copy of a deleted object, so it is emptied instead.
            change = change._replace(fallback=objects.without_bookkeeping(objects.emptied(after)))
        completed.append(change)
    return completed


def _differs_from_fallback(change: ObjectChange) -> bool:
    return any(map(changes.is_material, (change, change._replace(before=change.fallback))))


def _cause_of(change: ObjectChange, sources: Sequence[ObjectName]) -> str:
    """Return why an object changes, or why its pods do. `sources` are those that change."""
    before, after = change.before, change.after
    if before is None or after is None:
        return "" if before is after else "it is new" if after else "it is no longer described"
    images = [[each["image"] for each in objects.containers_of(tree)] for tree in (before, after)]
    if images[0] != images[1]:
        return "its image has changed"
    if change.kind == "Job":
        return "" if before == after else "it runs again"
    if objects.has_pods(after) and not objects.has_pods(before):
        return "it was stopped"
    if changes.is_material(change):
        return "its description has changed"
    listed = ", ".join(f"{kind.lower()}/{name}" for kind, name in sources)
    return listed and f"{listed} has changed"


def _is_awaited(change: ObjectChange, release: str) -> bool:
    """Return whether an object has the release's mark, and can become ready or complete."""
    is_marked = objects.annotations_of(change.after or {}).get(RELEASE) == release
    is_suspended = change.kind == "Job" and stops.remembered(change.after) is not None
    return is_marked and change.kind != "CronJob" and not is_suspended


def _waits(inputs: PlanInputs, replaced: Container[ObjectName]) -> bool:
    """Return whether the watch policy applies to a release that replaces these pods."""
    if inputs.policy.watch is WatchPolicy.IF_ASKED:
        asking = (service for service in inputs.spec.services if service.update.rollback)
        return any(descriptions.workload_of(inputs.spec, service) in replaced for service in asking)
    return inputs.policy.watch is WatchPolicy.ALWAYS


def _opens_ports(change: ObjectChange) -> bool:
    """Return whether a change publishes ports, which may turn out to be in use."""
    is_balancer = change.kind == "Service" and "loadBalancerClass" in (change.after or {}).get(
        "spec", {}
    )
    return is_balancer and changes.is_material(change)


def _starts_pods(change: ObjectChange, replaced: Container[ObjectName]) -> bool:
    """Return whether a Deployment gets new pods, from this release or from a superseded one."""
    if change.kind != "Deployment" or not objects.has_pods(change.after):
        return False
    is_inherited = change.before != change.fallback or not change.cause
    return change.key in replaced or is_inherited or not objects.has_pods(change.before)
