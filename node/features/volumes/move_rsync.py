"""Runs one end of an rsync transfer over a ticket's stream, in a sandbox.

Neither the other node nor the pods that write to the volume are trusted. rsync therefore runs in
mount, PID, IPC and network namespaces of its own, where it sees only the volume and, read-only, the
machine's programs. It keeps only the capabilities for copying files with their owners. Each end
chooses its own options.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.system.packages import installed_programs, outside_programs

FRAME_BYTES_MAX = 64 << 10
ERROR_BYTES_MAX = 400
_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_FILES_CHANGED = (23, 24)
"""rsync's exit codes if files shrank or vanished while it read them."""

_SANDBOX = """
set -e
mount -t tmpfs -o mode=755,size=64k tmpfs "$1"
cd "$1"
for name in usr bin sbin lib lib64; do
  if [ -L "/$name" ]; then cp -P "/$name" .
  elif [ -d "/$name" ]; then mkdir "$name"; mount --bind -o ro "/$name" "$name"
  fi
done
mkdir volume proc dev
: > dev/null
mount --bind /dev/null dev/null
mount -t proc -o subset=pid proc proc
mount --bind -o "$3,nodev,nosuid,noexec" -- "$2" volume
shift 3
exec chroot . setpriv --no-new-privs --inh-caps=-all \
  --bounding-set=-all,+chown,+dac_override,+fowner,+fsetid,+setfcap,+mknod "$@" 3<&0 4>&1
"""
"""Its arguments are a mount point for the sandbox, the volume, "ro" or "rw", and a command."""

_SHARED_OPTIONS = ("--numeric-ids", "--delete", "--inplace", "--modify-window=-1")
_SEND = (
    *("rsync", "-aHAXS", "--quiet", *_SHARED_OPTIONS),
    # The runtime labels a volume for SELinux. ACLs are copied as such.
    *("--filter=-x security.selinux", "--filter=-x system.*"),
    # The remote shell ignores its command, and connects rsync to the sandbox's input and output.
    "--rsh=sh -c 'exec 5<&0; cat <&5 >&4 & exec cat <&3'",
    *("/volume/", "receiver:/volume/"),
)
_RECEIVE = ("rsync", "--server", "-qlHogDtpAXrSe.iLsfxCIvu", *_SHARED_OPTIONS, ".", "/volume/")
"""The command that `_SEND` asks for. After "e." follow the protocol features of rsync 3.2."""


class TransferStream(Protocol):
    """The node's end of a ticket's stream."""

    async def read(self) -> wire.Frame: ...

    async def write(self, frame: wire.Frame) -> None: ...


def require_program() -> None:
    """Raise ApiError if rsync is missing or too old. This blocks."""
    rsync = installed_programs.examine(outside_programs.RSYNC, shutil.which("rsync", path=_PATH))
    if rsync.error:
        raise ApiError(Reason.BAD_REQUEST, rsync.error)


async def send(volume: Path, mountpoint: Path, stream: TransferStream, *, is_final: bool) -> None:
    """Send a directory. `mountpoint` is any directory outside it. Raises ApiError or OSError."""
    await _run((str(mountpoint), str(volume), "ro", *_SEND), stream, is_final, lambda _: None)


async def receive(
    copy: Path,
    mountpoint: Path,
    stream: TransferStream,
    on_data: Callable[[int], None],
    *,
    is_final: bool,
    in_place: bool = True,
) -> None:
    """Make a directory equal to the one that is sent. Raises ApiError or OSError.

    `on_data` gets the size of each frame, and can end the transfer by raising. Without `in_place`,
    a changed file is written beside its old version. That is much faster on network storage,
    because in place rsync punches a hole for each run of zeros, and waits for the disk each time.
    """
    command = (word for word in _RECEIVE if in_place or word != "--inplace")
    await _run((str(mountpoint), str(copy), "rw", *command), stream, is_final, on_data)
    await stream.write(wire.Frame(end=True))


async def _run(
    arguments: Sequence[str], stream: TransferStream, is_final: bool, on_data: Callable[[int], None]
) -> None:
    process = await asyncio.create_subprocess_exec(
        *("setpriv", "--pdeathsig=KILL", "unshare", "--mount", "--propagation=slave"),
        *("--pid", "--ipc", "--net", "--kill-child", "sh", "-c", _SANDBOX, "sh", *arguments),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env={"PATH": _PATH},
        limit=4 * FRAME_BYTES_MAX,
    )
    assert process.stdin and process.stdout and process.stderr

    def kill() -> None:
        with contextlib.suppress(ProcessLookupError):
            process.kill()

    def kill_after_error(task: asyncio.Task[None]) -> None:
        if not task.cancelled() and task.exception():
            kill()

    errors = asyncio.create_task(_read_start(process.stderr))
    feeding = asyncio.create_task(_feed(stream, process.stdin, on_data))
    feeding.add_done_callback(kill_after_error)
    try:
        await _forward(process.stdout, stream)
        code = await process.wait()
        if feeding.done():
            feeding.result()
    finally:
        feeding.cancel()
        kill()
        await asyncio.gather(feeding, return_exceptions=True)
        process.stdin.close()
        # The pipes end only when all processes in the sandbox have, and can write no more.
        await _read_start(process.stdout)
        error_text = await errors
        await process.wait()
    if code and (is_final or code not in _FILES_CHANGED):
        raise ApiError(Reason.INTERNAL, f"rsync failed with status {code}: {error_text}")


async def _feed(
    stream: TransferStream, stdin: asyncio.StreamWriter, on_data: Callable[[int], None]
) -> None:
    with contextlib.suppress(ConnectionError):  # rsync has ended, and its status says why.
        while not (frame := await stream.read()).end and not stdin.is_closing():
            on_data(len(frame.data))
            stdin.write(frame.data)
            await stdin.drain()
        stdin.close()


async def _forward(stdout: asyncio.StreamReader, stream: TransferStream) -> None:
    while data := await stdout.read(FRAME_BYTES_MAX):
        await stream.write(wire.Frame(data=data))


async def _read_start(pipe: asyncio.StreamReader) -> str:
    """Read a pipe to its end, and return the start of its text as one line."""
    start = b""
    while data := await pipe.read(FRAME_BYTES_MAX):
        start = (start + data)[:ERROR_BYTES_MAX]
    return " ".join(start.decode(errors="replace").split())
