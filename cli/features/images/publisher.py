"""Builds, names and pushes an image, for `deploy` and for Compose."""

from __future__ import annotations

import asyncio
import contextlib
import re
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.values import names
from holdfast.cli.features.images import builders, compatibility, contexts, dockerfiles
from holdfast.cli.features.images.archives import ImageArchive, open_archive
from holdfast.cli.progress import StatusLine
from holdfast.system.text import phrases
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.cli.features.images.push import ImagePusher

FIRST_SIGN_S, SIGN_EVERY_S = 10.0, 60.0
"""When a quiet build prints a line without a terminal. CI runners end a job that stays silent."""
_SIGN_BYTES_MAX = 200
_NAMED_MAX = 10
_IMAGE_CONTEXT = "docker-image://"
_COLOR = re.compile(r"\x1b\[[0-9;]*m")


@dataclass(frozen=True, slots=True)
class BuildRequest:
    """What to build."""

    context: str
    """An absolute path, or a URL."""
    dockerfile: Path | str
    """Its path, or its text if it is in no file."""
    flags: Sequence[str]
    platform: str
    """OS/ARCHITECTURE, or "" for the builder's own."""
    environment: Mapping[str, str] = field(default_factory=dict)
    private: Collection[Path] = ()
    """Files that are known to hold secrets. They stay out, like those that look as if they did."""
    quiet_name: str = ""
    """If set, the builder's output appears only if it fails, and a status line has this name."""
    tags: Sequence[str] = ()
    """The names under which the builder keeps the image and its cache."""
    contexts: Mapping[str, str] = field(default_factory=dict)
    """Further contexts by name, as `--build-context` takes them."""
    built_contexts: Mapping[str, str] = field(default_factory=dict)
    """Further contexts by name, each of which is the tag of an earlier build."""
    pulls: bool = False
    """Whether base images are pulled although the builder has them."""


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
        scratch, find_known = Path(directory), pusher.known_layers if pusher else None
        with _showing_failure():
            await _build(builder, request, scratch, is_saved=True)
            async with StatusLine("saving the image"):
                image, path = await builders.save(
                    builder, scratch, repository, for_import=for_import, find_known=find_known
                )
        with open_archive(path) as archive:
            yield FinishedBuild(image, path, archive)


async def build_base(builder: str, request: BuildRequest) -> None:
    """Build an image that only later builds need, under its tags. Raises ApiError."""
    with tempfile.TemporaryDirectory(prefix="holdfast-build-") as directory, _showing_failure():
        await _build(builder, request, Path(directory), is_saved=False)


async def push_to_registry(builder: str, tag: str, *, is_quiet: bool) -> None:
    """Push an earlier build with the builder's own credentials. Raises ApiError."""
    registry = (await compatibility.registries_of(builder, [tag])).get(tag)
    ends = [f"{registry}/{tag}" if registry else tag, f"docker://{names.image_name(tag)}"]
    with _showing_failure():
        arguments = [builder, "push", "--", *ends[: 1 if builder == "docker" else 2]]
        await builders.run(arguments, shows_output=not is_quiet)


@contextlib.contextmanager
def _showing_failure() -> Iterator[None]:
    try:
        yield
    except builders.BuilderError as error:
        for line in error.output.splitlines():
            click.echo(printable(_COLOR.sub("", line).expandtabs()), err=True)
        raise


async def _build(builder: str, request: BuildRequest, scratch: Path, *, is_saved: bool) -> None:
    arguments = [*builders.build_arguments(builder, scratch, is_saved=is_saved), *request.flags]
    arguments += [f"--tag={tag}" for tag in request.tags]
    arguments += [f"--platform={request.platform}"] if request.platform else []
    try:
        flags, text = await _adapt(builder, request)
        sources, stdin = await asyncio.to_thread(_prepare_sources, builder, request, text, scratch)
    except OSError as error:
        message = f"cannot prepare the build: {error.filename or scratch}: {error.strerror}"
        raise ApiError(Reason.BAD_REQUEST, message) from None
    await _run_build([*arguments, *flags, *sources], request, stdin)


async def _adapt(builder: str, request: BuildRequest) -> tuple[list[str], str]:
    """Return the flags and the Dockerfile with which a builder gives the image that Docker would.

    The Dockerfile is "" if it is in a remote context.
    """
    from holdfast.cli.features.images import cache_keys

    if isinstance(text := request.dockerfile, Path):
        text = contexts.read_text(text) if Path(request.context).is_absolute() else ""
    named = {**request.contexts, **request.built_contexts}
    features = dockerfiles.features_of(text) | ({compatibility.NAMED_CONTEXTS} if named else set())
    await compatibility.check(builder, features)
    images = {
        name: source.removeprefix(_IMAGE_CONTEXT)
        for name, source in named.items()
        if source.startswith(_IMAGE_CONTEXT) or name in request.built_contexts
    }
    bases = [*dockerfiles.images_in(text, request.environment, named), *images.values()]
    registries = await compatibility.registries_of(builder, bases)
    full = {each: f"{registries[each]}/{each}" if each in registries else each for each in bases}
    named |= {name: _IMAGE_CONTEXT + full[image] for name, image in images.items()}
    flags = [f"--build-context={name}={source}" for name, source in named.items()]
    if request.pulls and request.built_contexts:  # The flag would look for those in a registry too.
        platform = [f"--platform={request.platform}"] if request.platform else []
        for base in sorted(full.keys() - request.built_contexts.values()):
            await builders.run([builder, "pull", *platform, "--", full[base]])
    elif request.pulls:
        flags.append("--pull" if builder == "docker" else "--pull-always")
    if builder == "docker":
        return flags, text
    is_known = text and request.tags and not request.pulls
    is_oci = is_known and await compatibility.may_stay_oci(
        builder, request.tags[0], text, full.values()
    )
    flags.append(f"--format={'oci' if is_oci else 'docker'}")
    text = dockerfiles.with_registries(text, request.environment, named, registries)
    return flags, cache_keys.with_cache_keys(text, request.environment)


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
    builder: str, request: BuildRequest, text: str, scratch: Path
) -> tuple[list[str], Path | None]:
    """Return the arguments that name the Dockerfile and the context, and the builder's input.

    `text` is what the Dockerfile must say.
    """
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
        if is_copied := text != context.dockerfile_text:
            dockerfile = text
        # A copy of the Dockerfile has no ignore file beside it.
        if is_copied or (context.left_out and builder != "docker"):
            context.write_ignore_file(scratch / "ignore")
            flags.append(f"--ignorefile={scratch / 'ignore'}")
    if isinstance(dockerfile, str):
        (written := scratch / "Dockerfile").write_text(text, "utf-8", "surrogateescape")
        dockerfile, stdin = ("-", written) if builder == "docker" else (written, None)
    return [*flags, f"--file={dockerfile}", "--", request.context], stdin
