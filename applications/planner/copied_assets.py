"""Take back the assets that a program has copied into their volume, by running it again.

Holdfast never changes such files itself (I13). A new image copies them anyway, so this concerns
rollbacks and undos, in which a service that has finished or whose old pods still run would not.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects import dependencies
from holdfast.api.objects.release_marks import RECREATED_BY
from holdfast.api.objects.run_states import RunEnding
from holdfast.applications.model import (
    asset_folders,
    changes,
    descriptions,
    names,
    objects,
    roles,
    stops,
)
from holdfast.applications.model.changes import DescribedObject
from holdfast.applications.model.roles import ServiceRole, VolumeUse

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ApplicationSpec
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.model.records import ObjectChange, RecordedObject

_KEEPS_NEWER = re.compile(r"collectstatic(?![^&;|\n]* (--clear|-c)\b)")
"""Django's command skips a file whose copy is newer, as that of a later release is."""


def copiers(spec: ApplicationSpec) -> dict[str, str]:
    """Return the services that may copy assets, each with a path at which it does."""
    code = {
        each.name
        for each in spec.services
        if each.resolvedRole == ServiceRole.CODE and not roles.is_proxy(each)
    }
    return {
        writer.service.name: writer.mount.path
        for volume in spec.volumes
        if volume.resolvedUse == VolumeUse.ASSETS
        for writer in asset_folders.copy_targets(spec, volume, code)
    }


def repeated(
    spec: ApplicationSpec,
    described: Mapping[ObjectName, RecordedObject],
    trees: Mapping[ObjectName, Tree | None],
    observed: ObservedApplication,
    release: str,
) -> Iterator[tuple[ObjectName, Tree]]:
    """Yield the workloads that copy assets again. `trees` has what a release would make of them."""
    for name in copiers(spec):
        service = descriptions.service_of(spec, name)
        key = descriptions.workload_of(spec, service)
        live = observed.live.get(key)
        tree = trees.get(key, live)
        if live is None or tree is None or key not in described:
            continue
        wanted = described[key].tree if key[0] == "Job" else tree
        if images_of(wanted) == images_of(live) or stops.remembered(tree) is not None:
            continue
        if key[0] == "Job":
            if images_of(tree) == images_of(live) and _only_copies(spec, service):
                yield key, changes.update_of(DescribedObject(wanted), None).after
        elif key[0] == "Deployment" and not objects.has_pods(tree):
            if (objects.has_pods(live) or _has_completed(live)) and _only_copies(spec, service):
                yield key, objects.scaled(tree, descriptions.replicas_of(service))
        elif key[0] == "Deployment" and _has_two_revisions(observed, key):
            yield key, objects.with_pod_annotation(tree, RECREATED_BY, release)


def gaps(spec: ApplicationSpec, planned: Iterable[ObjectChange]) -> dict[str, str]:
    """Return a predicate about each service whose assets would not be taken back."""
    earlier = {e.key: e.before for e in planned if images_of(e.before) != images_of(e.after)}
    found = {}
    for name, path in copiers(spec).items():
        service = descriptions.service_of(spec, name)
        if (tree := earlier.get(descriptions.workload_of(spec, service))) is None:
            continue
        ends = tree["kind"] == "Job" or _has_completed(tree)
        if (ends and not _only_copies(spec, service)) or any(
            map(asset_folders.NAMES.search, service.releaseCommand)
        ):
            how = "in a command that a rollback or an undo does not repeat"
        elif _KEEPS_NEWER.search(" ".join((*service.entrypoint, *service.command))):
            how = "with collectstatic, which keeps the newer files in a rollback or an undo"
        else:
            continue
        way = "If its image had them at that path, they would go back with the code"
        found[name] = f"may copy assets to {path} {how}. {way}"
    return found


def images_of(workload: Tree | None) -> list[str]:
    """Return what identifies the images of a workload."""
    marks = objects.annotations_of(objects.template_of(workload))
    images = (each.get("image", "") for each in objects.containers_of(workload))
    return [*images, marks.get(names.IMAGE_DIGEST_ANNOTATION, "")]


def _only_copies(spec: ApplicationSpec, service: ApplicationService) -> bool:
    """Return whether a service that finishes is known to be no migration, which must not go back.

    One of those often has all the mounts of the server, but then it has its code too.
    """
    assets = {each.name for each in spec.volumes if each.resolvedUse == VolumeUse.ASSETS}
    users = Counter(descriptions.code_of(spec, each) for each in spec.services)
    has_own_code = users[descriptions.code_of(spec, service)] == 1
    return bool(asset_folders.NAMES.search(service.name)) or (
        has_own_code and descriptions.written_volumes(service) <= assets
    )


def _has_completed(deployment: Tree) -> bool:
    return stops.state_of(deployment).ending is RunEnding.COMPLETED


def _has_two_revisions(observed: ObservedApplication, key: ObjectName) -> bool:
    """Return whether a Deployment's new pods may have started, and old ones are left."""
    status = observed.status_of(key)
    is_mixed = 0 < status.updatedReplicas < status.replicas
    return is_mixed and not dependencies.is_waiting(observed.own[key])
