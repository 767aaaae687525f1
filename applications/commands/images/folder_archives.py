"""Write a packed folder as the archive of an image."""

from __future__ import annotations

import hashlib
import io
import json
import os
import posixpath
import stat
import tarfile
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

from holdfast.api.errors import ApiError, Reason
from holdfast.applications.commands.projects.files import open_regular
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.applications.compose.folders import FolderEntry, PackedFolder

_LAYER = "layer.tar"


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
