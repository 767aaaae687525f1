"""Build the built-in images and import them into the runtime.

This requires a statically linked busybox, and works without a registry.
"""

from __future__ import annotations

import asyncio
import struct
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import structlog

from holdfast.runtime.cri import CriRuntime
from holdfast.runtime.images import builtin, ctr
from holdfast.runtime.interface import ContainerRuntimeError, RuntimeErrorCode
from holdfast.system.packages.installed_programs import SHIPPED_DIRECTORY
from holdfast.system.process import concurrency

BUSYBOX = Path("/bin/busybox")
UNPACKED_BUSYBOX = Path(sys.prefix, SHIPPED_DIRECTORY, "busybox")
"""The copy for a machine on which busybox-static would replace the package busybox."""
PULL_TIMEOUT_S = 20.0
_PT_INTERP = 3

log = structlog.get_logger()


def build(sandbox: str = builtin.PAUSE) -> dict[str, bytes]:
    """Return the archives by image name. `sandbox` is the name to give the sandbox image.

    Raises FileNotFoundError if busybox is missing, and ValueError if it is not statically linked.
    """
    busybox = find_static_busybox((BUSYBOX, UNPACKED_BUSYBOX))
    program = busybox.read_bytes()
    result = subprocess.run([str(busybox), "--list"], capture_output=True, check=True)
    applets = result.stdout.decode("ascii").split()
    architecture = ctr.host_architecture()
    return {
        sandbox: builtin.pause_archive(program, architecture, sandbox),
        builtin.DEMO: builtin.demo_archive(program, applets, architecture),
    }


def find_static_busybox(candidates: Sequence[Path]) -> Path:
    """Return the first candidate that is statically linked. Raises the errors of `build`."""
    present = [path for path in candidates if path.exists()]
    for path in present:
        if is_static(path.read_bytes()):
            return path
    advice = f"install the package busybox-static, or copy its program to {candidates[-1]}"
    if present:
        raise ValueError(f"{present[0]} is not static: {advice}")
    raise FileNotFoundError(f"{candidates[0]} is missing: {advice}")


def is_static(program: bytes) -> bool:
    """Return whether a 64-bit little-endian ELF program is statically linked (has no PT_INTERP)."""
    if program[:6] != b"\x7fELF\x02\x01":
        return False
    offset = int.from_bytes(program[32:40], "little")
    header_bytes, header_count = struct.unpack_from("<HH", program, 54)
    header_types = (
        struct.unpack_from("<I", program, offset + i * header_bytes)[0] for i in range(header_count)
    )
    return _PT_INTERP not in header_types


async def ensure(socket: Path, sandbox: str = "") -> list[str]:
    """Import the built-in images that the runtime lacks, and return their names.

    `sandbox` is the name of the runtime's sandbox image, or "" if that is unknown. A missing
    sandbox image other than Holdfast's own pause image is pulled from its registry. If the pull
    fails, the built-in pause image is imported under the name `sandbox`. A runtime that cannot
    import images goes without them. Raises RuntimeError if an import fails.
    """
    sandbox = sandbox or builtin.PAUSE
    runtime = CriRuntime(socket)
    try:
        wanted = (sandbox, builtin.DEMO)
        missing = [name for name in wanted if await runtime.image_status(name) is None]
        if sandbox in missing and sandbox != builtin.PAUSE and await _try_pull(runtime, sandbox):
            missing.remove(sandbox)
        archives = await asyncio.to_thread(build, sandbox) if missing else {}
        return [name for name in missing if await _try_import(runtime, name, archives[name])]
    finally:
        await runtime.close()


async def _try_import(runtime: CriRuntime, name: str, archive: bytes) -> bool:
    """Import an image, and return False if the runtime has no way to do that."""

    async def pieces() -> AsyncIterator[bytes]:
        yield archive

    try:
        await runtime.import_images(pieces())
    except ContainerRuntimeError as failure:
        if failure.code is not RuntimeErrorCode.NOT_SUPPORTED:
            raise RuntimeError(f"{name} was not imported: {failure.message}") from None
        log.warning("built-in image is unavailable", image=name, why=failure.message)
        return False
    return True


async def _try_pull(runtime: CriRuntime, name: str) -> bool:
    """Try to pull an image, and return whether that succeeded in time."""
    try:
        async with concurrency.timeout(PULL_TIMEOUT_S):
            await runtime.pull_image(name)
    except (ContainerRuntimeError, TimeoutError):
        return False
    return True
