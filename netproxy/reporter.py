"""Report to this host's node agent which EndpointSlice revision the kernel's rules reflect.

Each revision is one line on a socket in the shared credentials directory. The agent passes it on to
the control plane, so that no pod is stopped while a proxy still sends it traffic. Nothing is
reported if no agent listens.

A revision that begins with "+" removes no endpoint, so the agent need not hurry to pass it on.

A line that begins with "!" lists what this proxy could not set up, and the agent shows it on the
Node. It is sent only to report a problem or to clear one.

A line that begins with "*" lists what this proxy has restored in the kernel. It is sent only once,
because the agent records an Event for it.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Sequence
from pathlib import Path

from holdfast.system.process.concurrency import cancel_and_wait

RECONNECT_S = 1.0
PROBLEMS_SHOWN_MAX = 3
PROBLEM_CHARACTERS_MAX = 300
RESTORED_WAITING_MAX = 16
"""The most reports of repairs that wait for the agent. Older ones are dropped."""


class AgentReporter:
    """Reports to the node agent on its `socket`. Start `run` as a task."""

    def __init__(self, socket: Path) -> None:
        self._socket = socket
        self._revision = self._drain_revision = 0
        self._problems = ""
        self._restored: deque[str] = deque(maxlen=RESTORED_WAITING_MAX)
        # Set by a change or a disconnect. The sender waits for it and clears it.
        self._changed = asyncio.Event()

    def applied(self, revision: int, latest: int = 0) -> None:
        """Record that the kernel's rules reflect at least this revision.

        `latest` may be a later revision that they reflect too, and that removed no endpoint.
        """
        revisions = revision, max(revision, latest)
        if revisions != (self._drain_revision, self._revision):
            self._drain_revision, self._revision = revisions
            self._changed.set()

    def report_problems(self, problems: Sequence[str]) -> None:
        """Replace the list of what could not be set up. Only the first few are sent."""
        shown = [
            " ".join(problem.split())[:PROBLEM_CHARACTERS_MAX]
            for problem in problems[:PROBLEMS_SHOWN_MAX]
        ]
        if len(problems) > len(shown):
            shown.append(f"and {len(problems) - len(shown)} more")
        if (summary := "; ".join(shown)) != self._problems:
            self._problems = summary
            self._changed.set()

    def report_restored(self, summary: str) -> None:
        """Have the agent record what was missing from the kernel, and is back."""
        self._restored.append(summary)
        self._changed.set()

    async def run(self) -> None:
        """Connect to the agent and report changes, reconnecting forever."""
        while True:
            with contextlib.suppress(OSError):
                await self._report(*await asyncio.open_unix_connection(str(self._socket)))
            await asyncio.sleep(RECONNECT_S)

    async def _report(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # The agent sends nothing, so this ends on disconnect.
        end = asyncio.create_task(reader.read())
        end.add_done_callback(lambda _: self._changed.set())
        reported, reported_drain = "", 0
        try:
            while not end.done():
                self._changed.clear()
                if self._revision:
                    sign = b"+" if self._drain_revision == reported_drain else b""
                    reported_drain = self._drain_revision
                    writer.write(b"%s%d\n" % (sign, self._revision))
                if self._problems != reported:
                    reported = self._problems
                    writer.write(f"!{reported}\n".encode())
                while self._restored:
                    writer.write(f"*{self._restored.popleft()}\n".encode())
                await writer.drain()
                await self._changed.wait()
        finally:
            await cancel_and_wait(end)
            writer.close()
