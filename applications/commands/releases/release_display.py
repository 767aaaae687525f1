"""Show a release while it runs: its plan, a line for each service, and its command's log.

In a terminal, the services' lines are redrawn in place. Elsewhere, each lasting state gets a line.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.log_search_pb2 import LogSearchRequest
from holdfast.applications.commands.releases import release_text
from holdfast.applications.operations.client import RETRY_S, TRANSIENT
from holdfast.cli.output import diagnosis
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import cancel_and_wait
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.log_search_pb2 import LogLine
    from holdfast.cli.progress import StatusLine

LASTING_S = 5.0
"""How long a state must last to get a line where there is no terminal."""
LIVE_LINES_MAX = 15
"""The most services that a terminal shows at once. Those that are not ready come first."""
READY, DONE, STOPPED = "ready", "done", "stopped"


def plan_text(release: ApplicationRelease) -> str:
    """Return the plan of a release, wrapped if it goes to a terminal, or "" if it has none."""
    width = shutil.get_terminal_size().columns if sys.stdout.isatty() else None
    return "\n".join(map(escapes.printable, release_text.plan_lines(release, width)))


class ServiceLines:
    """The lines of the services that one step waits for."""

    def __init__(self, progress: StatusLine) -> None:
        self._progress, self._is_live = progress, sys.stderr.isatty()
        self._states: dict[str, tuple[str, float]] = {}  # with the time at which each began
        self._printed: dict[str, str] = {}

    def show(self, title: str, states: Mapping[str, str]) -> None:
        """Show the present state of some services, below `title` in a terminal."""
        now = asyncio.get_running_loop().time()
        for name, state in states.items():
            if self._states.get(name, ("", now))[0] != state:
                self._states[name] = state, now
            if not self._is_live and (
                _has_ended(state) or now >= self._states[name][1] + LASTING_S
            ):
                self._print(name, state)
        shown = [*states]
        if len(shown) > LIVE_LINES_MAX:
            shown = sorted(shown, key=lambda name: _has_ended(states[name]))[:LIVE_LINES_MAX]
        self._progress.text("\n".join([title, *(_line(name, states[name]) for name in shown)]))

    def finish(self, states: Mapping[str, str]) -> None:
        """Leave the last states on the screen, and begin a new step."""
        self._progress.text("")
        for name, state in states.items():
            self._print(name, state)
        self._states, self._printed = {}, {}

    def has_shown(self, name: str) -> bool:
        """Return whether a service has been shown in this step."""
        return name in self._states

    def _print(self, name: str, state: str) -> None:
        if self._printed.get(name) != state:
            self._printed[name] = state
            self._progress.note(_line(name, state))


def _has_ended(state: str) -> bool:
    return state in (READY, DONE, STOPPED)


def _line(name: str, state: str) -> str:
    return diagnosis.sanitize_line(f"{name}: {state}")


class CommandLog:
    """Prints the log of a release command as it is written. Call `finish` or `close` at the end."""

    def __init__(self, client: Client, request: LogSearchRequest, progress: StatusLine) -> None:
        self._client, self._request, self._progress = client, request, progress
        self._position = (0, 0)
        """The time of the last printed line, and how many lines had that time."""
        self._task = asyncio.create_task(self._follow())

    @property
    def has_lines(self) -> bool:
        """Whether anything has been printed."""
        return self._position[1] > 0

    async def finish(self) -> None:
        """Print the rest of the log of a command that has ended."""
        await self.close()
        try:
            async with concurrency.timeout(diagnosis.LOG_TIMEOUT_S):
                await self._read(follows=False)
        except TimeoutError:
            self._progress.note("the rest of its log did not arrive in time")
        except ApiError as error:
            self._progress.note(escapes.printable(f"its log could not be read: {error.message}"))

    async def close(self) -> None:
        """Stop printing."""
        await cancel_and_wait(self._task)

    async def _follow(self) -> None:
        """Print the log until it is cancelled.

        It outlasts a lost leader. `finish` reports any other error.
        """
        while True:
            try:
                await self._read(follows=True)
            except ApiError as error:
                if error.reason not in TRANSIENT:
                    return
            await asyncio.sleep(4 * RETRY_S)

    async def _read(self, *, follows: bool) -> None:
        request = LogSearchRequest(follow=follows)
        request.MergeFrom(self._request)
        # A time in seconds is too coarse to resume at, so the search repeats a few lines.
        request.since_time = max(request.since_time, self._position[0] / 1e9 - 1)
        position = (0, 0)
        from holdfast.cli import streams

        async with contextlib.aclosing(streams.search_logs(self._client, request)) as replies:
            async for reply in replies:
                lines, position = unseen_lines(reply.lines, position, self._position)
                self._position = max(position, self._position)
                if lines:
                    self._progress.note("\n".join(f"  | {line}".rstrip() for line in lines))


def unseen_lines(
    lines: Sequence[LogLine], position: tuple[int, int], printed: tuple[int, int]
) -> tuple[list[str], tuple[int, int]]:
    """Return the texts of the lines after `printed`, and the position of the search after them.

    A position is the time of a line, and its number among the lines of that time.
    """
    texts = []
    for line in lines:
        position = (
            (line.time_ns, 1) if line.time_ns > position[0] else (position[0], position[1] + 1)
        )
        if position > printed:
            text = line.text.decode(errors="replace").rstrip("\r").expandtabs()
            texts.append(escapes.printable(text))
    return texts, position
