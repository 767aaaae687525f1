"""The mark of a service that was stopped on purpose, which releases leave stopped.

The planner merges a release into the workload as if it ran, and then stops the result again. So a
stopped service gets each release's code and number of pods, and has them when it starts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.objects import completion, release_marks
from holdfast.api.objects.release_marks import RELEASE
from holdfast.applications.model import objects
from holdfast.applications.model.names import WORKLOADS

if TYPE_CHECKING:
    from holdfast.api.messages import RollingWorkload
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName

STOPPED = release_marks.STOPPED
NEVER_STARTED = "holdfast.dev/never-started"
"""On a workload that was created in the stopped state, until it is started."""
MARKS = STOPPED, NEVER_STARTED


def is_idle(workload: Tree) -> bool:
    """Return whether a Deployment is scaled to 0, or a Job or a CronJob is suspended."""
    return bool(workload["spec"].get("suspend")) or not objects.has_pods(workload)


def remembered(workload: Tree | None) -> int | None:
    """Return the number of pods in the mark, or None unless the workload was stopped."""
    if workload is None or workload["kind"] not in WORKLOADS:
        return None
    text = objects.annotations_of(workload).get(STOPPED, "")
    return int(text) if re.fullmatch("[0-9]{1,9}", text) and is_idle(workload) else None


def stopped(workload: Tree, replicas: int) -> Tree:
    """Return a shallow copy that is stopped, and remembers this number of pods."""
    fields = {"replicas": 0} if workload["kind"] == "Deployment" else {"suspend": True}
    marked = objects.annotated(workload, {STOPPED: str(replicas)})
    return marked | {"spec": marked["spec"] | fields}


def unstarted(workload: Tree, live: Tree | None, *, is_dormant: bool) -> Tree:
    """Return what becomes of a workload that a release writes, but must not start.

    `live` is its present state. If it `is_dormant`, it gains no pods that `start` would give it.
    """
    if live is not None and live["kind"] != "Job" and not is_idle(live):
        return workload
    earlier = 0 if live is None else remembered(live)
    count = earlier if is_dormant and earlier is not None else workload["spec"].get("replicas", 1)
    is_new = not is_dormant or live is None or NEVER_STARTED in objects.annotations_of(live)
    return objects.annotated(stopped(workload, count), {NEVER_STARTED: "true" if is_new else None})


def stopped_again(workload: Tree, live: Tree, replicas: int) -> Tree:
    """Return what a release makes of the stopped workload `live`, in the stopped state.

    Unlike `stopped`, it keeps the mark of a workload that was never started.
    """
    mark = objects.annotations_of(live).get(NEVER_STARTED)
    return objects.annotated(stopped(workload, replicas), {NEVER_STARTED: mark})


def started(workload: Tree, replicas: int) -> Tree:
    """Return a shallow copy without the mark, which has this number of pods or is not suspended."""
    fields = {"replicas": replicas} if workload["kind"] == "Deployment" else {"suspend": False}
    unmarked = objects.annotated(workload, dict.fromkeys(MARKS))
    return unmarked | {"spec": unmarked["spec"] | fields}


def starts_over(new: RollingWorkload, old: RollingWorkload | None) -> bool:
    """Return whether a write of a release starts a Deployment that was stopped or has ended."""
    if not (isinstance(old, Deployment) and isinstance(new, Deployment)) or old.spec.replicas:
        return False
    before, marks = old.metadata.annotations, (STOPPED, completion.COMPLETED, completion.FAILED)
    is_release = new.metadata.annotations.get(RELEASE) != before.get(RELEASE)
    return bool(is_release and new.spec.replicas and any(mark in before for mark in marks))


def dependencies_of(workload: Tree) -> list[ObjectName]:
    """Return the Deployments without which a workload's pods do not start."""
    from holdfast.api.objects.dependencies import DEPENDS_ON

    text = objects.annotations_of(workload).get(DEPENDS_ON, "")
    return [("Deployment", name) for name in re.findall(r"\bdeployment/([\w.-]+)", text)]


def unmet_dependencies(
    starting: Iterable[ObjectName], trees: LiveTrees, flags: str
) -> Iterator[str]:
    """Yield a sentence for each stopped service on which new pods would wait in vain.

    `flags` select the application in `holdfast app`.
    """
    needs = {
        other: key[1]
        for key in sorted(starting)
        for other in dependencies_of(trees[key])
        if remembered(trees.get(other)) is not None
    }
    for (_, name), dependent in needs.items():
        yield f"{dependent} needs {name}, which is stopped: holdfast app start {name} {flags}"
