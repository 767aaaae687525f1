"""Passes on the log lines of a worker that a reload replaces.

Such a worker stops sending its lines, although it still finishes requests. It marks them instead,
and the agent reads them over admin connections that it has opened before the reload. Those keep the
worker alive, so they are closed as soon as it has no other connection.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from holdfast.gateway.dataplane import LOG_SOCKET
from holdfast.gateway.haproxy.directory import socket_address
from holdfast.gateway.haproxy.stages.route import LATE_MARK
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from pathlib import Path

_POLL_S = 0.25
_TIMEOUT_S = 5.0
_PROMPT = b"\n> "


class ReplacedWorkerLogs:
    """Follows each replaced worker until it exits, which takes an hour at most."""

    def __init__(self) -> None:
        self._followers: dict[Path, asyncio.Task[None]] = {}  # by admin socket

    async def follow(self, admin: Path) -> None:
        """Begin with a worker that is about to be replaced, unless it does not respond."""
        if admin not in self._followers:
            started = asyncio.Event()
            task = self._followers[admin] = asyncio.create_task(_follow(admin, started))
            task.add_done_callback(lambda _: self._followers.pop(admin))
            await started.wait()

    async def aclose(self) -> None:
        """Stop following."""
        followers = list(self._followers.values())
        for follower in followers:
            follower.cancel()
        await asyncio.gather(*followers, return_exceptions=True)


async def _follow(admin: Path, started: asyncio.Event) -> None:
    with contextlib.suppress(OSError, EOFError), contextlib.ExitStack() as stack:
        stack.callback(started.set)
        async with concurrency.timeout(_TIMEOUT_S):
            events, subscription = await _connect(admin, stack)
            subscription.write(b"set timeout cli 7200;show events requests -nw\n")
            responses, commands = await _connect(admin, stack)
            commands.write(b"prompt\n")
            await responses.readuntil(_PROMPT)
        started.set()
        copying = asyncio.create_task(_copy(events, admin.with_name(LOG_SOCKET)))
        stack.callback(copying.cancel)
        info = b""
        while b"\nStopping: 1\n" not in info or b"\nCurrConns: 0\n" not in info:
            commands.write(b"show info\n")
            info = await responses.readuntil(_PROMPT)
            await asyncio.sleep(_POLL_S)
        subscription.write(b"\n")  # HAProxy sends the remaining lines, and closes the connection.
        subscription.write_eof()
        await asyncio.wait_for(copying, _TIMEOUT_S)


async def _copy(events: asyncio.StreamReader, log_socket: Path) -> None:
    mark, log = LATE_MARK.encode(), None
    with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
        async for line in events:
            if line.startswith(mark):
                log = log or (await _connect(log_socket, stack))[1]
                log.write(line.removeprefix(mark))
                await log.drain()


async def _connect(
    path: Path, stack: contextlib.ExitStack
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    with socket_address(path) as address:
        reader, writer = await asyncio.open_unix_connection(address)
    stack.callback(writer.close)
    return reader, writer
