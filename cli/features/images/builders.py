"""Runs the user's own buildah, podman or docker. All functions raise ApiError."""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from holdfast.api.errors import ApiError, Reason

BUILDERS = ("buildah", "podman", "docker")


def find(preferred: str | None, subject: str, alternative: str) -> str:
    """Return the builder to use. The other arguments complete the error if none is installed."""
    for builder in (preferred,) if preferred else BUILDERS:
        if shutil.which(builder):
            return builder
    wanted = preferred or "buildah, podman or docker"
    message = f"building {subject} needs {wanted}: install it, or pass {alternative}"
    raise ApiError(Reason.BAD_REQUEST, message)


def build_arguments(builder: str, scratch: Path) -> list[str]:
    """Return the start of the command that builds an image for `save`."""
    cache = ["--layers"] if builder == "buildah" else []  # Without a cache, every ID is new.
    return [builder, "build", f"--iidfile={scratch / 'id'}", *cache]


async def save(builder: str, scratch: Path, repository: str) -> tuple[str, Path]:
    """Save the image that was built, with its ID as the tag. Return its name and its archive."""
    image_id = (await asyncio.to_thread((scratch / "id").read_text)).strip().removeprefix("sha256:")
    image, archive = f"{repository}:{image_id[:12]}", scratch / "image.tar"
    if builder == "buildah":
        await run([builder, "push", "--quiet", image_id, f"docker-archive:{archive}:{image}"])
    else:
        await run([builder, "tag", image_id, image])
        await run([builder, "save", f"--output={archive}", image])
        await run([builder, "rmi", image])  # The tag of the build keeps the image.
    return image, archive


async def run(arguments: Sequence[str], environment: Mapping[str, str] | None = None) -> None:
    """Run a builder with its output on standard error."""
    process = await asyncio.create_subprocess_exec(
        *arguments,
        env={**os.environ, **(environment or {})},
        stdin=asyncio.subprocess.DEVNULL,
        stdout=sys.__stderr__,
    )
    try:
        code = await process.wait()
    finally:
        if process.returncode is None:
            process.terminate()
            await process.wait()
    if code:
        raise ApiError(
            Reason.BAD_REQUEST, f"`{' '.join(arguments[:2])}` failed with exit code {code}"
        )
