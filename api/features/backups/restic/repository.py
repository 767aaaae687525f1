"""The operations on one restic repository. Each runs restic, and raises ResticError if that fails.

restic's JSON output differs a little between versions. Versions 0.14 to 0.18 are supported.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import time
from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

from holdfast.api.features.backups.restic import failures, process
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.features.backups.restic.process import ResticProcess
from holdfast.api.rpc.v1.volume_tasks_pb2 import RepositoryAccess
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import cancel_and_wait

DATA = "data"
"""The directory at the top of a volume's snapshot."""
OPEN_S = 60.0
"""The time limit for opening a repository, after which it counts as unreachable."""
CHUNK_BYTES = 64 << 10
OUTPUT_BYTES_MAX = 64 << 20
FORGET_AT_ONCE_MAX = 1000
READS_MAX = 4
STALE_LOCK_S = 600.0
"""restic renews a lock every five minutes. The rest allows for clocks that differ."""
_INCOMPLETE = 3
"""The exit code of a backup that was saved without some unreadable files."""

OnBytes = Callable[[int, int], None]
"""Gets the bytes that are done, and the total or 0."""


class ResticSnapshot(NamedTuple):
    """A snapshot in a repository's list."""

    id: str
    time: float
    """When it was started, in Unix seconds."""
    host: str
    tags: tuple[str, ...]
    tree: str
    """The ID of its root directory, which is equal for snapshots with equal contents."""


class ResticLock(NamedTuple):
    """A lock in a repository."""

    time: float
    """When it was last renewed, in Unix seconds."""
    host: str
    is_exclusive: bool


class SavedSnapshot(NamedTuple):
    """The result of a backup."""

    id: str
    files: int
    bytes: int
    added_bytes: int
    unreadable: tuple[str, ...] = ()
    """The files that are missing from the snapshot, relative to the directory."""


