"""Write images with any settings in the format of `docker save`.

The same inputs give the same bytes.
"""

from __future__ import annotations

import hashlib
import io
import json
import platform
import tarfile
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple


class TarEntry(NamedTuple):
    """A file, a directory or a link."""

    path: str
    data: bytes | None = None
    """None for a directory or a link."""
    mode: int = 0o755
    owner: int = 0
    link: str = ""


class SavedImage(NamedTuple):
    """One image of an archive."""

    name: str
    settings: Mapping[str, Any]
    """The field `config` of its configuration."""
    layers: Sequence[bytes]
    has_history: bool = False
    """Whether it says where its layers come from, which buildah requires of a base image."""


def saved(images: Iterable[SavedImage]) -> bytes:
    """Return an archive of the images, which has each layer once."""
    files, paths, manifest = {}, {}, []
    for image in images:
        digests = [*map(_digest, image.layers)]
        config = {
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "os": "linux",
            "config": image.settings,
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{each}" for each in digests]},
        }
        if image.has_history:
            config["history"] = [{"created_by": "COPY . /"} for _ in digests]
        data = json.dumps(config).encode()
        layers = [paths.setdefault(each, f"layer{len(paths) or ''}.tar") for each in digests]
        files |= dict(zip(layers, image.layers, strict=True))
        files[path := f"{_digest(data)}.json"] = data
        manifest.append({"Config": path, "RepoTags": [image.name], "Layers": layers})
    files["manifest.json"] = json.dumps(manifest).encode()
    return tar(TarEntry(path, data) for path, data in files.items())


def tar(entries: Iterable[TarEntry]) -> bytes:
    """Return a tar archive, such as a layer."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for entry in entries:
            info = tarfile.TarInfo(entry.path)
            info.mode, info.uid, info.gid = entry.mode, entry.owner, entry.owner
            if entry.data is None:
                info.type = tarfile.SYMTYPE if entry.link else tarfile.DIRTYPE
            info.linkname, info.size = entry.link, len(entry.data or b"")
            archive.addfile(info, io.BytesIO(entry.data or b""))
    return buffer.getvalue()


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()
