"""Builds, names and pushes an image, for `deploy` and for Compose."""

from __future__ import annotations

import asyncio
import contextlib
import re
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api import phrases
from holdfast.api.errors import ApiError, Reason
from holdfast.api.escapes import printable
from holdfast.cli.features.images import builders, cache_keys, contexts
from holdfast.cli.features.images.archives import ImageArchive, open_archive
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.cli.features.images.push import ImagePusher

FIRST_SIGN_S, SIGN_EVERY_S = 10.0, 60.0
"""When a quiet build prints a line without a terminal. CI runners end a job that stays silent."""
_SIGN_BYTES_MAX = 200
_NAMED_MAX = 10
_COLOR = re.compile(r"\x1b\[[0-9;]*m")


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
    quiet_name: str = ""
    """If set, the builder's output appears only if it fails, and a status line has this name."""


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
        find_known = pusher.known_layers if pusher else None
        try:
            await _run_build([*arguments, *sources], request, stdin)
            async with StatusLine("saving the image"):
                image, path = await builders.save(
                    builder, scratch, repository, for_import=for_import, find_known=find_known
                )
        except builders.BuilderError as error:
            for line in error.output.splitlines():
                click.echo(printable(_COLOR.sub("", line).expandtabs()), err=True)
            raise
        with open_archive(path) as archive:
            yield FinishedBuild(image, path, archive)


async def _run_build(arguments: Sequence[str], request: BuildRequest, stdin: Path | None) -> None:
    if not request.quiet_name:
        await builders.run(arguments, request.environment, stdin=stdin, shows_output=True)
        return
    clock, title = asyncio.get_running_loop().time, f"building {request.quiet_name}"
    started_at = clock()
    due_at = started_at + FIRST_SIGN_S

    def show(line: str) -> None:
        nonlocal due_at
        text = printable(f"{title} ({clock() - started_at:.0f} s): {_COLOR.sub('', line)}")
        progress.text(text[: shutil.get_terminal_size().columns - 3])
        if clock() >= due_at and not sys.stderr.isatty():
            due_at = clock() + SIGN_EVERY_S
            progress.note(phrases.truncate(text, _SIGN_BYTES_MAX))

    async with StatusLine(title) as progress:
        await builders.run(arguments, request.environment, stdin=stdin, on_line=show)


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
        keyed = cache_keys.with_cache_keys(context.dockerfile_text, request.environment)
        if is_keyed := builder != "docker" and keyed != context.dockerfile_text:
            dockerfile = keyed
        # A copy of the Dockerfile has no ignore file beside it.
        if is_keyed or (context.left_out and builder != "docker"):
            context.write_ignore_file(scratch / "ignore")
            flags.append(f"--ignorefile={scratch / 'ignore'}")
    if isinstance(dockerfile, str):
        (written := scratch / "Dockerfile").write_text(dockerfile, "utf-8", "surrogateescape")
        dockerfile, stdin = ("-", written) if builder == "docker" else (written, None)
    return [*flags, f"--file={dockerfile}", "--", request.context], stdin
