"""Download a backup from a control node into a file, atomically.

The data is written to `FILE.part` with mode 0600, synced, read back and verified, and only then
renamed. FILE is therefore never partial, and a failed save does not destroy an older backup. The
temporary file is locked against concurrent saves, and one left by a killed process is reused.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
from typing import TYPE_CHECKING, BinaryIO

from holdfast.api import grpc_status
from holdfast.api.backup.format import MAGIC
from holdfast.api.backup.reader import BackupSummary, CorruptBackupError, summarize
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import cluster_pb2, cluster_pb2_grpc
from holdfast.api.tls.credentials import write_private
from holdfast.api.transport.status import RpcError
from holdfast.cli.progress import StatusLine
from holdfast.system.files import atomic_files
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator
    from pathlib import Path

    from holdfast.api.client import Client

MODE = 0o600  # The file may contain the CA key.


async def save(client: Client, path: Path, key: Path | None = None) -> BackupSummary:
    """Save a backup of the cluster to `path` and return its summary.

    `key` is an optional file for the CA key, which is otherwise stored in the backup. An older
    backup at `path` is replaced at the end. On ApiError, `path` is unchanged and the temporary file
    is removed.
    """
    check_replaceable(path)
    await client.status()  # Finds a reachable control node, or raises.
    try:
        with _temporary_file(path) as (file, partial_path):
            await _receive(client, file, key)
            file.flush()
            os.fsync(file.fileno())
            file.seek(0)
            summary = summarize(file)
            partial_path.replace(path)
        atomic_files.sync(path.parent)
    except CorruptBackupError as error:
        raise ApiError(Reason.UNAVAILABLE, f"the downloaded backup {error}") from None
    except OSError as error:
        filename = error.filename or path
        raise ApiError(
            Reason.BAD_REQUEST, f"{filename}: {error.strerror}: no backup was saved"
        ) from None
    return summary


def check_replaceable(path: Path) -> None:
    """Raise ApiError if `path` exists and is not a backup, so that a typo cannot destroy a file."""
    if path.is_dir():
        raise ApiError(Reason.BAD_REQUEST, f"{path} is a directory: name a file")
    if not os.path.lexists(path):
        return
    try:
        with path.open("rb") as file:
            is_backup = path.is_file() and file.read(len(MAGIC)) == MAGIC
    except OSError as error:
        raise ApiError(Reason.BAD_REQUEST, f"{path}: {error.strerror}") from None
    if not is_backup:
        message = f"{path} exists and is not a backup: choose another name"
        raise ApiError(Reason.BAD_REQUEST, message)


async def _receive(client: Client, file: BinaryIO, key: Path | None) -> None:
    total = 0
    async with StatusLine("saving") as progress:
        async for reply in _chunks(client, key_apart=key is not None):
            if key is not None and reply.key_pem:
                _write_key(key, reply.key_pem)
            file.write(reply.data)
            total += len(reply.data)
            progress.text(f"saving: {size_text(total)}")


def _write_key(path: Path, pem: bytes) -> None:
    """Write the CA key, which is the same for all backups of a cluster.

    Raises ApiError if the file exists with other contents.
    """
    if path.exists():
        if path.read_bytes() != pem:
            message = f"{path} exists and is not the key of this cluster: choose another name"
            raise ApiError(Reason.BAD_REQUEST, message)
        return
    write_private(path, pem)


async def _chunks(client: Client, *, key_apart: bool) -> AsyncIterator[cluster_pb2.BackupReply]:
    """Yield the backup in chunks. With `key_apart`, the CA key is sent outside the backup."""
    stub = cluster_pb2_grpc.ClusterStub(client.channel)
    request = cluster_pb2.BackupRequest(key_apart=key_apart)
    call = stub.Backup(request, metadata=client.metadata())
    try:
        async for reply in call:
            yield reply
    except RpcError as error:
        if grpc_status.has_status(error):
            raise grpc_status.from_rpc_error(error) from None
        message = f"lost the connection to {client.address}: no backup was saved, try again"
        raise ApiError(Reason.UNAVAILABLE, message) from None
    finally:
        call.cancel()


@contextlib.contextmanager
def _temporary_file(path: Path) -> Iterator[tuple[BinaryIO, Path]]:
    """Yield an empty, locked file next to `path`, and remove it on exit unless it was renamed.

    Raises OSError, or ApiError if another save holds the lock.
    """
    partial_path = path.with_name(f"{path.name}.part")
    with os.fdopen(
        os.open(partial_path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, MODE), "r+b"
    ) as file:
        _lock(file, partial_path)
        try:
            os.fchmod(file.fileno(), MODE)
            file.truncate()
            yield file, partial_path
        finally:
            # After a rename, the name may belong to the file of another save.
            if _is_at(file, partial_path):
                partial_path.unlink(missing_ok=True)


def _is_at(file: BinaryIO, path: Path) -> bool:
    """Return whether `path` names the open file."""
    try:
        return os.path.samestat(os.fstat(file.fileno()), path.stat())
    except FileNotFoundError:
        return False


def _lock(file: BinaryIO, partial_path: Path) -> None:
    """Lock the file, and check that the previous holder of the lock has not renamed it."""
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        is_same_file = _is_at(file, partial_path)
    except BlockingIOError:
        is_same_file = False
    if not is_same_file:
        raise ApiError(
            Reason.CONFLICT,
            f"another `holdfast backup save` writes {partial_path}: wait until it has finished",
        )
