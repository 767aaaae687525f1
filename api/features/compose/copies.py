"""Keep the releases of an application's copy from acting on the original (I14).

A copy is deployed from the same description as its original, which names the original's hosts and
schedules. Its hosts therefore change only by `holdfast app`, and its tasks stay suspended.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence

from holdfast.api.features.releases import objects
from holdfast.api.features.releases.changes import LiveTrees
from holdfast.api.features.releases.records import CLAIM, WORKLOADS, ObjectChange

COPIED_FROM = "holdfast.dev/copied-from"
"""On the objects of a copy: the namespace of the original."""
MARKED_KINDS = (*WORKLOADS, CLAIM)


def original_of(live: LiveTrees) -> str:
    """Return the namespace from which an application was copied, or ""."""
    marks = (objects.annotations_of(tree).get(COPIED_FROM, "") for tree in live.values())
    return next(filter(None, marks), "")


def confine(
    wanted: Sequence[ObjectChange], live: LiveTrees
) -> tuple[list[ObjectChange], list[str]]:
    """Return the changes that a description may make to an application, and the warnings."""
    if not (original := original_of(live)):
        return [*wanted], []
    kept = [
        _confined(each, original) for each in wanted if each.kind != "Ingress" or not each.after
    ]
    warning = (
        f'this is a copy of the application in "{original}", so it does not get the described'
        " hosts. To change its own: holdfast app host"
    )
    return kept, [warning] if len(kept) < len(wanted) else []


def _confined(change: ObjectChange, original: str) -> ObjectChange:
    if change.after is None or change.kind not in MARKED_KINDS:
        return change
    after = objects.annotated(change.after, {COPIED_FROM: original})
    if change.kind == "CronJob" and (change.before is None or change.before["spec"].get("suspend")):
        after["spec"] = after["spec"] | {"suspend": True}
    return change._replace(after=after)
