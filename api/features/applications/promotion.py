"""Give the description of one environment the images of another, for `holdfast app promote`.

The `source` is the description that runs in the other environment. Only its code is taken: images,
and the files that were deployed from the project's folders. Its values never are.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.applications import descriptions, overrides, transitions
from holdfast.api.features.applications.descriptions import Description
from holdfast.api.names import STORED_IMAGES, image_name, image_repository

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationService,
        ApplicationSpec,
        ServiceMount,
    )


def deployed_files(
    source: Description, service: str, path: str, folder: str
) -> tuple[ServiceMount, dict[str, bytes]] | None:
    """Return the mount that has a folder of the project at a path, and the contents of its files.

    The service's own comes first. Files that look like secrets are values, and are not returned.
    """
    for each in sorted(source.spec.services, key=lambda each: each.name != service):
        for mount in each.mounts:
            is_code = mount.plain or mount.source.HasField("image")
            if is_code and (mount.path, mount.folder) == (path, folder):
                contents = descriptions.values_of(source, each.name).files
                return mount, {file.key: contents.get(file.key, b"") for file in mount.files}
    return None


def with_digests(description: Description, source: Description) -> Description:
    """Return a description in which each image that `source` names too is the very same."""
    resolved = [each for each in source.spec.services if each.HasField("resolvedImage")]
    by_image = {each.image: each.resolvedImage for each in resolved}
    by_service = {(each.name, each.image): each.resolvedImage for each in resolved}
    images = {
        service.name: by_service.get((service.name, service.image), by_image[service.image])
        for service in description.spec.services
        if service.image in by_image
    }
    return transitions.with_images(description, images)


def with_code(running: Description, source: Description) -> tuple[Description, list[str]]:
    """Return a project's description with the code of `source`, and the warnings.

    This is for when there is no Compose file to say which images differ on purpose.
    """
    result, warnings = overrides.editable(running), []
    result.spec.ClearField("valuesFrom")
    counterparts = {each.name: each for each in source.spec.services}
    replacements = {
        service.image: counterparts[service.name]
        for service in running.spec.services
        if service.name in counterparts
        if _follows(running.spec, service, counterparts[service.name])
    }
    for service in result.spec.services:
        _take_files(result, service, source)
        other = counterparts.get(service.name) or replacements.get(service.image)
        if other is not None and _follows(running.spec, service, other):
            service.image = other.image
            service.ClearField("resolvedImage")
            if other.HasField("build"):
                service.build.CopyFrom(other.build)
            else:
                service.ClearField("build")
        elif other is not None or service.HasField("build"):
            instead = f"does not get {other.image}" if other else "has no counterpart"
            warnings.append(f"{service.name} keeps {service.image}, and {instead}")
    return with_digests(result, source), warnings


def _follows(spec: ApplicationSpec, service: ApplicationService, other: ApplicationService) -> bool:
    """Another version of a ready-made database may convert its files, so nobody guesses that."""
    if service.image == other.image or service.HasField("build") or other.HasField("build"):
        return service.HasField("build") == other.HasField("build")
    is_same_program = image_repository(service.image) == image_repository(other.image)
    return is_same_program and not overrides.is_database(spec, service)


def _take_files(result: Description, service: ApplicationService, source: Description) -> None:
    for mount in service.mounts:
        found = mount.folder and deployed_files(source, service.name, mount.path, mount.folder)
        if found:
            contents = overrides.own_values(result, service.name).files
            for file in mount.files:
                contents.pop(file.key, None)
            contents.update(found[1])
            mount.CopyFrom(found[0])


def missing_values(description: Description, source: Description) -> list[str]:
    """Return the names that a description leaves empty, although `source` has values for them."""
    needed = {
        reference.missing
        for service in description.spec.services
        for reference in descriptions.unset_references(description, service.name)
    }
    known = (descriptions.references_of(source, each.name) for each in source.spec.services)
    return sorted(needed & {name for values in known for name in values if values[name]})


def stored_images(spec: ApplicationSpec, source: ApplicationSpec) -> dict[str, str]:
    """Return the digest, or "", of each image that must be copied from the source's namespace."""
    offered = dict(_images_in(source))
    return {
        name: offered[name]
        for name, _ in _images_in(spec)
        if name.startswith(STORED_IMAGES) and name in offered
    }


def _images_in(spec: ApplicationSpec) -> Iterator[tuple[str, str]]:
    mounted = (mount.source.image.reference for each in spec.services for mount in each.mounts)
    for name in filter(None, (*mounted, *(volume.seed for volume in spec.volumes))):
        yield image_name(name), ""
    for service in spec.services:
        resolved = service.resolvedImage
        yield image_name(resolved.reference or service.image), resolved.digest


def commit_of(history: Sequence[ApplicationRelease], release: ApplicationRelease) -> str:
    """Return the Git commit of a release's code. One that only sets a value or undoes has none."""
    images = dict(_images_in(release.status.spec))
    earlier = (each for each in reversed(history) if each.status.number <= release.status.number)
    described = (each for each in earlier if each.spec.HasField("description"))
    same = (each for each in described if dict(_images_in(each.status.spec)) == images)
    return next((each.spec.commit for each in same), "")
