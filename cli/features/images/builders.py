"""Runs the user's own buildah, podman or docker. All functions raise ApiError.

Docker is given no temporary file, because its snap has a temporary directory of its own.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import io
import json
import os
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import IO

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.system.process.concurrency import in_background

BUILDERS = ("buildah", "podman", "docker")
FAILURE_BYTES_MAX = 256 << 10
"""How much of a quiet builder's output is shown if it fails."""
REPORT_EVERY_S = 0.25
_PIPE_BYTES = 1 << 20
_LINE_BYTES_MAX = 4096

LayerLookup = Callable[[set[str]], Awaitable[Collection[str]]]
"""Takes the digests of uncompressed layers, and returns those that need not be sent."""


def find(preferred: str | None, subject: str, alternative: str = "") -> str:
    """Return the builder to use. The other arguments complete the error if none is installed.

    `alternative` is a flag that avoids the build. It is advised only if the command has it.
    """
    for builder in (preferred,) if preferred else BUILDERS:
        if shutil.which(builder):
            return builder
    wanted = preferred or "buildah, podman or docker"
    context = click.get_current_context(silent=True)
    has_flag = context and any(alternative in each.opts for each in context.command.params)
    message = f"building {subject} needs {wanted}: install it"
    message += f", or pass {alternative}" if has_flag else ""
    raise ApiError(Reason.BAD_REQUEST, message)


def build_arguments(builder: str, scratch: Path, *, is_saved: bool = True) -> list[str]:
    """Return the start of the command that builds an image, by default for `save`."""
    if builder == "docker":
        return [builder, "build", *[f"--tag={_temporary_name(scratch)}"] * is_saved]
    cache = ["--layers"] if builder == "buildah" else []  # Without a cache, every ID is new.
    return [builder, "build", f"--iidfile={scratch / 'id'}", *cache]


async def save(
    builder: str,
    scratch: Path,
    repository: str,
    *,
    for_import: bool = True,
    find_known: LayerLookup | None = None,
) -> tuple[str, Path]:
    """Save the image that was built, and return its name and its archive.

    The tag comes from the digest of the configuration. `for_import` makes sure that the archive
    has that name, which with Docker takes a second pass. Without it, the layers that `find_known`
    returns may be empty in the archive.
    """
    archive = scratch / "image.tar"
    if builder == "docker":
        return await _save_from_docker(
            _temporary_name(scratch), repository, archive, for_import
        ), archive
    image_id = (await asyncio.to_thread((scratch / "id").read_text)).strip().removeprefix("sha256:")
    image = f"{repository}:{image_id[:12]}"
    if builder != "buildah":
        await _save_as(builder, image_id, image, archive)
    elif for_import or not (config := await _config_of(image_id)):
        await run([builder, "push", "--quiet", image_id, f"docker-archive:{archive}:{image}"])
    else:
        layers = set(json.loads(config)["rootfs"].get("diff_ids") or ())
        await _save_without(
            image_id, config, await find_known(layers) if find_known else (), archive
        )
    return image, archive


async def _config_of(image_id: str) -> bytes:
    """Return the exact configuration of one of buildah's images, or nothing."""
    with contextlib.suppress(ValueError, LookupError, TypeError, AttributeError):
        described = json.loads(await ask(["buildah", "inspect", "--type=image", image_id]))
        config: bytes = described["Config"].encode()
        if hashlib.sha256(config).hexdigest() == image_id:
            return config
    return b""


async def _save_without(
    image_id: str, config: bytes, layers: Collection[str], archive: Path
) -> None:
    """Save an image with empty files for some layers, each of which could take many seconds.

    Buildah does not write a blob that an OCI layout seems to have already. It converts the
    configuration, which would lose the health check, so the archive gets the original one.
    """
    from holdfast.api.features.images import oci

    layout = archive.with_suffix("")
    for digest in layers:
        (blob := layout / oci.blob_path(digest)).parent.mkdir(parents=True, exist_ok=True)
        blob.touch()
    await run(["buildah", "push", "--quiet", image_id, f"oci:{layout}"])
    (entry,) = json.loads((layout / "index.json").read_bytes())["manifests"]
    manifest = json.loads((layout / oci.blob_path(entry["digest"])).read_bytes())
    paths = [oci.blob_path(layer["digest"]) for layer in manifest.get("layers") or ()]
    (layout / "index.json").unlink()
    (layout / "config.json").write_bytes(config)
    (layout / "manifest.json").write_text(json.dumps([{"Config": "config.json", "Layers": paths}]))
    await asyncio.to_thread(shutil.make_archive, str(layout), "tar", layout)


def _temporary_name(scratch: Path) -> str:
    """Return a name that no concurrent build moves to its own image."""
    return f"localhost/holdfast-build:{hashlib.sha256(bytes(scratch)).hexdigest()[:12]}"


async def _save_from_docker(source: str, repository: str, path: Path, for_import: bool) -> str:
    """Docker's own ID may cover a provenance record, which differs in each build."""
    from holdfast.cli.features.images.archives import open_archive

    try:
        await _export("docker", source, path)
        with open_archive(path) as archive:
            image = f"{repository}:{hashlib.sha256(archive.images[0].config).hexdigest()[:12]}"
        if for_import:
            await _save_as("docker", source, image, path)
    finally:
        await run(["docker", "rmi", source])
    return image


