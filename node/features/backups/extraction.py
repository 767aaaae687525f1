"""Writes a restic snapshot to a directory, together with what its supplement adds (I13).

restic allocates the whole size of a file, which for a sparse one can exceed the disk. So:

1. The files with the largest holes are streamed to a scratch directory in the volume.
2. restic restores all other files.
3. The streamed files are linked into place, other sparse files get their holes punched, and the
   supplement's symlinks and special files are created again.

If files changed during the backup, the supplement can be older than the data. The contents of a
regular file always come from the snapshot, and an entry that no longer matches it is skipped.

`restic restore --sparse` is missing in restic 0.14, and would also put holes into files that a
database has filled with zeros.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import stat
import threading
import uuid
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.features.backups.restic.repository import DATA, Restic
from holdfast.api.rpc.v1.volume_files_pb2 import SupplementedFile
from holdfast.node.features.backups import supplement
from holdfast.node.volumedata import directories, file_copies, inodes
from holdfast.node.volumedata.context import ReportBytes, VolumeContext
from holdfast.node.volumedata.threads import run_to_end

STREAMED_PATHS_MAX = 100
"""Each streamed file takes a run of restic, and each of its paths an argument."""
STREAMED_HOLE_BYTES_MIN = 1 << 20

BLOCK_BYTES = 4096
CHUNK_BYTES = 1024 * BLOCK_BYTES
"""How much of a file is in memory at once."""
_ZEROS = bytes(BLOCK_BYTES)


async def extract(
    context: VolumeContext, restic: Restic, snapshot: str, root: Path, report: ReportBytes
) -> None:
    """Fill the empty directory `root`, which is of no use after a ResticError or an OSError."""
    async with context.temporary_directory() as directory:
        launcher = directories.confined(directory, supplement.DIRECTORY, writable=True)
        await restic.restore(snapshot, launcher, directory=supplement.DIRECTORY)
        files = (await run_to_end(partial(supplement.load, directory))).files
    scratch_path = root / f".holdfast-{uuid.uuid4().hex}"
    await run_to_end(partial(scratch_path.mkdir, 0o700))
    with inodes.opened(scratch_path, inodes.HANDLE | os.O_DIRECTORY) as scratch:
        await _Extraction(restic, snapshot, root, scratch, report).run(files)
    await run_to_end(partial(_remove_scratch, scratch_path))


def choose_streamed(files: Sequence[SupplementedFile]) -> Iterator[int]:
    """Yield the positions of the files to stream. That is slower, so it must save a tenth."""
    paths_left = STREAMED_PATHS_MAX
    for position, file in sorted(enumerate(files), key=lambda item: -item[1].hole_bytes):
        is_worthwhile = file.hole_bytes >= max(STREAMED_HOLE_BYTES_MIN, file.size_bytes // 10)
        if is_worthwhile and len(file.paths) <= paths_left:
            paths_left -= len(file.paths)
            yield position


class _Extraction:
    """One attempt. A file in the directory `scratch` is named after its position in the list."""

    def __init__(
        self, restic: Restic, snapshot: str, root: Path, scratch: int, report: ReportBytes
    ) -> None:
        self._restic = restic
        self._snapshot = snapshot
        self._root = root
        self._scratch = scratch
        self._report = report
        self._streamed_bytes = 0
        self._stop = threading.Event()

    async def run(self, files: Sequence[SupplementedFile]) -> None:
        streamed = set()
        for position in await run_to_end(lambda: list(choose_streamed(files))):
            if await self._stream(files[position], b"%d" % position):
                streamed.add(position)
            else:
                await run_to_end(partial(os.unlink, b"%d" % position, dir_fd=self._scratch))
        await self._restic.restore(
            self._snapshot,
            directories.confined(self._root, DATA, writable=True),
            lambda done, _total: self._report(self._streamed_bytes + done, 0),
            without=[os.fsdecode(path) for position in streamed for path in files[position].paths],
        )
        await run_to_end(partial(self._complete, files, streamed), self._stop.set)

    async def _stream(self, file: SupplementedFile, name: bytes) -> bool:
        """Write a sparse file to the scratch directory. Return whether it is as it was listed."""
        path, pending = f"/{DATA}/{os.fsdecode(file.paths[0])}", bytearray()
        with inodes.opened(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, self._scratch) as copy:
            try:
                async with contextlib.aclosing(self._restic.dump(self._snapshot, path)) as chunks:
                    async for chunk in chunks:
                        pending += chunk
                        if len(pending) >= CHUNK_BYTES:
                            await self._append(copy, bytes(pending[:CHUNK_BYTES]))
                            del pending[:CHUNK_BYTES]
            except ResticError as error:
                if error.cause is ResticCause.UNREACHABLE:
                    raise
                return False  # Either the file is gone, or restic's restore reports the error.
            await self._append(copy, bytes(pending))
            return os.fstat(copy).st_size == file.size_bytes

    async def _append(self, copy: int, data: bytes) -> None:
        await run_to_end(partial(append_sparse, copy, data))
        self._streamed_bytes += len(data)
        self._report(self._streamed_bytes, 0)

    def _complete(self, files: Sequence[SupplementedFile], streamed: set[int]) -> None:
        for position, file in enumerate(files):
            if self._stop.is_set():
                return
            name, kind = b"%d" % position, stat.S_IFMT(file.metadata.mode)
            if position in streamed:
                self._install(file, name)
            elif kind in (stat.S_IFREG, stat.S_IFDIR):
                self._repair(file)
            elif kind == stat.S_IFLNK:
                os.symlink(file.link_target, name, dir_fd=self._scratch)
                self._install(file, name)
            else:
                os.mknod(name, kind, file.device, dir_fd=self._scratch)
                self._install(file, name)

    def _repair(self, file: SupplementedFile) -> None:
        """Give a file or directory that restic has restored its holes and attributes."""
        with (
            contextlib.suppress(FileNotFoundError, NotADirectoryError),
            self._locate(file.paths[0]) as (parent, name),
            inodes.opened(name, parent=parent) as handle,
        ):
            metadata = inodes.read_metadata(handle)
            if metadata.mode != file.metadata.mode:
                return
            if file.hole_bytes:
                with inodes.opened(inodes.path_of(handle), os.O_RDWR) as descriptor:
                    punch_holes(descriptor, self._stop)
            del metadata.attributes[:]
            metadata.attributes.extend(file.metadata.attributes)
            inodes.write_metadata(handle, metadata)

    def _install(self, file: SupplementedFile, source: bytes) -> None:
        """Move a file from the scratch directory to its paths, in place of restic's version."""
        with inodes.opened(source, parent=self._scratch) as handle:
            inodes.write_metadata(handle, file.metadata)
        for path in file.paths:
            with (
                contextlib.suppress(FileNotFoundError, NotADirectoryError, FileExistsError),
                self._locate(path) as (parent, name),
                inodes.keeping_times(inodes.path_of(parent)),
            ):
                with contextlib.suppress(FileNotFoundError):
                    if os.lstat(name, dir_fd=parent).st_mode == file.metadata.mode:
                        os.unlink(name, dir_fd=parent)
                os.link(
                    source, name, src_dir_fd=self._scratch, dst_dir_fd=parent, follow_symlinks=False
                )
        os.unlink(source, dir_fd=self._scratch)

    @contextlib.contextmanager
    def _locate(self, path: bytes) -> Iterator[tuple[int, bytes]]:
        """Provide a path's directory and last name. A symlink raises NotADirectoryError."""
        *folders, name = path.split(b"/")
        with contextlib.ExitStack() as stack:
            parent = stack.enter_context(inodes.opened(self._root, os.O_DIRECTORY))
            for folder in folders:
                flags = inodes.HANDLE | os.O_DIRECTORY
                parent = stack.enter_context(inodes.opened(folder, flags, parent))
            yield parent, name


