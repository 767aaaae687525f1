"""Find the files that a promotion takes from a description instead of the project's folders.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.applications.model import descriptions, overrides

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ServiceMount
    from holdfast.applications.model.descriptions import Description

_DESTINATION = "destination:"
"""Marks the services that `with_own_files` adds. No real one has a colon in its name."""


def deployed_files(
    source: Description, service: str, path: str, folder: str
) -> tuple[ServiceMount, dict[str, bytes]] | None:
    """Return the mount that has a folder of the project at a path, and the contents of its files.

    The service's own comes first. Files that look like secrets are values, and are not returned.
    """
    for each in sorted(source.spec.services, key=lambda each: each.name != service):
        for mount in each.mounts:
            is_offered = mount.plain or mount.source.HasField("image")
            is_offered |= each.name.startswith(_DESTINATION)
            if is_offered and (mount.path, mount.folder) == (path, folder):
                contents = descriptions.values_of(source, each.name).files
                return mount, {file.key: contents.get(file.key, b"") for file in mount.files}
    return None


def with_own_files(
    source: Description, running: Description | None, stays: Callable[[ServiceMount], bool]
) -> Description:
    """Return `source`, in which `deployed_files` also finds folders of the destination.

    Those are the folders that `source` does not offer, and for which `stays` holds.
    """
    if running is None:
        return source
    result = overrides.editable(source)
    for service in running.spec.services:
        name = _DESTINATION + service.name
        result.spec.services.add(name=name).mounts.extend(
            mount
            for mount in service.mounts
            if mount.folder and not deployed_files(source, service.name, mount.path, mount.folder)
            if stays(mount)
        )
        files = descriptions.values_of(running, service.name).files
        result.values.services.add(name=name).files.update(files)
    return result