async def _save_as(builder: str, source: str, image: str, path: Path) -> None:
    await run([builder, "tag", source, image])
    await _export(builder, image, path)
    await run([builder, "rmi", image])  # The tag of the build keeps the image.


async def _export(builder: str, image: str, path: Path) -> None:
    if builder != "docker":
        await run([builder, "save", f"--output={path}", image])
        return
    with path.open("wb") as file:
        await run([builder, "save", image], stdout=file)


@contextlib.asynccontextmanager
async def pruning(builder: str, tags: Sequence[str]) -> AsyncIterator[None]:
    """Remove the images that have some tags now, if the block leaves them without any tag."""
    listing = [builder, "images", "--quiet", "--no-trunc"]
    before = {image for tag in tags for image in (await ask([*listing, tag])).split()}
    yield
    if before:
        dangling = (await ask([*listing, "--filter=dangling=true"])).split()
        for image in sorted(before.intersection(dangling)):
            await ask([builder, "rmi", image.removeprefix("sha256:")])


async def ask(arguments: Sequence[str]) -> str:
    """Return what a builder prints, or "" if it fails."""
    try:
        await run(arguments, stdout=(output := io.BytesIO()))
    except BuilderError:
        return ""
    return output.getvalue().decode(errors="replace")


async def run(
    arguments: Sequence[str],
    environment: Mapping[str, str] | None = None,
    *,
    stdin: Path | None = None,
    stdout: IO[bytes] | None = None,
    shows_output: bool = False,
    on_line: Callable[[str], None] = lambda _line: None,
) -> None:
    """Run a builder. Its messages go to standard error if it fails, or with `shows_output`.

    Otherwise `on_line` gets the latest one from time to time. The file `stdin`, and the data for
    `stdout`, go through pipes. Give at most one of the two.
    """
    if shows_output:
        code = await _run(arguments, environment, stdin, stdout, sys.__stderr__)
    else:
        # Unlike a pipe, a file holds any amount, and no helper that outlives the builder blocks it.
        with tempfile.TemporaryFile("a+b") as messages:
            async with in_background(_report_last_line(messages, on_line)):
                code = await _run(arguments, environment, stdin, stdout, messages)
            if code:
                raise _failure(arguments, code, _tail(messages, FAILURE_BYTES_MAX))
    if code:
        raise _failure(arguments, code, "")


class BuilderError(ApiError):
    """A builder has failed."""

    output = ""
    """The end of its messages, unless they have been shown."""


def _failure(arguments: Sequence[str], code: int, output: str) -> BuilderError:
    message = f"`{' '.join(arguments[:2])}` failed with exit code {code}"
    error = BuilderError(Reason.BAD_REQUEST, message)
    error.output = output
    return error


def _inherited_variables(builder: str) -> dict[str, str]:
    """Only Docker accepts a DOCKER_CONFIG that has no config.json, as CI jobs often set it."""
    variables = dict(os.environ)
    folder = variables.get("DOCKER_CONFIG")
    if folder and builder != "docker" and not Path(folder, "config.json").exists():
        del variables["DOCKER_CONFIG"]
    return variables


async def _run(
    arguments: Sequence[str],
    environment: Mapping[str, str] | None,
    stdin: Path | None,
    stdout: IO[bytes] | None,
    messages: IO[str] | IO[bytes] | None,
) -> int:
    process = await asyncio.create_subprocess_exec(
        *arguments,
        env={**_inherited_variables(arguments[0]), **(environment or {})},
        stdin=asyncio.subprocess.DEVNULL if stdin is None else asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE if stdout else messages,
        stderr=messages,
        limit=_PIPE_BYTES,
    )
    try:
        if stdin and process.stdin:
            await _feed(process.stdin, stdin)
        while stdout and process.stdout and (data := await process.stdout.read(_PIPE_BYTES)):
            stdout.write(data)
        await process.communicate()
        return await process.wait()
    finally:
        if process.returncode is None:
            process.terminate()
            await process.communicate()


def _tail(file: IO[bytes], bytes_max: int) -> str:
    """Return the end of a file, without moving the position at which the builder writes."""
    size = os.fstat(file.fileno()).st_size
    return os.pread(file.fileno(), bytes_max, max(0, size - bytes_max)).decode(errors="replace")


async def _report_last_line(messages: IO[bytes], on_line: Callable[[str], None]) -> None:
    while True:
        await asyncio.sleep(REPORT_EVERY_S)
        on_line(next(reversed(_tail(messages, _LINE_BYTES_MAX).strip().splitlines()), ""))


async def _feed(pipe: asyncio.StreamWriter, path: Path) -> None:
    """A builder that stops reading has failed, and its exit code says so."""
    with contextlib.closing(pipe), contextlib.suppress(ConnectionError), path.open("rb") as file:
        while data := file.read(_PIPE_BYTES):
            pipe.write(data)
            await pipe.drain()
