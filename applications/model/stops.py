"""Stop and start the workloads of services, as trees. `api.objects.run_states` has the rules.

The planner merges a release into a stopped workload as if it ran, and then stops the result again.
So a stopped service gets each release's code and number of pods, and has them when it starts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.objects import run_states
from holdfast.api.objects.release_marks import RELEASE
from holdfast.api.objects.run_states import RunDemand, RunEnding, RunEvent
from holdfast.applications.model import objects
from holdfast.applications.model.names import WORKLOADS

if TYPE_CHECKING:
    from holdfast.api.messages import RollingWorkload
    from holdfast.api.objects.run_states import StateLayout, WorkloadRunState
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName


def state_of(workload: Tree) -> WorkloadRunState:
    """Return the stored run state of a workload."""
    return run_states.workload_state(objects.annotations_of(workload))


def after(
    workload: Tree, event: RunEvent, layout: StateLayout, replicas: int | None = None
) -> Tree:
    """Return a workload in the state to which an event leads, in which it remembers `replicas`.

    If that is its present state, it keeps its layout, so that no release has to write it.
    """
    old = state_of(workload)
    new = old.after(event) if replicas is None else old.after(event)._replace(replicas=replicas)
    return workload if new == old else objects.annotated(workload, new.annotations(layout))


def is_idle(workload: Tree) -> bool:
    """Return whether a Deployment is scaled to 0, or a Job or a CronJob is suspended."""
    return bool(workload["spec"].get("suspend")) or not objects.has_pods(workload)


def remembered(workload: Tree | None) -> int | None:
    """Return how many pods a workload gets when it starts, or None unless it was stopped."""
    if workload is None or workload["kind"] not in WORKLOADS or not is_idle(workload):
        return None
    state = state_of(workload)
    return None if state.demand is RunDemand.STARTED else state.replicas


def with_pods(workload: Tree, replicas: int) -> Tree:
    """Return a shallow copy with this number of pods. A Job or CronJob without any is suspended."""
    fields = (
        {"replicas": replicas} if workload["kind"] == "Deployment" else {"suspend": not replicas}
    )
    return workload | {"spec": workload["spec"] | fields}


def stopped(workload: Tree, replicas: int, layout: StateLayout) -> Tree:
    """Return a shallow copy that is stopped, and remembers this number of pods."""
    return after(with_pods(workload, 0), RunEvent.STOP, layout, replicas)


def started(workload: Tree, replicas: int, layout: StateLayout) -> Tree:
    """Return a shallow copy that is started, with this number of pods."""
    return after(with_pods(workload, replicas), RunEvent.START, layout)


def unstarted(workload: Tree, live: Tree | None, layout: StateLayout, *, is_dormant: bool) -> Tree:
    """Return what becomes of a workload that a release writes, but must not start.

    `live` is its present state. If it `is_dormant`, it gains no pods that `start` would give it.
    """
    if live is not None and live["kind"] != "Job" and not is_idle(live):
        return workload
    earlier = 0 if live is None else remembered(live)
    count = earlier if is_dormant and earlier is not None else workload["spec"].get("replicas", 1)
    is_new = not is_dormant or live is None or state_of(live).demand is RunDemand.CREATED
    return after(
        with_pods(workload, 0), RunEvent.CREATE if is_new else RunEvent.STOP, layout, count
    )


def patch_of(workload: Tree) -> Tree:
    """Return the merge patch that writes a workload's state, and its `replicas` or `suspend`."""
    field = "replicas" if workload["kind"] == "Deployment" else "suspend"
    marks = {key: objects.annotations_of(workload).get(key) for key in run_states.WORKLOAD_KEYS}
    return {"metadata": {"annotations": marks}, "spec": {field: workload["spec"][field]}}


def starts_over(new: RollingWorkload, old: RollingWorkload | None) -> bool:
    """Return whether a write of a release starts a Deployment that was stopped or has ended."""
    if not (isinstance(old, Deployment) and isinstance(new, Deployment)) or old.spec.replicas:
        return False
    is_release = new.metadata.annotations.get(RELEASE) != old.metadata.annotations.get(RELEASE)
    has_ended = run_states.workload_state(old.metadata.annotations).ending is not RunEnding.NONE
    return bool(is_release and new.spec.replicas and (has_ended or run_states.is_stopped(old)))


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