class Restic:
    """One repository. `work_dir` holds restic's cache, and can be shared by several repositories.

    With `read_only`, not even a lock is written.
    """

    def __init__(
        self, access: RepositoryAccess, work_dir: Path, *, read_only: bool = False
    ) -> None:
        self._access = access
        self._work_dir = work_dir
        self._read_only = read_only

    async def init(self) -> None:
        """Create the repository. The cause is EXISTS if there is one."""
        self._require_writable()
        await self._run("init", timeout_s=OPEN_S)

    async def config_id(self) -> str:
        """Open the repository and return its ID. The cause is NO_REPOSITORY if there is none."""
        output = await self._run("cat", "config", "--no-lock", timeout_s=OPEN_S)
        return str(self._parse(output)["id"])

    async def snapshots(self, tags: Sequence[str] = ()) -> list[ResticSnapshot]:
        """Return the snapshots that have all of `tags`, the oldest first."""
        selection = ("--tag", ",".join(tags)) if tags else ()
        entries = self._parse(await self._run("snapshots", "--json", "--no-lock", *selection))
        return sorted(map(_to_snapshot, entries or ()), key=lambda snapshot: snapshot.time)

    async def backup_stream(
        self, chunks: AsyncIterable[bytes], filename: str, *, host: str, tags: Sequence[str]
    ) -> SavedSnapshot:
        """Save a stream as a snapshot of one file. No snapshot is saved if `chunks` raises.

        If this process is killed, restic may save the part that it has read. If the cause is
        LOCKED, call `unlock` and try again with a new stream.
        """
        self._require_writable()
        arguments = (*_backup_options(host, tags), "--stdin", "--stdin-filename", filename)
        async with self._start(arguments) as restic:
            reading = asyncio.ensure_future(_read_summary(restic, None))
            try:
                async for chunk in chunks:
                    if not await _write(restic, chunk):
                        break
                restic.stdin.close()
                summary = await reading
            finally:
                await cancel_and_wait(reading)
            return await self._saved(restic, summary)

    async def backup_directory(
        self,
        launcher: Sequence[str],
        *,
        host: str,
        tags: Sequence[str],
        parent: str = "",
        on_bytes: OnBytes | None = None,
        beside: Sequence[str] = (),
        ignore_inodes: bool = False,
    ) -> SavedSnapshot:
        """Save the directory that `launcher` provides as `DATA` (see `process.start`).

        Files that have not changed since the snapshot `parent` are not read.
        With `ignore_inodes`, only their sizes and mtimes decide that. `beside` names further
        directories that `launcher` provides.
        """
        self._require_writable()
        ignoring = ("--ignore-inode", "--ignore-ctime") if ignore_inodes else ()
        options = ("--parent", parent, *ignoring) if parent else ("--force",)
        arguments = (*_backup_options(host, tags), *options, "--", DATA, *beside)
        async with self._start(arguments, launcher) as restic:
            return await self._saved(restic, await _read_summary(restic, on_bytes))

    async def written_paths(self, old: str, new: str) -> list[str] | None:
        """Return the entries of `DATA` that are new or have other contents in the snapshot `new`.

        The paths are relative to `DATA`, and bytes that are not UTF-8 become U+FFFD. The result is
        None if restic could not compare all directories.
        """
        paths, is_complete = [], False
        async with self._start(("diff", "--json", "--no-lock", "--", old, new)) as restic:
            async for line in process.read_lines(restic.stdout):
                message = _json_object(line)
                is_complete |= message.get("message_type") == "statistics"
                path = message.get("path", "")
                if path.startswith(f"/{DATA}/") and message.get("modifier") != "-":
                    paths.append(path.removeprefix(f"/{DATA}/"))
            await self._require_success(restic)
            # It skips a directory that it cannot load, and still exits with 0.
            has_skipped = any(line.startswith("error") for line in restic.errors)
        return paths if is_complete and not has_skipped else None

    async def dump(self, snapshot: str, path: str) -> AsyncGenerator[bytes, None]:
        """Yield a file of a snapshot. It is complete only if the iteration ends without an error.

        Use `contextlib.aclosing`, so that restic stops when the iteration does.
        """
        sent_bytes, retries = 0, _PruneRetries(self._list, self._access.url)
        while True:
            try:
                async with self._start(("dump", "--no-lock", "--", snapshot, path)) as restic:
                    read_bytes = 0
                    while chunk := await restic.stdout.read(CHUNK_BYTES):
                        read_bytes += len(chunk)
                        if read_bytes > sent_bytes:
                            yield chunk[sent_bytes - read_bytes :]
                            sent_bytes = read_bytes
                    await self._require_success(restic)
                    return
            except ResticError as error:
                await retries.allow(error)

    async def read_all(self, snapshot: str) -> None:
        """Read all data of a snapshot from the repository, and check it against its hashes."""
        discarding = ("sh", "-c", 'exec "$@" >/dev/null', "sh")
        arguments = ("dump", "--no-lock", "--no-cache", "--", snapshot, "/")
        retries = _PruneRetries(self._list, self._access.url)
        while True:
            try:
                await self._run(*arguments, launcher=discarding)
            except ResticError as error:
                await retries.allow(error)
            else:
                return

    async def restore(
        self,
        snapshot: str,
        launcher: Sequence[str],
        on_bytes: OnBytes | None = None,
        *,
        directory: str = DATA,
        without: Sequence[str] = (),
    ) -> None:
        """Write a top directory of a snapshot, if it exists, to where `launcher` provides it.

        The paths in `without` are relative to that directory, and the cause FULL refers to it.
        """
        # restic takes either includes or excludes, so a negated exclude selects the directory.
        literals = (re.sub(r"[][*?\\]", r"\\\g<0>", f"/{directory}/{path}") for path in without)
        excludes = (f"--exclude={pattern}" for pattern in ("/*", f"!/{directory}", *literals))
        arguments = ("restore", "--no-lock", "--target", ".", *excludes)
        async with self._start((*arguments, "--", snapshot), launcher) as restic:
            while not restic.stdout.at_eof():
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(restic.stdout.read(CHUNK_BYTES), 1)
                if on_bytes and (written := _written_bytes(restic.pid)):
                    on_bytes(written, 0)
            await self._require_success(restic)

    async def forget(self, snapshots: Sequence[str]) -> None:
        """Remove snapshots, if they exist. Their data stays until `prune`."""
        for start in range(0, len(snapshots), FORGET_AT_ONCE_MAX):
            await self._change("forget", "--", *snapshots[start : start + FORGET_AT_ONCE_MAX])

    async def prune(self) -> None:
        """Remove the data that no snapshot needs. The cause is LOCKED while a backup runs."""
        await self._change("prune", "--quiet", "--cleanup-cache")

    async def check(self) -> None:
        """Check the structure of the whole repository, without reading the files' data."""
        await self._run("check", "--no-lock", "--quiet")

    async def unlock(self, is_abandoned: Callable[[ResticLock], bool] | None = None) -> None:
        """Remove the locks of dead processes on this machine, and those over 30 minutes old.

        An exclusive lock blocks backups, so it goes after `STALE_LOCK_S`, or if it `is_abandoned`.
        """

        def is_stale(lock: ResticLock) -> bool:
            is_old = time.time() - lock.time > STALE_LOCK_S
            return is_old or (is_abandoned is not None and is_abandoned(lock))

        self._require_writable()
        await self._run("unlock")
        names, has_exclusive = await self._list("locks"), False
        for name in names:
            if (lock := await self._read_lock(name)) is None or not is_stale(lock):
                return
            has_exclusive |= lock.is_exclusive
        # restic cannot remove a single lock, but nobody gets another beside an exclusive one.
        if has_exclusive and names == await self._list("locks"):
            await self._run("unlock", "--remove-all")

    async def _read_lock(self, name: str) -> ResticLock | None:
        try:
            lock = self._parse(await self._run("cat", "lock", "--no-lock", name))
        except ResticError:  # Its holder has renewed or released it.
            return None
        renewed_at = datetime.fromisoformat(lock["time"]).timestamp()
        return ResticLock(renewed_at, lock["hostname"], lock["exclusive"])

    async def _list(self, directory: str) -> set[str]:
        return set((await self._run("list", directory, "--no-lock")).decode().split())

    def _start(
        self, arguments: Sequence[str], launcher: Sequence[str] = ()
    ) -> contextlib.AbstractAsyncContextManager[ResticProcess]:
        return process.start(self._access, self._work_dir, arguments, launcher)

    async def _run(
        self,
        *arguments: str,
        timeout_s: float | None = None,
        launcher: Sequence[str] = (),
    ) -> bytes:
        """Run restic to its end, and return its standard output."""
        url, output = self._access.url, bytearray()
        async with self._start(arguments, launcher) as restic:
            try:
                async with concurrency.timeout(timeout_s):
                    restic.stdin.close()
                    while chunk := await restic.stdout.read(CHUNK_BYTES):
                        output += chunk
                        if len(output) > OUTPUT_BYTES_MAX:
                            message = f"restic's output for {url} exceeds {OUTPUT_BYTES_MAX} bytes"
                            raise ResticError(ResticCause.OTHER, message)
                    await self._require_success(restic)
            except TimeoutError:
                error = failures.explain(url, list(restic.errors))
                if error.cause is ResticCause.OTHER:
                    message = f"the repository {url} did not respond within {timeout_s:g} s"
                    error = ResticError(ResticCause.UNREACHABLE, message)
                raise error from None
        return bytes(output)

    async def _change(self, *arguments: str) -> None:
        """Run restic, and once more if a killed restic may have left its lock."""
        self._require_writable()
        try:
            await self._run(*arguments)
        except ResticError as error:
            if error.cause is not ResticCause.LOCKED:
                raise
            await self.unlock()
            await self._run(*arguments)

    def _require_writable(self) -> None:
        if self._read_only:
            message = f"the repository {self._access.url} is read-only"
            raise ResticError(ResticCause.READ_ONLY, message)

    async def _require_success(self, restic: ResticProcess) -> None:
        if (code := await restic.wait()) != 0:
            raise failures.explain(self._access.url, list(restic.errors), code)

    def _parse(self, output: bytes) -> Any:
        try:
            return json.loads(output)
        except ValueError:
            message = f"restic's output for {self._access.url} is not JSON"
            raise ResticError(ResticCause.OTHER, message) from None

    async def _saved(self, restic: ResticProcess, summary: dict[str, Any]) -> SavedSnapshot:
        """Return the result of a backup whose output has ended."""
        code = await restic.wait()
        unreadable = _unreadable_files(list(restic.errors)) if code == _INCOMPLETE else ()
        knows_all_errors = unreadable and len(restic.errors) < process.ERROR_LINES_MAX
        if not summary.get("snapshot_id") or (code != 0 and not knows_all_errors):
            raise failures.explain(self._access.url, list(restic.errors), code)
        return SavedSnapshot(
            await self._full_id(summary["snapshot_id"]),
            summary["total_files_processed"],
            summary["total_bytes_processed"],
            summary["data_added"],
            unreadable,
        )

    async def _full_id(self, prefix: str) -> str:
        """Complete the short ID that restic 0.14 reports, if possible without running it again."""
        pattern = f"cache/*/snapshots/{prefix[:2]}/{prefix}*"
        ids = [prefix] if len(prefix) == 64 else [p.name for p in self._work_dir.glob(pattern)]
        if len(ids) != 1:
            listed = await self._list("snapshots")
            ids = [name for name in listed if name.startswith(prefix)]
        if len(ids) != 1:
            message = f"cannot identify the new snapshot {prefix} in {self._access.url}"
            raise ResticError(ResticCause.OTHER, message)
        return ids[0]


