"""Give a volume to each path that an image declares with VOLUME, as Docker Compose keeps them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import graphlib
import posixpath
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationService,
    ApplicationSpec,
    ServiceMount,
)
from holdfast.api.messages import copy_of
from holdfast.api.objects import image_volumes
from holdfast.applications.model import descriptions, layouts, names, objects, renames
from holdfast.applications.model.descriptions import VolumeOrigin

if TYPE_CHECKING:
    from holdfast.applications.model.changes import LiveTrees


class ImageVolumes(NamedTuple):
    """The result of `assign`."""

    spec: ApplicationSpec
    unsaved: Mapping[str, Sequence[str]]
    """By service, the paths at which only its running pods have the files."""
    warnings: Sequence[str]
    errors: Sequence[str]


def assign(
    described: ApplicationSpec,
    previous: ApplicationSpec,
    live: LiveTrees,
    selected: Container[str],
    *,
    allows_detach: bool,
) -> ImageVolumes:
    """Return a spec with its volumes of the origin Image. `selected` services get warnings."""
    spec, warnings, errors = copy_of(described), list[str](), list[str]()
    unsaved: dict[str, list[str]] = {}
    earlier = {service.name: service for service in previous.services}
    renamed = renames.predecessors(previous, spec)
    for service in _sources_first(spec):
        errors += _inherit(spec, service)
        if not descriptions.is_lasting(service):
            continue
        old = earlier.get(renamed.get(service.name, service.name), ApplicationService())
        declared = _declared(service)
        for mount in _own_mounts(previous, old):
            is_wanted = mount.path in declared or not allows_detach
            if is_wanted and mount.path not in _mounted(service):
                service.mounts.append(mount)
                descriptions.adopt_volumes(spec, previous, [mount.volume])
        workload = live.get(descriptions.workload_of(previous, old)) if old.name else None
        edited = {
            mount["mountPath"].rstrip("/")
            for container in objects.containers_of(workload)
            for mount in container.get("volumeMounts", ())
        } - _mounted(old)
        missing = [path for path in declared if _needs_volume(service, path) and path not in edited]
        known = _declared(old) if old.HasField("resolvedImage") else missing
        if descriptions.replicas_of(service) > 1 and not layouts.of(spec).volume_owner:
            # In Docker each replica has a volume of its own, which a Deployment cannot offer.
            # Only a service that already runs without one has nothing more to lose.
            if service.name in selected:
                lost = known if workload and descriptions.replicas_of(old) > 1 else ()
                for path in missing:
                    sentences = warnings if path in lost else errors
                    sentences.append(_describe_loss(service.name, path))
            errors += (
                f"services.{service.name}.volumes: its replicas would all write to the image's"
                f" VOLUME {mount.path}. Mount a named volume or a tmpfs there."
                for mount in _own_mounts(spec, service)
                if not any(mount.volume == each.volume for each in _offered(spec, service))
            )
            continue
        for path in missing:
            is_exposed = path in known and path not in _mounted(old) and objects.has_pods(workload)
            if is_exposed and not allows_detach:
                unsaved.setdefault(service.name, []).append(path)
            else:
                _add(spec, service, path)
    spec.volumes.sort(key=lambda volume: volume.name)
    return ImageVolumes(spec, unsaved, warnings, errors)


def _sources_first(spec: ApplicationSpec) -> list[ApplicationService]:
    by_name = {service.name: service for service in spec.services}
    graph = {name: [each.name for each in by_name[name].volumesFrom] for name in by_name}
    try:
        order = [*graphlib.TopologicalSorter(graph).static_order()]
    except graphlib.CycleError:  # A source is also a dependency, so the compiler reports it.
        order = [*by_name]
    return [by_name[name] for name in order if name in by_name]


def _offered(spec: ApplicationSpec, service: ApplicationService) -> Iterator[ServiceMount]:
    """Yield the mounts of images' volumes that `volumesFrom` gives to a service, the last first."""
    for source in reversed(service.volumesFrom):
        for other in (each for each in spec.services if each.name == source.name):
            for mount in map(copy_of, _own_mounts(spec, other)):
                if source.readOnly:
                    mount.readOnly = True
                yield mount


def _inherit(spec: ApplicationSpec, service: ApplicationService) -> list[str]:
    """Add these mounts, and return an error for each VOLUME of a source that has no volume."""
    for mount in _offered(spec, service):
        if mount.path not in _mounted(service):
            service.mounts.append(mount)
    if not (sources := {each.name for each in service.volumesFrom}):
        return []
    return [
        f"services.{service.name}.volumes_from: the VOLUME {path} of {other.name} cannot be shared;"
        " mount a named volume there"
        for other in spec.services
        if other.name in sources
        for path in _declared(other)
        if path not in _mounted(service) | _mounted(other)
    ]


def _describe_loss(service: str, path: str) -> str:
    advice = "with several replicas, mount a named volume or a tmpfs there"
    return f"services.{service}.volumes: {image_volumes.describe(service, path)}; {advice}"


def _declared(service: ApplicationService) -> list[str]:
    paths = (posixpath.normpath("/" + path.lstrip("/")) for path in service.resolvedImage.volumes)
    return sorted({*paths} - {"/"})


def _mounted(service: ApplicationService) -> set[str]:
    return {posixpath.normpath(mount.path) for mount in service.mounts}


def _own_mounts(spec: ApplicationSpec, service: ApplicationService) -> list[ServiceMount]:
    if not service.mounts:
        return []
    own = {volume.name for volume in spec.volumes if volume.origin == VolumeOrigin.IMAGE}
    return [mount for mount in service.mounts if mount.volume in own]


def _needs_volume(service: ApplicationService, path: str) -> bool:
    """Return whether a VOLUME of a service's image has no mount yet, and is no scratch space.

    A mount above the path is not enough, because the runtime hides that part of it.
    """
    scratch = tuple(f"{mount.path}/" for mount in service.mounts if mount.HasField("scratch"))
    is_disposable = path.startswith(scratch)
    return not is_disposable and path not in _mounted(service)


def _add(spec: ApplicationSpec, service: ApplicationService, path: str) -> None:
    """Add a volume with the name that it would have if the user described it later."""
    if owner := layouts.of(spec).volume_owner:
        name = names.shared_volume(owner, path)
    else:
        name, owner = names.anonymous_volume(spec.name, service.name, path), service.name
    service.mounts.add(path=path, volume=name)
    if all(volume.name != name for volume in spec.volumes):
        spec.volumes.add(name=name, origin=VolumeOrigin.IMAGE, owner=owner)
