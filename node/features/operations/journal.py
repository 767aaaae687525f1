"""Records on disk which Operations have started in a pod, and their results.

A record is a file in the pod's directory, named after the Operation's UID. It is empty from the
start until it holds the result. Its modification time is when it may be removed. All functions
block, and raise OSError.
"""

from __future__ import annotations

import contextlib
import errno
import os
import time
from pathlib import Path

from google.protobuf.message import DecodeError

from holdfast.api.features.operations.operations import PodResult
from holdfast.api.rpc.v1.sessions_pb2 import OperationReply

FOLDER = "operations"
RECORDS_MAX = 4096
"""The most records of one pod."""
INTERRUPTED = "the node agent stopped after the start, and before it knew the result"


def read(pod_directory: Path, uid: str) -> OperationReply | None:
    """Return the recorded result, which is Unknown after only a start, or None without a record."""
    try:
        data = (pod_directory / FOLDER / uid).read_bytes()
    except FileNotFoundError:
        return None
    with contextlib.suppress(DecodeError):  # A damaged record still proves that there was a start.
        if (reply := OperationReply.FromString(data)).result:
            return reply
    return OperationReply(result=PodResult.UNKNOWN, message=INTERRUPTED)


def record_start(pod_directory: Path, uid: str, keep_s: int) -> None:
    """Record a start so that it survives a power cut. It fails if there is a record already."""
    folder = pod_directory / FOLDER
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    if _remove_expired(folder) >= RECORDS_MAX:
        raise OSError(errno.EDQUOT, f"the pod has had {RECORDS_MAX} recent Operations")
    # The link publishes the record with its expiry time, and only if there is none.
    temporary = _write_temporary(folder, uid, b"", keep_s)
    try:
        (folder / uid).hardlink_to(temporary)
    finally:
        temporary.unlink()
    for directory in (folder, pod_directory, pod_directory.parent):
        _sync(directory)


def record_result(pod_directory: Path, uid: str, reply: OperationReply, keep_s: int) -> None:
    """Replace the record of a start with the result."""
    folder = pod_directory / FOLDER
    _write_temporary(folder, uid, reply.SerializeToString(), keep_s).replace(folder / uid)
    _sync(folder)


def _write_temporary(folder: Path, uid: str, data: bytes, keep_s: int) -> Path:
    path, expires_at = folder / f".{uid}", time.time() + keep_s
    with path.open("wb") as file:
        file.write(data)
        file.flush()
        os.utime(file.fileno(), (expires_at, expires_at))
        os.fsync(file.fileno())
    return path


def _remove_expired(folder: Path) -> int:
    """Remove the records that have expired, and return how many are left."""
    now, kept = time.time(), 0
    for path in folder.glob("[!.]*"):
        with contextlib.suppress(FileNotFoundError):
            if path.stat().st_mtime < now:
                path.unlink()
            else:
                kept += 1
    return kept


def _sync(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
