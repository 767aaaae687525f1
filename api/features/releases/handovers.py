"""Find the volumes that a release takes from one service and gives to another.

Two databases on one directory lose committed rows, and a node lets any number of its pods mount a
ReadWriteOnce claim. So the old service goes first, and the release controller writes the rest once
its pods have stopped. A move for which that is not enough is refused.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.releases import objects
from holdfast.api.features.releases.merge import Tree
from holdfast.api.features.releases.records import ObjectChange, ObjectName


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
    """Return the volumes that a workload starts writing to."""
    return written_volumes(change.after) - written_volumes(change.before)


def reversal_of(change: ObjectChange) -> ObjectChange:
    """Return what a rollback of a change does."""
    return change._replace(before=change.after, after=change.fallback)


def find(changes: Sequence[ObjectChange]) -> list[VolumeHandover]:
    """Return the handovers among some changes, one for each volume and giver."""
    takers = {volume: change for change in changes for volume in gained(change)}
    return [
        VolumeHandover(volume, change, takers[volume])
        for change in changes
        if takers and change.kind == "Deployment"
        for volume in sorted(written_volumes(change.before) - written_volumes(change.after))
        if volume in takers
    ]


def leading(changes: Sequence[ObjectChange]) -> set[ObjectName]:
    """Return the objects to write before all others: the givers, and what their new pods read."""
    givers = [each.giver for each in find(changes)]
    sources = {source for change in givers for source in objects.sources_of(change.after)}
    return sources | {change.key for change in givers}


def removed_givers(changes: Sequence[ObjectChange]) -> set[ObjectName]:
    """Return the Deployments that are deleted, and leave a volume to another workload."""
    return {each.giver.key for each in find(changes) if each.giver.after is None}


def check(changes: Sequence[ObjectChange]) -> None:
    """Raise ApiError if a service that stays gives a volume that it cannot share to another.

    Its old pods run on while the new ones wait for a dependency, and its own automatic rollback
    would bring them back. What an unfinished release has taken from it counts too.
    """
    since_success = [change._replace(before=change.fallback) for change in changes]
    for volume, giver, taker in (*find(changes), *find(since_success)):
        if giver.after is not None and _needs_sole_use(giver.before):
            raise ApiError(
                Reason.BAD_REQUEST,
                f"the volume {volume} would move from {giver.name} to {taker.name}, and both could"
                f" write to it at once. First take it from {giver.name}, with --allow-detach. Give"
                f" it to {taker.name} when that release has succeeded.",
            )


def check_orphans(changes: Sequence[ObjectChange], orphans: Iterable[Tree]) -> None:
    """Raise ApiError if a service that has left the description would share its volume."""
    for orphan in orphans:
        if _needs_sole_use(orphan) and orphan["spec"].get("replicas", 1):
            name = orphan["metadata"]["name"]
            removal = ObjectChange(orphan["kind"], name, orphan, None, orphan)
            for volume, giver, taker in find([*changes, removal]):
                if giver is removal:
                    raise ApiError(
                        Reason.BAD_REQUEST,
                        f"{name} has left the files but still runs, so it and {taker.name} would"
                        f" both write to the volume {volume}. Add --remove-orphans, which stops"
                        f" {name} first and keeps the volume.",
                    )


def _needs_sole_use(workload: Tree | None) -> bool:
    """Return whether a Deployment does not even let its own old and new pod run together."""
    return workload is not None and workload["spec"].get("strategy", {}).get("type") == "Recreate"
