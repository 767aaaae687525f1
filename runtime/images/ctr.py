"""Import image archives with containerd's command-line client, `ctr`."""

from __future__ import annotations

import asyncio
import contextlib
import platform
from collections.abc import AsyncIterator
from pathlib import Path

from holdfast.runtime.interface import ContainerRuntimeError, RuntimeErrorCode
from holdfast.system.process import concurrency

IMPORT_TIMEOUT_S = 900.0
"""The same limit as for a pull, since an archive can be many gigabytes."""
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
_OTHER_PLATFORM = ("image might be filtered out", "no match for platform")
"""What ctr prints for an image of another platform. Its exit code is the same for all failures."""


def host_architecture() -> str:
    """Return this machine's architecture as images name it, such as "amd64"."""
    machine = platform.machine()
    return _ARCHITECTURES.get(machine, machine)


def failure_message(output: str) -> str:
    """Return why an import failed, given the output of ctr."""
    line = output.strip().rpartition("\n")[2] or "ctr failed"
    if not any(text in line for text in _OTHER_PLATFORM):
        return line
    wanted = f"linux/{host_architecture()}"
    return (
        f"the archive has no image for {wanted}, the platform of this node: build or pull the"
        f" image with --platform {wanted}, and save it again"
    )


def import_command(socket: Path) -> list[str]:
    """Return the command that imports into CRI's namespace, without its file argument."""
    return ["ctr", "--address", str(socket), "--namespace", "k8s.io", "images", "import"]


async def import_stream(socket: Path, archive: AsyncIterator[bytes]) -> None:
    """Import an archive as it arrives, without a copy on disk. Raises ContainerRuntimeError.

    A slow upload may take any time, as long as no chunk takes longer than IMPORT_TIMEOUT_S.
    """
    pipe, output = asyncio.subprocess.PIPE, asyncio.subprocess.STDOUT
    try:
        child = await asyncio.create_subprocess_exec(
            *import_command(socket), "-", stdin=pipe, stdout=pipe, stderr=output
        )
    except OSError as error:
        raise ContainerRuntimeError(
            RuntimeErrorCode.FAILED, f"cannot run ctr: {error.strerror}"
        ) from None
    assert child.stdin is not None
    try:
        async with concurrency.timeout(IMPORT_TIMEOUT_S) as timeout:
            with contextlib.suppress(ConnectionError):  # ctr has ended, and its output says why.
                async for piece in archive:
                    if child.stdin.is_closing():
                        break
                    child.stdin.write(piece)
                    await child.stdin.drain()
                    timeout.reschedule(asyncio.get_running_loop().time() + IMPORT_TIMEOUT_S)
            child.stdin.close()
            ctr_output = (await child.communicate())[0].decode(errors="replace").strip()
    except TimeoutError:
        message = f"the import made no progress for {IMPORT_TIMEOUT_S:g} s"
        raise ContainerRuntimeError(RuntimeErrorCode.TIMEOUT, message) from None
    finally:
        if child.returncode is None:
            child.kill()
            await child.wait()
    if child.returncode:
        raise ContainerRuntimeError(RuntimeErrorCode.FAILED, failure_message(ctr_output))
    if not ctr_output:  # ctr prints a line for each imported image, and skips unnamed images.
        raise ContainerRuntimeError(
            RuntimeErrorCode.FAILED, "the archive has no image with a name: save it by its tag"
        )