class _PruneRetries:
    """Tells damage from the effects of a prune, for a read that holds no lock.

    A prune removes index files before it removes the packs that they list. Damage is therefore real
    only if all index files have lasted throughout an attempt.
    """

    def __init__(self, list_files: Callable[[str], Awaitable[set[str]]], url: str) -> None:
        self._list_files = list_files
        self._url = url
        self._index: set[str] = set()
        self._reads = 0

    async def allow(self, error: ResticError) -> None:
        """Return if a read that has failed with `error` is to be repeated. Raises ResticError."""
        if error.cause is not ResticCause.DAMAGED:
            raise error
        self._reads += 1
        before, self._index = self._index, await self._list_files("index")
        if self._reads > 1 and before <= self._index:
            raise error
        if self._reads >= READS_MAX:
            raise failures.describe(ResticCause.CHANGED, self._url)


def _backup_options(host: str, tags: Sequence[str]) -> tuple[str, ...]:
    return ("backup", "--json", f"--host={host}", *(f"--tag={tag}" for tag in tags))


def _to_snapshot(entry: dict[str, Any]) -> ResticSnapshot:
    started_at = datetime.fromisoformat(entry["time"]).timestamp()
    tags = tuple(entry.get("tags") or ())
    return ResticSnapshot(entry["id"], started_at, entry.get("hostname", ""), tags, entry["tree"])


