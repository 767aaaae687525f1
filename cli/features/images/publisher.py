"""Builds, names and pushes an image, for `deploy` and for Compose."""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from holdfast.cli.features.images import builders
from holdfast.cli.features.images.archives import ImageArchive, open_archive

if TYPE_CHECKING:
    from holdfast.cli.features.images.push import ImagePusher


@dataclass(frozen=True, slots=True)
class BuildRequest:
    """What to build."""

    context: str
    flags: Sequence[str]
    """They include a `--tag`, under which the builder keeps the image and its cache."""
    platform: str
    """OS/ARCHITECTURE, or "" for the builder's own."""
    environment: Mapping[str, str] = field(default_factory=dict)
    dockerfile_text: str | None = None
    """A Dockerfile that is in no file."""


class FinishedBuild(NamedTuple):
    """An image that was built, and its temporary archive."""

    image: str
    path: Path
    archive: ImageArchive

    async def push(self, pusher: ImagePusher) -> str:
        """Store the image in the cluster, and return a summary. Raises ApiError."""
        return await pusher.push(self.archive, self.archive.images, self.image)


@contextlib.asynccontextmanager
async def build(
    builder: str,
    request: BuildRequest,
    repository: str,
    *,
    for_import: bool = False,
    pusher: ImagePusher | None = None,
) -> AsyncIterator[FinishedBuild]:
    """Build an image whose tag changes exactly when its contents do. Raises ApiError.

    With `pusher`, the archive may lack the layers that its namespace has, and suits only that.
    """
    with tempfile.TemporaryDirectory(prefix="holdfast-build-") as directory:
        scratch, text = Path(directory), request.dockerfile_text
        arguments = [*builders.build_arguments(builder, scratch), *request.flags]
        arguments += [f"--platform={request.platform}"] if request.platform else []
        if text is not None and builder == "docker":
            arguments.append("--file=-")
        elif text is not None:
            await asyncio.to_thread((scratch / "Dockerfile").write_text, text, encoding="utf-8")
            arguments.append(f"--file={scratch / 'Dockerfile'}")
            text = None
        await builders.run([*arguments, "--", request.context], request.environment, stdin=text)
        find_known = pusher.known_layers if pusher else None
        image, path = await builders.save(
            builder, scratch, repository, for_import=for_import, find_known=find_known
        )
        with open_archive(path) as archive:
            yield FinishedBuild(image, path, archive)
