"""Builds, names and pushes an image, for `deploy` and for Compose."""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api import phrases
from holdfast.api.errors import ApiError, Reason
from holdfast.api.escapes import printable
from holdfast.cli.features.images import builders, contexts
from holdfast.cli.features.images.archives import ImageArchive, open_archive

if TYPE_CHECKING:
    from holdfast.cli.features.images.push import ImagePusher

_NAMED_MAX = 10


@dataclass(frozen=True, slots=True)
class BuildRequest:
    """What to build."""

    context: str
    """An absolute path, or a URL."""
    dockerfile: Path | str
    """Its path, or its text if it is in no file."""
    flags: Sequence[str]
    """They include a `--tag`, under which the builder keeps the image and its cache."""
    platform: str
    """OS/ARCHITECTURE, or "" for the builder's own."""
    environment: Mapping[str, str] = field(default_factory=dict)
    private: Collection[Path] = ()
    """Files that are known to hold secrets. They stay out, like those that look as if they did."""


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
        scratch = Path(directory)
        arguments = [*builders.build_arguments(builder, scratch), *request.flags]
        arguments += [f"--platform={request.platform}"] if request.platform else []
        try:
            sources, stdin = await asyncio.to_thread(_prepare_sources, builder, request, scratch)
        except OSError as error:
            message = f"cannot prepare the build: {error.filename or scratch}: {error.strerror}"
            raise ApiError(Reason.BAD_REQUEST, message) from None
        await builders.run([*arguments, *sources], request.environment, stdin=stdin)
        find_known = pusher.known_layers if pusher else None
        image, path = await builders.save(
            builder, scratch, repository, for_import=for_import, find_known=find_known
        )
        with open_archive(path) as archive:
            yield FinishedBuild(image, path, archive)


def _prepare_sources(
    builder: str, request: BuildRequest, scratch: Path
) -> tuple[list[str], Path | None]:
    """Return the arguments that name the Dockerfile and the context, and the builder's input."""
    flags, dockerfile, stdin = [], request.dockerfile, None
    if (folder := Path(request.context)).is_absolute():  # Otherwise the builder downloads it.
        context = contexts.examine(
            builder, folder, dockerfile, request.environment, request.private
        )
        if context.reached:
            listed = printable(phrases.join_first(context.reached, _NAMED_MAX))
            hint = "If the build needs one, name it in a COPY of the Dockerfile."
            click.echo(
                f"Left out of the build, as they may hold secrets: {listed}. {hint}", err=True
            )
            if builder == "docker":
                archive = scratch / "context.tar"
                return [f"--file={context.write_archive(archive)}", "-"], archive
        if context.left_out and builder != "docker":
            context.write_ignore_file(scratch / "ignore")
            flags.append(f"--ignorefile={scratch / 'ignore'}")
    if isinstance(dockerfile, str):
        (written := scratch / "Dockerfile").write_text(dockerfile, encoding="utf-8")
        dockerfile, stdin = ("-", written) if builder == "docker" else (written, None)
    return [*flags, f"--file={dockerfile}", "--", request.context], stdin
