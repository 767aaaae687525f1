"""The replicas that a Deployment has lost to failures, which a release that changes it brings back.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects.run_states import RunEvent, StateLayout
from holdfast.applications.model import changes, objects, stops

if TYPE_CHECKING:
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.records import ObjectChange


def lost_replicas(workload: Tree | None) -> int:
    """Return how many replicas have failed for good. A stopped service lacks none."""
    if workload is None or workload["kind"] != "Deployment":
        return 0
    failure = stops.state_of(workload).failure_at(workload["spec"].get("replicas", 1))
    return failure.lost if failure and stops.remembered(workload) is None else 0


def revived(deployment: Tree, layout: StateLayout) -> Tree:
    """Return a shallow copy that has these replicas again, and whose failure is over."""
    replicas = deployment["spec"].get("replicas", 1) + lost_replicas(deployment)
    return stops.after(objects.scaled(deployment, replicas), RunEvent.REVIVE, layout)


def repaired(
    wanted: Mapping[ObjectName, ObjectChange], layout: StateLayout
) -> dict[ObjectName, ObjectChange]:
    """Return the changes of failed Deployments, revived if they or what they read will differ."""
    found = {}
    for key, change in wanted.items():
        if change.after is not None and lost_replicas(change.after):
            sources = (wanted[each] for each in objects.sources_of(change.after) if each in wanted)
            if any(map(changes.is_material, (change, *sources))):
                found[key] = change._replace(after=revived(change.after, layout))
    return found