def _remove_scratch(path: Path) -> None:
    with inodes.keeping_times(path.parent):
        path.rmdir()


def append_sparse(descriptor: int, data: bytes) -> None:
    """Append to a file whose size is a multiple of `BLOCK_BYTES`, without writing zero blocks."""
    offset = os.fstat(descriptor).st_size
    # XFS allocates ahead of a write that extends a file, which would fill the next hole.
    os.ftruncate(descriptor, offset + len(data))
    for start, end in _runs(data, of_zeros=False):
        position = start
        while position < min(end, len(data)):
            position += os.pwrite(descriptor, data[position:end], offset + position)


def punch_holes(descriptor: int, stop: threading.Event) -> None:
    """Free a file's zero blocks if its file system can, until `stop` is set."""
    for offset in range(0, os.fstat(descriptor).st_size, CHUNK_BYTES):
        if stop.is_set():
            return
        for start, end in _runs(os.pread(descriptor, CHUNK_BYTES, offset), of_zeros=True):
            if not file_copies.punch_hole(descriptor, offset + start, offset + end):
                return


def _runs(data: bytes, *, of_zeros: bool) -> Iterator[tuple[int, int]]:
    """Yield the start and end of each run of zero or other blocks. A short block counts in full."""

    def is_zero(start: int) -> bool:
        return _ZEROS.startswith(data[start : start + BLOCK_BYTES])

    for are_zero, run in itertools.groupby(range(0, len(data), BLOCK_BYTES), is_zero):
        if are_zero == of_zeros:
            starts = list(run)
            yield starts[0], starts[-1] + BLOCK_BYTES
