"""The file system of this machine, for the pure loader and converter."""

from __future__ import annotations

import functools
import io
import os
import posixpath
import stat
import sys
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

from holdfast.applications.commands.projects import repositories
from holdfast.applications.compose.errors import invalid
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.applications.compose.folders import FolderScan
    from holdfast.applications.compose.loader import BoundFile

FILE_BYTES_MAX = 1 << 20


class LocalFiles:
    """A `ProjectFiles` that reads real files. It scans each folder only once."""

    def __init__(self) -> None:
        self._read: list[Path] = []
        self._tracking: dict[str, bool] = {}
        self._scans: dict[object, FolderScan] = {}

    def env_files(self) -> list[Path]:
        """Return the files that were looked at and are not Compose files. Call it after loading."""
        return [path for path in self._read if path.suffix not in (".yaml", ".yml", ".json")]

    def is_file(self, path: str) -> bool:
        """Return whether something other than a directory exists at `path`."""
        return os.path.exists(path) and not os.path.isdir(path)  # noqa: PTH110, PTH112

    def read(self, path: str) -> bytes:
        """Return the contents of a file, or of standard input for `STDIN`. Raises ApiError."""
        from holdfast.applications.compose.loader import STDIN

        try:
            if path == STDIN:
                data = _read_once(sys.stdin.buffer)
            else:
                self._read.append(Path(path))
                with Path(path).open("rb") as file:
                    data = file.read(FILE_BYTES_MAX + 1)
        except (OSError, ValueError) as error:
            raise invalid("", f"cannot read {path}: {getattr(error, 'strerror', error)}") from None
        if len(data) > FILE_BYTES_MAX:
            raise invalid("", f"{path} is larger than {FILE_BYTES_MAX >> 20} MiB")
        return data

    def is_tracked(self, path: str) -> bool:
        """Return whether Git tracks a file. Without Git or a repository, it tracks none."""
        if path not in self._tracking:
            self._read.append(Path(path))  # One that a deploy then ignores has secrets too.
            self._tracking[path] = bool(repositories.files_at(path))
        return self._tracking[path]

    def untracked(self, path: str) -> list[str]:
        """Return the files at or below a path that its Git repository lacks, if it is in one."""
        return repositories.files_at(path, "--others")

    def snapshot(self, path: str) -> dict[str, BoundFile] | None:
        """Return the files at or below `path`, as `ProjectFiles.snapshot` describes.

        Symbolic links are not followed, because they could copy any file into the cluster.
        """
        from holdfast.applications.compose.loader import COPY_BYTES_MAX, COPY_ENTRIES_MAX, BoundFile

        files: dict[str, BoundFile] = {}
        try:
            for name, status in _walk(path, (), COPY_ENTRIES_MAX, COPY_BYTES_MAX):
                if stat.S_ISREG(status.st_mode):
                    data = Path(path, name).read_bytes()
                    files[name] = BoundFile(data, bool(status.st_mode & stat.S_IXUSR))
                elif not stat.S_ISDIR(status.st_mode):
                    return None
        except (OSError, ValueError):
            return None
        return files

    def scan(
        self,
        path: str,
        project: str,
        private: Collection[str] = (),
        skipped: Collection[str] = (),
        *,
        follows_links: bool = True,
    ) -> FolderScan:
        """Return what is at or below a path, as `ProjectFiles.scan` describes."""
        real, top = Path(os.path.realpath(path)), Path(os.path.realpath(project))
        if not real.is_relative_to(top):
            raise ValueError(f"is a link out of the project; for the node's own path, write {real}")
        if not follows_links and real != top / os.path.relpath(path, project):
            raise ValueError(f"is a link; a writable mount must name ./{real.relative_to(top)}")
        key = real, (*private,), (*skipped,)
        if key not in self._scans:
            try:
                self._scans[key] = _scan(real, top, private, skipped)
            except OSError as error:
                name = printable(str(error.filename or path))
                raise ValueError(f"cannot be read: {name}: {error.strerror}") from None
        return self._scans[key]


@functools.cache  # A command reads its project before it connects, and again afterwards.
def _read_once(stream: BinaryIO) -> bytes:
    return stream.read(FILE_BYTES_MAX + 1)


def open_regular(path: Path) -> io.BufferedReader:
    """Open a file that was found to be regular, whatever has replaced it since. Raises OSError."""
    return os.fdopen(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb")


def _scan(
    root: Path, project: Path, private: Collection[str], skipped: Collection[str]
) -> FolderScan:
    import hashlib

    from holdfast.applications.compose import folders
    from holdfast.applications.compose.folders import FolderEntry, FolderScan

    hidden = {_identity(Path(each).stat()) for each in private if Path(each).is_file()}
    holders = {0, os.getuid(), project.stat().st_uid}
    entries, left_out = [], []
    # The limits are checked before anything is read.
    for name, status in [*_walk(str(root), skipped, folders.ENTRIES_MAX, folders.BYTES_MAX)]:
        mode, content, size_bytes = status.st_mode, "", 0
        if name and _identity(status) in hidden:
            left_out.append(name)
            continue
        if Path(name).name.startswith(".wh."):
            raise ValueError(f"has {printable(name)}, whose name an image cannot hold")
        if stat.S_ISREG(mode):
            with open_regular(root / name) as file:
                content, size_bytes = hashlib.file_digest(file, "sha256").hexdigest(), file.tell()
        elif stat.S_ISLNK(mode):
            content = os.readlink(root / name)  # noqa: PTH115
        elif not stat.S_ISDIR(mode):
            if name:  # A socket or a pipe is of no use without its program.
                continue
            raise ValueError("is neither a file nor a folder")
        owner = (0, 0) if status.st_uid in holders else (status.st_uid, status.st_gid)
        if status.st_uid == 0 and status.st_gid != project.stat().st_gid:
            owner = 0, status.st_gid  # A key that root shares with its server's group keeps that.
        mode &= ~(stat.S_ISUID | stat.S_ISGID)
        entries.append(FolderEntry(name, mode, content, size_bytes, int(status.st_mtime), owner))
    return FolderScan(sorted(entries), sorted(left_out))


def _identity(status: os.stat_result) -> tuple[int, int]:
    return status.st_dev, status.st_ino


def _walk(
    root: str, skipped: Collection[str], entries_max: int, bytes_max: int
) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the relative paths at or below `root`, if that exists. Raises OSError or ValueError."""
    pending, entries, size_bytes = [""] if os.path.lexists(root) else [], 0, 0
    while pending:
        name = pending.pop()
        status = Path(root, name).lstat()
        entries += 1
        size_bytes += status.st_size if stat.S_ISREG(status.st_mode) else 0
        if entries > entries_max or size_bytes > bytes_max:
            limit = f"{entries_max:,} files" if entries > entries_max else f"{bytes_max >> 30} GiB"
            raise ValueError(f"has more than {limit}; copy it into a named volume instead")
        yield name, status
        if stat.S_ISDIR(status.st_mode):
            children = (each.name for each in Path(root, name).iterdir() if each.name != ".git")
            paths = (posixpath.join(name, each) for each in children)
            pending += (each for each in paths if each not in skipped)
