"""Change the files of a running container with its own `tar`, `mkdir` and `rm`.

All functions raise ApiError.
"""

from __future__ import annotations

import contextlib
import os
import posixpath
import re
import stat
import tarfile
import tempfile
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.rpc.v1.sessions_pb2 import ExecOverrides
from holdfast.applications.commands.compose import service_selection
from holdfast.cli.commands import cp
from holdfast.cli.commands.cp import ContainerCommandRunner

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer

ARGUMENTS_MAX = 200
"""The most paths in one command."""
_SPOOL_BYTES = 8 << 20
_ID_BYTES_MAX = 4 << 10


async def root_runner(
    cluster: ApplicationClient, container: ProjectContainer
) -> ContainerCommandRunner:
    """Return a runner of commands in a container, as root if that is possible.

    Docker copies as root. Where that is not possible, the container's own user does.
    """
    with tolerating(Reason.FORBIDDEN, Reason.NOT_BUILT):
        runner = _runner(cluster, container, ExecOverrides(user="0"))
        await runner.run("test", "-d", "/")
        return runner
    return _runner(cluster, container)


class FileMirror:
    """Makes paths in one container like those of this machine. Get one from `open_mirror`."""

    def __init__(
        self,
        own: ContainerCommandRunner,
        root: ContainerCommandRunner,
        owner: tuple[int, int],
        mount_points: Sequence[str],
    ) -> None:
        self._own, self._root, self._owner = own, root, owner
        self._mount_points = [posixpath.join(each, "") for each in ("/", *mount_points)]

    async def update(self, files: Mapping[str, str]) -> None:
        """Take the source of each path. A directory is only created, and a missing path removed.

        The container's user gets the files. A directory that has a volume is never removed.
        """
        gone, folders, copied = [], set(), {}
        for target, source in files.items():
            if not os.path.lexists(source):
                below = posixpath.join(target, "")
                gone += [] if any(m.startswith(below) for m in self._mount_points) else [target]
            elif Path(source).is_dir() and not Path(source).is_symlink():
                folders.add(target)
            else:
                copied[target] = source
        await _run_on(self._root, ("rm", "-rf"), gone)
        # In the archive, a directory would replace a link of the image to another one.
        try:
            await _run_on(self._own, ("mkdir", "-p"), sorted(folders))
        except ApiError:
            await _run_on(self._root, ("mkdir", "-p"), sorted(folders))
        if copied:
            # With the time of the copy, a reloader also notices two changes in one second.
            tar = ("tar", "-xmf", "-", "-C", "/")
            await cp.send(self._root, tar, partial(_pack, copied, self._owner))


async def open_mirror(cluster: ApplicationClient, container: ProjectContainer) -> FileMirror:
    """Return the mirror of a running container."""
    own, output = _runner(cluster, container), bytearray()
    with tolerating(Reason.BAD_REQUEST):  # It has no `id`.
        await cp.receive(own, ("id",), lambda stream: output.extend(stream.read(_ID_BYTES_MAX)))
    ids = re.match(rb"uid=(\d+)\S* gid=(\d+)", output)
    owner = (int(ids[1]), int(ids[2])) if ids else (0, 0)
    root = own if ids and not owner[0] else await root_runner(cluster, container)
    return FileMirror(own, root, owner, [each.mountPath for each in container.spec.volumeMounts])


def _runner(
    cluster: ApplicationClient, container: ProjectContainer, overrides: ExecOverrides | None = None
) -> ContainerCommandRunner:
    pod = service_selection.pod_of(container)
    return ContainerCommandRunner(cluster.client, pod, container.spec.name, overrides)


async def _run_on(
    runner: ContainerCommandRunner, command: Sequence[str], paths: Sequence[str]
) -> None:
    for start in range(0, len(paths), ARGUMENTS_MAX):
        try:
            code, errors = await runner.run(*command, *paths[start : start + ARGUMENTS_MAX])
        except UnicodeEncodeError:
            raise ApiError(Reason.BAD_REQUEST, "the name of a file is not UTF-8") from None
        if code:
            message = errors.partition("\n")[0] or f"{command[0]} exited with code {code}"
            raise ApiError(Reason.BAD_REQUEST, message)


def _pack(files: Mapping[str, str], owner: tuple[int, int], stream: IO[bytes]) -> None:
    """Leave out the files that are gone by now, and those that are neither regular nor links."""
    with tarfile.open(fileobj=stream, mode="w|", format=tarfile.GNU_FORMAT) as archive:
        for target, source in files.items():
            member = tarfile.TarInfo(target.lstrip("/"))
            member.uid, member.gid = owner
            with contextlib.suppress(FileNotFoundError):
                mode = os.lstat(source).st_mode
                member.mode = mode & 0o777
                if stat.S_ISLNK(mode):
                    member.type, member.linkname = tarfile.SYMTYPE, str(Path(source).readlink())
                    archive.addfile(member)
                elif stat.S_ISREG(mode):
                    _add_file(archive, member, Path(source))


def _add_file(archive: tarfile.TarFile, member: tarfile.TarInfo, source: Path) -> None:
    """Add a local file to an archive.

    The header has the size, so it takes a copy of a file that an editor may be writing.
    """
    with source.open("rb") as file, tempfile.SpooledTemporaryFile(_SPOOL_BYTES) as copy:
        while data := file.read(_SPOOL_BYTES):
            member.size += copy.write(data)
        copy.seek(0)
        archive.addfile(member, copy)
