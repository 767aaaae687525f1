"""Records on disk which Operations have started in a pod, and their results.

A record is a file in the pod's directory, named after the Operation's UID. It is empty from the
start until it holds the result. Its modification time is when it may be removed. All functions
block, and raise OSError.
"""

from __future__ import annotations

import contextlib
import errno
import time
from typing import TYPE_CHECKING

from google.protobuf.message import DecodeError

from holdfast.api import atomic_files
from holdfast.api.atomic_files import ORDINARY_MODE, Durability
from holdfast.api.features.operations.operations import PodResult
from holdfast.api.rpc.v1.sessions_pb2 import OperationReply

if TYPE_CHECKING:
    from pathlib import Path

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
    _write(folder / uid, b"", keep_s, exclusive=True)
    atomic_files.sync(pod_directory, pod_directory.parent)


def record_result(pod_directory: Path, uid: str, reply: OperationReply, keep_s: int) -> None:
    """Replace the record of a start with the result."""
    _write(pod_directory / FOLDER / uid, reply.SerializeToString(), keep_s, exclusive=False)


def _write(path: Path, data: bytes, keep_s: int, *, exclusive: bool) -> None:
    expires_ns = time.time_ns() + keep_s * 10**9
    with atomic_files.replacing(
        path, Durability.NEW, ORDINARY_MODE, modified_ns=expires_ns, exclusive=exclusive
    ) as file:
        file.write(data)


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
