"""Reads the archives that `docker save`, podman, buildah and skopeo write, without unpacking."""

from __future__ import annotations

import contextlib
import posixpath
import tarfile
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any, NamedTuple

import orjson

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import oci

_DAMAGE = tarfile.TarError, zlib.error, EOFError, ValueError, LookupError, TypeError, AttributeError


class ArchivedImage(NamedTuple):
    """An image for one platform."""

    names: list[str]
    config: bytes
    platform: str
    layers: list[tuple[str, str]]
    """The digest of each layer's uncompressed contents, and its path in the archive."""


class ImageArchive:
    """An open archive. Its methods block."""

    def __init__(self, tar: tarfile.TarFile) -> None:
        self._tar = tar
        self._members = {posixpath.normpath(member.name): member for member in tar}
        # Only the index has all platforms, and only Docker's list has an image that has no name.
        by_config: dict[bytes, ArchivedImage] = {}
        if "index.json" in self._members:
            for image in self._oci_images("index.json", [], depth=3):
                names = [*by_config.get(image.config, image).names, *image.names]
                by_config[image.config] = image._replace(names=list(dict.fromkeys(names)))
        if "manifest.json" in self._members:
            for item in self._json("manifest.json"):
                image = self._image(
                    item.get("RepoTags") or [], item["Config"], item["Layers"] or []
                )
                names = by_config.get(image.config, image).names or image.names
                by_config[image.config] = image._replace(names=names)
        if not by_config:
            raise ValueError("no image")
        self.images = list(by_config.values())

    def open(self, path: str) -> IO[bytes]:
        """Open a file of the archive."""
        if (file := self._tar.extractfile(self._members[posixpath.normpath(path)])) is None:
            raise KeyError(path)
        return file

    def size(self, path: str) -> int:
        """Return the size of a file."""
        return self._members[posixpath.normpath(path)].size

    def _json(self, path: str) -> Any:
        return orjson.loads(self.open(path).read(oci.JSON_BYTES_MAX))

    def _image(self, names: list[str], config_path: str, layers: list[str]) -> ArchivedImage:
        config = self.open(config_path).read(oci.JSON_BYTES_MAX)
        tree = orjson.loads(config)
        for path in layers:
            self.open(path)
        pairs = list(zip(tree["rootfs"].get("diff_ids") or (), layers, strict=True))
        return ArchivedImage(names, config, oci.platform_of(tree), pairs)

    def _oci_images(self, path: str, names: list[str], depth: int) -> Iterator[ArchivedImage]:
        tree = self._json(path)
        if "config" in tree:
            config, *layers = (
                oci.blob_path(x["digest"]) for x in (tree["config"], *(tree.get("layers") or ()))
            )
            # Docker saves only the platforms that it has. An attestation is no image.
            if self._members.keys() >= {config, *layers} and "rootfs" in self._json(config):
                image = self._image(names, config, layers)
                if image.platform != "unknown/unknown":
                    yield image
        if not depth:
            return
        for item in tree.get("manifests") or ():
            annotations = item.get("annotations") or {}
            name = annotations.get(oci.FULL_NAME) or annotations.get(oci.REFERENCE, "")
            own = [name] if ":" in name or "/" in name else []  # Anything else is only a tag.
            if (child := oci.blob_path(item["digest"])) in self._members:
                yield from self._oci_images(child, names or own, depth - 1)


@contextlib.contextmanager
def open_archive(path: Path) -> Iterator[ImageArchive]:
    """Yield an archive. Raises ApiError."""
    with contextlib.ExitStack() as stack:
        try:
            archive = ImageArchive(stack.enter_context(tarfile.open(path)))
        except _DAMAGE:
            message = "the file is not a complete image archive: create one with `docker save`"
            raise ApiError(Reason.BAD_REQUEST, message) from None
        yield archive
