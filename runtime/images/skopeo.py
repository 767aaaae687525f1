"""Import image archives into CRI-O's image store with skopeo, because CRI has no such call."""

from __future__ import annotations

import asyncio
import json
import shutil
import tarfile
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from holdfast.runtime.images.ctr import IMPORT_TIMEOUT_S
from holdfast.runtime.interface import ContainerRuntimeError, RuntimeErrorCode
from holdfast.system.process import concurrency, subprocesses

INDEX_BYTES_MAX = 1 << 20
_REFERENCE = "org.opencontainers.image.ref.name"
_FULL_NAME = "io.containerd.image.name"


async def import_stream(store: str, scratch: Path, archive: AsyncIterator[bytes]) -> None:
    """Import an archive into `store`, through a copy in `scratch`. Raises ContainerRuntimeError."""
    if not shutil.which("skopeo"):
        message = "importing images into CRI-O needs skopeo: install it, or use a registry"
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)
    try:
        with tempfile.TemporaryDirectory(dir=scratch, prefix="holdfast-import-") as directory:
            path = Path(directory) / "archive.tar"
            async with concurrency.timeout(IMPORT_TIMEOUT_S) as timeout:
                with path.open("wb") as file:
                    async for piece in archive:
                        await asyncio.to_thread(file.write, piece)
                        timeout.reschedule(asyncio.get_running_loop().time() + IMPORT_TIMEOUT_S)
                for name, source in (await asyncio.to_thread(named_images, path)).items():
                    await _skopeo(f"--tmpdir={directory}", "copy", "--quiet", source, store + name)
    except TimeoutError:
        message = f"the import made no progress for {IMPORT_TIMEOUT_S:g} s"
        raise ContainerRuntimeError(RuntimeErrorCode.TIMEOUT, message) from None
    except (OSError, ValueError) as error:
        raise ContainerRuntimeError(RuntimeErrorCode.FAILED, str(error)) from None


def named_images(path: Path) -> dict[str, str]:
    """Return skopeo's source for each image name in a Docker or OCI archive. Raises ValueError."""
    try:
        with tarfile.open(path) as tar:
            manifest = _read_json(tar, "manifest.json")
            sources = _docker_sources(path, manifest) if manifest else _oci_sources(tar)
    except (tarfile.TarError, EOFError, json.JSONDecodeError, TypeError, AttributeError):
        raise ValueError("the file is not an OCI or Docker image archive") from None
    if not sources:
        raise ValueError("the archive has no image with a name: save it by its tag")
    return sources


def _docker_sources(path: Path, manifest: Any) -> dict[str, str]:
    return {
        str(name): f"docker-archive:{path}:@{index}"
        for index, image in enumerate(manifest)
        for name in image.get("RepoTags") or ()
    }


def _oci_sources(tar: tarfile.TarFile) -> dict[str, str]:
    sources: dict[str, str] = {}
    for image in _read_json(tar, "index.json").get("manifests"):
        annotations = image.get("annotations", {})
        reference = annotations.get(_REFERENCE, "")
        name, source = (
            annotations.get(_FULL_NAME, reference),
            f"oci-archive:{tar.name!s}:{reference}",
        )
        if source in sources.values():  # skopeo would take the first image for both names.
            raise ValueError(f'several images have the tag "{reference}": save them one by one')
        if ":" in name or "/" in name:  # Anything else is only a tag.
            sources[name] = source
    return sources


def _read_json(tar: tarfile.TarFile, name: str) -> Any:
    for member in tar:
        if member.name.removeprefix("./") == name and member.isfile():
            file = tar.extractfile(member)
            assert file is not None
            return json.loads(file.read(INDEX_BYTES_MAX))
    return None


async def _skopeo(*arguments: str) -> None:
    result = await subprocesses.run_async(["skopeo", *arguments], merge_stderr=True)
    if result.returncode:
        message = f"skopeo failed: {result.stdout.strip().rpartition('msg=')[2]}"
        raise ContainerRuntimeError(RuntimeErrorCode.FAILED, message)
