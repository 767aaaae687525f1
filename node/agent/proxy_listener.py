"""Receive status reports from netproxy, Holdfast's kube-proxy, over a Unix socket.

The socket is in the node's credentials directory. Each line is either the EndpointSlice revision
that the proxy has applied, or "!" followed by what it could not set up (empty once that is
resolved). With several nodes on one host, the host's own proxy also reports to the first node's
agent. If several proxies report, the agent uses the lowest revision. A revision that begins
with "+" removes no endpoint. A line that begins with "*" lists what the proxy has restored.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from pathlib import Path

import structlog

from holdfast.system.metrics import unix_socket

ABSENT_CHECKS = 4
"""At how many checks in a row a proxy must be missing. A restart or a boot takes less time."""

log = structlog.get_logger()


class ProxyListener:
    """Listens for reports from proxies. Start `listen` as a task.

    `applied` is called with the lowest revision that the proxies have reported, or 0 if none has.
    `on_problems` is called with their setup errors, or "", whenever a proxy connects, reports
    errors or disconnects. `on_added`, if set, replaces `applied` for reports that begin with "+".
    `on_restored` is called with a list of what a proxy has put back into the kernel.
    """

    def __init__(
        self,
        socket: Path,
        applied: Callable[[int], None],
        on_problems: Callable[[str], None] | None = None,
        on_added: Callable[[int], None] | None = None,
        on_restored: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._on_restored = on_restored
        self._on_added = on_added or applied
        self._on_problems = on_problems
        self._problems: dict[asyncio.StreamWriter, str] = {}
        self._socket = socket
        self._on_applied = applied
        self._applied: dict[asyncio.StreamWriter, int] = {}  # 0 until the proxy's first report.
        self._absent_checks = 0

    @property
    def is_absent(self) -> bool:
        """Whether no proxy has been connected during the last checks."""
        return self._absent_checks >= ABSENT_CHECKS

    def check_presence(self) -> None:
        """Note whether a proxy is connected. Call it at regular intervals if one is expected."""
        if self._applied:  # One that crashes at every start is rarely connected at a check.
            self._absent_checks = 0
        elif self._socket.is_socket():
            self._absent_checks += 1

    async def listen(self) -> None:
        """Serve until cancelled.

        If the socket cannot be created, this logs a warning and returns. Terminating pods then do
        not wait for the proxies on this host.
        """
        try:
            await unix_socket.listen(self._socket, self._serve_proxy)
        finally:
            for proxy in list(self._applied):
                proxy.close()

    async def _serve_proxy(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._applied[writer] = 0
        self._set_problems(writer, "")
        try:
            # A malformed line closes the connection.
            with contextlib.suppress(OSError, ValueError):
                async for line in reader:
                    if line.startswith(b"!"):
                        self._set_problems(writer, line[1:].decode().strip())
                    elif line.startswith(b"*"):
                        self._on_restored(line[1:].decode().strip())
                    else:
                        self._applied[writer] = int(line)
                        report = self._on_added if line.startswith(b"+") else self._on_applied
                        report(self._lowest_applied())
        finally:
            self._set_problems(writer, "")
            del self._applied[writer]
            self._on_applied(self._lowest_applied())
            writer.close()

    def _set_problems(self, proxy: asyncio.StreamWriter, problems: str) -> None:
        self._problems.pop(proxy, None)
        if problems:
            self._problems[proxy] = problems
        if self._on_problems is not None:
            self._on_problems("; ".join(self._problems.values()))

    def _lowest_applied(self) -> int:
        return min(filter(None, self._applied.values()), default=0)
