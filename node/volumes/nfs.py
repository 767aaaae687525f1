"""Mount NFS volumes with mount(8) and its NFS helper.

The helper negotiates the version and resolves host names, which the system call does not. An
unresponsive server would block a thread for minutes, whereas a subprocess can be killed after a
timeout.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.node.volumes import mountpoints
from holdfast.node.volumes.files import VolumeError
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

HELPERS = (Path("/sbin/mount.nfs"), Path("/usr/sbin/mount.nfs"))
TIMEOUT_S = 60.0


def command(source: core.NFSVolumeSource, target: Path, options: Iterable[str] = ()) -> list[str]:
    """Return the mount command, as the kubelet builds it.

    `options` are the volume's mountOptions.
    """
    server = f"[{source.server}]" if ":" in source.server else source.server
    option_list = ",".join(dict.fromkeys([*(["ro"] if source.readOnly else []), *options]))
    options = ["-o", option_list] if option_list else []
    return ["mount", "-t", "nfs", *options, f"{server}:{source.path}", str(target)]


async def mount(
    source: core.NFSVolumeSource,
    target: Path,
    options: Iterable[str] = (),
    timeout_s: float = TIMEOUT_S,
) -> None:
    """Mount the export unless it is already mounted.

    Raises VolumeError with mount's output, or OSError.
    """
    if await asyncio.to_thread(mountpoints.list_under, target):
        return
    await asyncio.to_thread(target.mkdir, parents=True, exist_ok=True)
    argv = command(source, target, options)
    process = await asyncio.create_subprocess_exec(
        *argv,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        env={**os.environ, "LC_ALL": "C"},
        start_new_session=True,
    )
    try:
        async with concurrency.timeout(timeout_s):
            output, _ = await process.communicate()
    except TimeoutError:
        reason = f"no answer within {timeout_s:g} s"
        raise VolumeError(f"cannot mount {argv[-2]}: {reason}") from None
    finally:
        if process.returncode is None:  # Kill the process group, which includes the helper.
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    if process.returncode:
        reason = " ".join(output.decode(errors="replace").split())
        if not any(helper.exists() for helper in HELPERS):
            reason = "the node has no mount.nfs: install nfs-common or nfs-utils there"
        raise VolumeError(f"cannot mount {argv[-2]}: {reason}")
