"""Find the volumes that a release takes from one workload and gives to another.

Two databases on one directory lose committed rows, and a node lets any number of its pods mount a
ReadWriteOnce claim. So a step of its own stops the old writers first, whatever they are called.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from holdfast.applications.model import objects
from holdfast.applications.model.merge import Tree
from holdfast.applications.model.records import ObjectChange, PlannedStep, StepPurpose


class VolumeHandover(NamedTuple):
    """A volume that gets another writer."""

    volume: str
    """The name of a claim, or the absolute path on a node."""
    giver: ObjectChange
    """The Deployment that stops writing to it."""
    taker: ObjectChange
    """The workload that starts to."""


def written_volumes(workload: Tree | None) -> set[str]:
    """Return the claims and the nodes' paths that a workload's lasting containers may write to."""
    spec = objects.template_of(workload).get("spec", {})
    sidecars = (each for each in spec.get("initContainers", ()) if "restartPolicy" in each)
    mounted = {
        mount.get("name")
        for container in (*sidecars, *spec.get("containers", ()))
        for mount in container.get("volumeMounts", ())
        if not mount.get("readOnly")
    }
    return {
        volume.get("persistentVolumeClaim", {}).get("claimName")
        or volume.get("hostPath", {}).get("path", "")
        for volume in spec.get("volumes", ())
        if volume.get("name") in mounted
    } - {""}


def gained(change: ObjectChange) -> set[str]:
    """Return the volumes that a workload starts writing to, also by being started."""
    return _in_use(change.after) - _in_use(change.before)


def needs_sole_use(workload: Tree | None) -> bool:
    """Return whether a Deployment does not even let its own old and new pod run together."""
    return workload is not None and workload["spec"].get("strategy", {}).get("type") == "Recreate"


def find(changes: Sequence[ObjectChange]) -> list[VolumeHandover]:
    """Return the handovers among some changes for which the giver must stop first."""
    takers = [(volume, change) for change in changes for volume in sorted(gained(change))]
    return [
        VolumeHandover(volume, giver, taker)
        for giver in changes
        if takers and giver.kind == "Deployment"
        for volume, taker in takers
        if volume in _in_use(giver.before) - _in_use(giver.after)
        if giver.after is None or needs_sole_use(giver.before) or needs_sole_use(taker.after)
    ]


def with_stops(steps: Sequence[PlannedStep]) -> list[PlannedStep]:
    """Return the steps, with a Stop step before each one that takes a volume over."""
    result: list[PlannedStep] = []
    pending = [*steps]
    while pending:
        starting = {change.key for change in pending[0].changes}
        remaining = [
            change
            for step in pending
            if step.purpose in (StepPurpose.PREPARE, StepPurpose.ROLLOUT)
            for change in step.changes
        ]
        stops = {
            giver.key: giver._replace(
                after=objects.scaled(giver.before, 0),
                cause=f"{taker.name} takes over the volume {volume}",
            )
            for volume, giver, taker in find(remaining)
            if taker.key in starting and giver.before is not None
        }
        if stops:
            cause = "a volume gets another writer"
            result.append(PlannedStep(StepPurpose.STOP, cause, [*stops.values()], [*stops]))
            pending = [
                step._replace(
                    changes=[
                        each._replace(before=stops[each.key].after) if each.key in stops else each
                        for each in step.changes
                    ]
                )
                for step in pending
            ]
        result.append(pending.pop(0))
    return result


def _in_use(workload: Tree | None) -> set[str]:
    return written_volumes(workload) if objects.has_pods(workload) else set()
