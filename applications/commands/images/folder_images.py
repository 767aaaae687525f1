"""Pack files and folders of a project into images, and store those in the cluster.

The tag of such an image comes from the files' names, contents and modes, so an unchanged folder
replaces no pod and is not sent again. The files keep their times, from which web servers derive
the validators of browsers' caches.
"""

from __future__ import annotations

import asyncio
import hashlib
import io
import json
import os
import posixpath
import stat
import tarfile
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.images import images
from holdfast.applications.commands.images.builder import open_builder
from holdfast.applications.commands.projects.files import open_regular
from holdfast.applications.model import names
from holdfast.cli.features.images.archives import open_archive
from holdfast.cli.features.images.publisher import FinishedBuild
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.applications.compose.folders import FolderEntry, PackedFolder
    from holdfast.applications.operations.client import ApplicationClient

_LAYER = "layer.tar"


class FolderImages:
    """The images that the description of a project has asked for."""

    def __init__(self) -> None:
        self._prefix = names.PUSHED_IMAGE_PREFIX
        self._folders: dict[str, PackedFolder] = {}

    def name(self, folder: PackedFolder) -> str:
        """Return the name of a folder's image. It may be another one after `store`."""
        image = f"{self._prefix}{folder.name}:{folder.tag}"
        self._folders[image] = folder
        return image

    def has_new(self, spec: ApplicationSpec, running: ApplicationSpec) -> bool:
        """Return whether a spec needs the image of a folder that the running one does not have."""
        return bool((_images_in(spec) & self._folders.keys()) - _images_in(running))

    async def store(
        self,
        application: ApplicationClient,
        spec: ApplicationSpec,
        running: ApplicationSpec,
        report: Callable[[str], None] | None,
        nodes: Sequence[Node],
    ) -> None:
        """Store the images of a spec that the cluster lacks. Raises ApiError.

        `report` and `nodes` are those of `open_builder`.
        """
        wanted = _images_in(spec) & self._folders.keys()
        # The collector may be about to delete an image that no release has, unless it is pushed.
        if kept := wanted & _images_in(running):
            with tolerating(Reason.FORBIDDEN):
                stored = await application.client.list(images.RESOURCE, application.namespace)
                wanted -= kept & {each.spec.image for each in stored.objects}
        if not wanted:
            return
        async with open_builder("", application, report, nodes) as builder:
            if builder.imports:
                self._prefix = names.BUILT_IMAGE_PREFIX
            if report is None:
                return
            for folder in (self._folders[image] for image in sorted(wanted)):
                image = self.name(folder)
                platforms = builder.platforms[: 1 if builder.imports else None] or ["linux/amd64"]
                with tempfile.TemporaryDirectory(prefix="holdfast-folder-") as directory:
                    path = Path(directory, "image.tar")
                    await asyncio.to_thread(write_archive, folder, image, platforms, path)
                    with open_archive(path) as archive:
                        await builder.store(FinishedBuild(image, path, archive))


def write_archive(folder: PackedFolder, image: str, platforms: Sequence[str], path: Path) -> None:
    """Write a folder's image as `docker save` would, once for each platform. Raises ApiError."""
    try:
        with tempfile.TemporaryFile(dir=path.parent) as layer, tarfile.open(path, "w") as archive:
            _write_layer(folder, layer)
            member = tarfile.TarInfo(_LAYER)
            member.size = layer.tell()
            layer.seek(0)
            diff_id = f"sha256:{hashlib.file_digest(layer, 'sha256').hexdigest()}"
            layer.seek(0)
            archive.addfile(member, layer)
            manifest = []
            for system, _, architecture in (each.partition("/") for each in platforms):
                rootfs = {"type": "layers", "diff_ids": [diff_id]}
                config = {"os": system, "architecture": architecture, "config": {}}
                _add_json(archive, name := f"{architecture}.json", config | {"rootfs": rootfs})
                manifest.append({"Config": name, "RepoTags": [image], "Layers": [_LAYER]})
            _add_json(archive, "manifest.json", manifest)
    except OSError as error:
        message = f"cannot pack {folder.source}: {error.strerror or error}"
        raise ApiError(Reason.BAD_REQUEST, message) from None


def _images_in(spec: ApplicationSpec) -> set[str]:
    mounted = (mount.source.image.reference for each in spec.services for mount in each.mounts)
    return {*mounted, *(volume.seed for volume in spec.volumes)}


def _write_layer(folder: PackedFolder, file: BinaryIO) -> None:
    source = Path(os.path.realpath(folder.source))
    with tarfile.open(fileobj=file, mode="w") as layer:
        for entry in folder.entries:
            member = _member_for(entry, posixpath.normpath(posixpath.join(folder.root, entry.path)))
            if not (member.isreg() and entry.content):
                layer.addfile(member)
                continue
            with open_regular(source / entry.path) as contents:
                reader = _HashingReader(contents)
                layer.addfile(member, reader)
            if reader.checksum.hexdigest() != entry.content:
                raise OSError(f"{printable(entry.path or source.name)} has changed meanwhile")


def _member_for(entry: FolderEntry, name: str) -> tarfile.TarInfo:
    member = tarfile.TarInfo(name)
    member.mode, member.size = stat.S_IMODE(entry.mode), entry.size_bytes
    member.mtime, (member.uid, member.gid) = max(entry.modified_s, 0), entry.owner
    if stat.S_ISDIR(entry.mode):
        member.type = tarfile.DIRTYPE
    elif stat.S_ISLNK(entry.mode):
        member.type, member.linkname = tarfile.SYMTYPE, entry.content
    return member


def _add_json(archive: tarfile.TarFile, name: str, tree: object) -> None:
    member, data = tarfile.TarInfo(name), json.dumps(tree).encode()
    member.size = len(data)
    archive.addfile(member, io.BytesIO(data))


class _HashingReader:
    """Proves that what is packed is what the image's tag stands for."""

    def __init__(self, file: BinaryIO) -> None:
        self._file, self.checksum = file, hashlib.sha256()

    def read(self, size: int = -1) -> bytes:
        self.checksum.update(data := self._file.read(size))
        return data