async def _write(restic: ResticProcess, data: bytes) -> bool:
    """Write to restic's standard input, and return whether it still reads."""
    if restic.stdin.is_closing():
        return False
    try:
        restic.stdin.write(data)
        await restic.stdin.drain()
    except ConnectionError:
        return False
    return True


async def _read_summary(restic: ResticProcess, on_bytes: OnBytes | None) -> dict[str, Any]:
    """Read the output of a backup, and return its summary, which is empty after a failure."""
    summary: dict[str, Any] = {}
    async for line in process.read_lines(restic.stdout):
        message = _json_object(line)
        if message.get("message_type") == "summary":
            summary = message
        elif message.get("message_type") == "status" and on_bytes:
            on_bytes(message.get("bytes_done", 0), message.get("total_bytes", 0))
    return summary


def _json_object(line: str | bytes) -> dict[str, Any]:
    with contextlib.suppress(ValueError):
        if isinstance(value := json.loads(line), dict):
            return value
    return {}


def _unreadable_files(lines: Sequence[str]) -> tuple[str, ...]:
    """Return the files that a backup's errors name, whether by an absolute or a relative path."""
    errors = [error for error in map(_json_object, lines) if error.get("message_type") == "error"]
    prefix = re.compile(rf"^(/.*?/run-\w+/|/)?{DATA}(/|$)")
    return tuple(dict.fromkeys(prefix.sub("", error.get("item", ""), 1) for error in errors))


def _written_bytes(pid: int) -> int:
    """Return how much a process has written. restic 0.14 does not report a restore's progress."""
    with contextlib.suppress(OSError):
        if match := re.search(r"wchar: (\d+)", Path(f"/proc/{pid}/io").read_text()):
            return int(match[1])
    return 0
