"""`holdfast compose cp`, which follows the rules of `docker cp`."""

from __future__ import annotations

import asyncio
import os
import posixpath
import shutil
import stat
import sys
import tarfile
import tempfile
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING

import click

from holdfast.applications.commands.app.containers import copy_arguments, service_of
from holdfast.applications.commands.compose import container_files, invocation, service_selection
from holdfast.applications.commands.images import progress
from holdfast.cli import session
from holdfast.cli.commands import cp
from holdfast.cli.commands.cp import ContainerCommandRunner
from holdfast.cli.cp import archives, file_specs
from holdfast.cli.cp.file_specs import FileSpec

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


_STREAM = "-"


@click.command("cp")
@copy_arguments
@service_selection.index_flag
@click.option("--all", "with_one_offs", is_flag=True, help="Include the containers of `run`.")
@click.option("-a", "--archive", is_flag=True, help="Keep the owners of what you copy into them.")
@click.option("-L", "--follow-link", is_flag=True, help="Follow SOURCE if it is a symbolic link.")
@invocation.on_project
async def command(
    cluster: ApplicationClient,
    source: FileSpec,
    destination: FileSpec,
    index: int,
    *,
    with_one_offs: bool,
    archive: bool,
    follow_link: bool,
) -> None:
    """Copy files out of a service's first container, or into all of its containers.

    SOURCE/. stands for the contents of a directory, and - for a tar archive on standard input or
    output. The container must run, and have `tar` and `test`. What you copy to a path outside its
    volumes is gone when it is replaced.
    """
    service = service_of(source, destination)
    running = await service_selection.find_running(cluster, service, index)
    if not (found := [each for each in running if each.number or with_one_offs]):
        raise click.ClickException(f'only `run` has a container of "{service}": add --all')
    with tempfile.TemporaryFile() as spool:
        if source == FileSpec(_STREAM):  # Several containers may need it.
            await asyncio.to_thread(shutil.copyfileobj, sys.stdin.buffer, spool)
        for container in found[:1] if source.pod else found:
            runner = await container_files.root_runner(cluster, container)
            if source.pod:
                await _download(runner, source.path, destination.path, follows=follow_link)
                details = f"{container.name}:{source.path} to {destination.path}"
            else:
                if source.path == _STREAM:
                    spool.seek(0)
                    await _extract(runner, destination.path, partial(shutil.copyfileobj, spool))
                else:
                    await _upload(
                        runner,
                        source.path,
                        destination.path,
                        follows=follow_link,
                        keeps_owners=archive,
                    )
                details = f"{source.path} to {container.name}:{destination.path}"
            progress.report("Container", container.name, "Copied", details)


async def _is_directory(runner: ContainerCommandRunner, path: str) -> bool:
    return (await runner.run("test", "-d", path))[0] == 0


def _absolute(remote: str) -> str:
    return posixpath.normpath("/" + remote.lstrip("/"))


async def _extract(
    runner: ContainerCommandRunner, folder: str, pack: Callable[[IO[bytes]], None]
) -> None:
    await cp.send(runner, ("tar", "-xf", "-", "-C", _absolute(folder)), pack)


async def _upload(
    runner: ContainerCommandRunner,
    source: str,
    destination: str,
    *,
    follows: bool,
    keeps_owners: bool,
) -> None:
    local, remote = Path(source), _absolute(destination)
    name, is_contents = local.name, file_specs.means_contents(source)
    if follows or is_contents or source.endswith("/"):
        local = Path(os.path.realpath(local))
    if not os.path.lexists(local):
        raise click.ClickException(f"{source} does not exist on this machine")
    if await _is_directory(runner, remote):
        folder = remote
        entries = {each.name: each for each in local.iterdir()} if is_contents else {name: local}
    elif destination.endswith("/") and not local.is_dir():
        raise click.ClickException(f"the container has no directory {remote}")
    elif local.is_dir() and (await runner.run("test", "-e", remote))[0] == 0:
        raise click.ClickException(f"cannot copy a directory to the file {remote}")
    else:
        folder, entries = posixpath.dirname(remote), {posixpath.basename(remote): local}
    await _extract(runner, folder, partial(_pack, entries, keeps_owners=keeps_owners))


def _pack(entries: Mapping[str, Path], stream: IO[bytes], *, keeps_owners: bool) -> None:
    def adjust(info: tarfile.TarInfo) -> tarfile.TarInfo:
        info.uname = info.gname = ""  # A name may stand for another user there.
        if not keeps_owners:
            info.uid = info.gid = 0
            info.mode &= ~(stat.S_ISUID | stat.S_ISGID)
        return info

    with tarfile.open(fileobj=stream, mode="w|", format=tarfile.GNU_FORMAT) as archive:
        for name, path in entries.items():
            archive.add(path, name, filter=adjust)


async def _download(
    runner: ContainerCommandRunner, source: str, destination: str, *, follows: bool
) -> None:
    remote, local, is_contents = (
        _absolute(source),
        Path(destination),
        file_specs.means_contents(source),
    )
    name = posixpath.basename(remote)
    tar: tuple[str, ...]
    if (follows or is_contents or source.endswith("/")) and await _is_directory(runner, remote):
        tar, root = ("tar", "-cf", "-", "-C", remote, "."), "."
    else:
        flags, folder = "-chf" if follows else "-cf", posixpath.dirname(remote)
        tar, root = ("tar", flags, "-", "-C", folder, "--", name), name
    if destination == _STREAM:
        await cp.receive(runner, tar, lambda stream: shutil.copyfileobj(stream, sys.stdout.buffer))
        return
    if local.is_dir():
        local /= "" if is_contents else name
    elif not local.parent.is_dir() or (
        destination.endswith("/") and not await _is_directory(runner, remote)
    ):
        raise click.ClickException(f"the directory of {destination} does not exist")
    written = []

    def unpack(stream: IO[bytes]) -> None:
        written.append(archives.unpack(stream, root, local, session.warn))

    await cp.receive(runner, tar, unpack)
    if not any(written):
        raise click.ClickException(f"{source} was not copied: if it is a link, add -L")
