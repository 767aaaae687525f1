"""Find the folder of an image that a volume shares with other services, as nodes have observed it.

`roles` decides from this whether a volume has assets, and the planner which image they come from.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Container, Iterator
from typing import TYPE_CHECKING, NamedTuple

from holdfast.applications.model import descriptions

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationService,
        ApplicationSpec,
        ApplicationVolume,
        ImageFolder,
        ServiceMount,
    )

FOLDERS_MAX = 16
"""The most folders of one image that a node examines."""
NAMES = re.compile("static|assets|frontend|(?<![a-z])(dist|build)(?![a-z])", re.IGNORECASE)
"""What teams call the files for browsers that they build, as opposed to those that users upload."""


class SourceMount(NamedTuple):
    """A mount through which a service's image gives its files to a volume."""

    service: ApplicationService
    mount: ServiceMount

    @property
    def folder(self) -> ImageFolder | None:
        """What the image has at the mount's path, or None if no node has examined that."""
        folders = self.service.resolvedImage.folders
        return next((each for each in folders if each.path == self.mount.path), None)

    @property
    def has_files(self) -> bool:
        """Whether the image is known to have more than placeholders there."""
        return bool(self.folder and self.folder.digest)

    @property
    def is_empty(self) -> bool:
        """Whether it is known not to."""
        return self.folder is not None and not self.has_files


def paths_to_examine(spec: ApplicationSpec, service: ApplicationService) -> list[str]:
    """Return the paths at which a service's image may have files for a volume that others mount."""
    if not (own := {mount.volume for mount in service.mounts if mount.volume}):
        return []
    paths = {
        mount.path
        for volume in spec.volumes
        if volume.name in own and _takes_files(volume)
        if volume.use or any(each.name != service.name for each, _ in _mounts_of(spec, volume))
        for mount in service.mounts
        if mount.volume == volume.name and not mount.noCopy
    }
    return sorted(paths)[:FOLDERS_MAX]


def sources_of(
    spec: ApplicationSpec, volume: ApplicationVolume, code: Container[str]
) -> list[SourceMount]:
    """Return the one source of a volume, or of each of its parts if mounts have a `subPath`.

    Other images count only if no `code` mounts it, since that of a proxy has a welcome page.
    """
    if not _takes_files(volume):
        return []
    found = [SourceMount(*each) for each in _mounts_of(spec, volume) if not each[1].noCopy]
    found = [each for each in found if each.service.name in code] or found
    best: dict[str, SourceMount] = {}
    for source in sorted(found, key=_rank):
        best.setdefault(source.mount.subPath, source)
    return [*best.values()]


def has_readers(spec: ApplicationSpec, volume: ApplicationVolume, source: SourceMount) -> bool:
    """Return whether another service may be there to read what the source's image has."""
    return any(_readers_of(spec, volume, source))


def has_rival(spec: ApplicationSpec, source: SourceMount) -> bool:
    """Return whether another image could fill a new volume first, as nginx's welcome page does."""
    code = descriptions.code_of(spec, source.service)
    return any(
        SourceMount(service, mount).has_files
        for service in spec.services
        for mount in service.mounts
        if mount.volume == source.mount.volume and descriptions.code_of(spec, service) != code
    )


def looks_like_assets(
    spec: ApplicationSpec, volume: ApplicationVolume, source: SourceMount
) -> bool:
    """Return whether an image has files for browsers, which another service reads or serves.

    A volume with the whole program is not clear, because old pods would run the new files.
    """
    folder = source.folder
    is_for_browsers = folder is not None and folder.hasWebFiles and not folder.hasProgram
    return is_for_browsers and _is_served(spec, volume, source)


def copy_targets(
    spec: ApplicationSpec, volume: ApplicationVolume, code: Container[str]
) -> Iterator[SourceMount]:
    """Yield the mounts at which `code` may write files, and its image is known to have none."""
    for each in (SourceMount(*found) for found in _mounts_of(spec, volume)):
        is_empty = each.is_empty or each.mount.noCopy
        if each.service.name in code and is_empty and not each.mount.readOnly:
            yield each


def gets_copied_assets(
    spec: ApplicationSpec, volume: ApplicationVolume, code: Container[str]
) -> bool:
    """Return whether the names say that `code` copies assets to a volume, for another service."""
    own_name = volume.name.removeprefix(spec.name)
    return any(
        NAMES.search(f"{own_name} {posixpath.basename(each.mount.path)}")
        and _is_served(spec, volume, each)
        for each in copy_targets(spec, volume, code)
    )


def _is_served(spec: ApplicationSpec, volume: ApplicationVolume, source: SourceMount) -> bool:
    return any(
        mount.readOnly or _is_entrance(service)
        for service, mount in _readers_of(spec, volume, source)
    )


def _readers_of(
    spec: ApplicationSpec, volume: ApplicationVolume, source: SourceMount
) -> Iterator[tuple[ApplicationService, ServiceMount]]:
    """A worker with the same code that may write there is no reader."""
    code = descriptions.code_of(spec, source.service)
    for service, mount in _mounts_of(spec, volume):
        is_other = mount.readOnly or descriptions.code_of(spec, service) != code
        if service.name != source.service.name and (is_other or _is_entrance(service)):
            yield service, mount


def _mounts_of(
    spec: ApplicationSpec, volume: ApplicationVolume
) -> Iterator[tuple[ApplicationService, ServiceMount]]:
    for service in spec.services:
        yield from ((service, mount) for mount in service.mounts if mount.volume == volume.name)


def _takes_files(volume: ApplicationVolume) -> bool:
    return descriptions.is_claim(volume) and not volume.seed


def _is_entrance(service: ApplicationService) -> bool:
    is_published = any(port.hostPort or port.nodePort for port in service.ports)
    return is_published or descriptions.is_served(service)


def _rank(source: SourceMount) -> tuple[bool, bool, bool, bool, bool, str]:
    service, mount = source
    return (
        source.is_empty,
        mount.readOnly,
        _is_entrance(service),
        not source.has_files,
        not descriptions.is_lasting(service),  # The files would come before a migration's Job.
        service.name,
    )
