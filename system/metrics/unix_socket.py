"""The Unix socket from which the node agent reads the metrics of netproxy or the gateway.

The program writes its metrics to each connection and closes it. The agent connects only when it is
scraped, so nothing is measured otherwise.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path

import structlog

from holdfast.system.metrics.exposition import MetricsText
from holdfast.system.metrics.process import add_process_metrics
from holdfast.system.process import concurrency

NAME = "metrics.sock"
"""The socket's name: in the node's credentials directory for netproxy, and in the gateway's own."""
TEXT_BYTES_MAX = 64 << 10
READ_TIMEOUT_S = 3.0
DIRECTORY_POLL_S = 1.0
PRESENCE_POLL_S = 10.0
"""How often a server checks that nobody has deleted its socket."""
_END = b"# End of a program's metrics.\n"

log = structlog.get_logger()


async def serve(path: Path, program: str, collect: Callable[[MetricsText], None]) -> None:
    """Serve the process' metrics and those that `collect` adds, until cancelled."""

    def respond(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            text = MetricsText()
            add_process_metrics(text, f"holdfast_{program}_")
            collect(text)
            writer.write(text.encode() + _END)

    await listen(path, respond)


async def listen(
    path: Path,
    respond: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None] | None],
) -> None:
    """Serve a socket for the node agent until cancelled.

    This waits for the socket's directory to exist, and creates the socket again if it is deleted.
    After any other failure, it logs and returns.
    """
    while True:
        while not path.parent.is_dir():  # noqa: ASYNC110
            await asyncio.sleep(DIRECTORY_POLL_S)
        try:
            _remove(path)
            server = await asyncio.start_unix_server(respond, str(path))
        except OSError as error:
            log.warning("socket is not served", socket=str(path), why=str(error))
            return
        try:
            await wait_until_deleted(path)
        finally:
            server.close()
            with contextlib.suppress(OSError):
                _remove(path)


async def wait_until_deleted(path: Path) -> None:
    """Return once there is no socket at a path, so that its server must create it again."""
    with contextlib.suppress(OSError):
        await asyncio.sleep(PRESENCE_POLL_S)
        while path.is_socket():  # noqa: ASYNC110, ASYNC240
            await asyncio.sleep(PRESENCE_POLL_S)


def _remove(path: Path) -> None:
    path.unlink(missing_ok=True)


async def read(path: Path) -> bytes | None:
    """Return a program's metrics, or None unless it sends all of them in time."""
    try:
        async with concurrency.timeout(READ_TIMEOUT_S):
            reader, writer = await asyncio.open_unix_connection(str(path), limit=TEXT_BYTES_MAX)
            with contextlib.closing(writer):
                return (await reader.readuntil(_END)).removesuffix(_END)
    except (OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
        return None
