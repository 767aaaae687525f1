"""The data plane's directory: its private files and its Unix sockets."""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import TYPE_CHECKING

from holdfast.gateway.haproxy.config import BUFFER_BYTES
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

COMMAND_BYTES_MAX = BUFFER_BYTES // 2
_TIMEOUT_S = 60


class HaproxyError(Exception):
    """HAProxy cannot be started or reached, or did not do what it was told."""


def write_private(path: Path, data: bytes, *, durable: bool = False) -> None:
    """Replace a file atomically by one that only its owner can read."""
    atomic_files.write(path, data, Durability.OLD_OR_NEW if durable else Durability.NONE)


@contextlib.contextmanager
def socket_address(path: Path) -> Iterator[str]:
    """Yield an address for a Unix socket that fits in 108 bytes, however long its path is."""
    descriptor = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{descriptor}/{path.name}"
    finally:
        os.close(descriptor)


async def send_command(path: Path, line: str) -> str:
    """Send one line to an admin or master socket, and return the response."""
    try:
        async with concurrency.timeout(_TIMEOUT_S):
            with socket_address(path) as address:
                reader, writer = await asyncio.open_unix_connection(address)
            with contextlib.closing(writer):
                writer.write(line.encode() + b"\n")
                writer.write_eof()
                return (await reader.read()).decode(errors="replace")
    except OSError as error:
        raise HaproxyError(f"HAProxy does not respond on {path.name}: {error!r}") from error


async def send_commands(path: Path, commands: Iterable[str]) -> str:
    """Send commands in order and in as few lines as possible, and return all responses."""
    responses, line = [], ""
    for command in commands:
        if line and len(line) + len(command) >= COMMAND_BYTES_MAX:
            responses.append(await send_command(path, line))
            line = ""
        line = f"{line};{command}" if line else command
    if line:
        responses.append(await send_command(path, line))
    return "".join(responses)
