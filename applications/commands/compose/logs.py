"""Print a project's logs as Compose does: only of its containers, and with a tail for each.

A service that is stopped has no pods, so it gets the lines of the pods that it has had.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Collection, Container, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import Reason, tolerating
from holdfast.api.messages import copy_of
from holdfast.applications.commands.app.logs import LogFlags, LogPrinter
from holdfast.applications.model import names
from holdfast.applications.model.reports import DockerState
from holdfast.applications.operations.logs import LogSelection
from holdfast.cli.features.log_search import cursor, search

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ApplicationReport, ReportedContainer
    from holdfast.api.rpc.v1.log_search_pb2 import LogLine, LogSearchRequest
    from holdfast.applications.operations.client import ApplicationClient

_OVERLAP_S = cursor.OVERLAP_NS / 1e9
"""How far a search that continues another one goes back, because clocks differ."""
_TAILS_MAX = 8
"""How many tails are read at a time."""

_Positions = dict[tuple[str, str, bool], tuple[int, int]]
"""By pod, container and stream: the time of the last line, and how many lines had that time."""


class LogScope(NamedTuple):
    """Which lines to print, besides what `LogFlags` says."""

    chosen: Collection[str] | None = None
    """The names of services. None stands for all, including those that are added later."""
    number: int = 0
    """The only replica, or 0 for all."""
    until_time: float = 0
    earlier_pods: Container[str] = ()
    """The pods whose lines count only from `start_ns` on."""
    start_ns: int = 0
    splits_streams: bool = False
    """Whether what a container writes to standard error goes there too."""


class ProjectLogs:
    """The logs of a project, whose containers and pods `current` reports."""

    def __init__(
        self,
        project: ApplicationClient,
        current: Callable[[], ApplicationReport],
        options: LogFlags,
        scope: LogScope,
    ) -> None:
        self._project, self._current, self._options, self._scope = project, current, options, scope
        self._selection = LogSelection(project, current(), scope.chosen)
        self._printer = LogPrinter(self._selection, options, self._title_of, len("-1 "))
        self._printed: _Positions = {}
        self._indexed: ApplicationReport | None = None
        self._shown: list[ReportedContainer] = []
        self._titles: dict[tuple[str, str], str] = {}  # by service and pod, such as "web-1"
        self._unwanted: set[tuple[str, str]] = set()

    async def print(self) -> None:
        """Print what the containers have written so far, and with --follow what they write."""
        request, tail = self._options.request(self._selection), self._options.tail_lines
        request.until_time = self._scope.until_time
        request.follow &= not 0 < request.until_time <= time.time()
        self._index()
        if self._shown:  # The nodes need not read the logs of the pods before them.
            oldest_s = min(each.created_at for each in self._shown)
            request.since_time = max(request.since_time, oldest_s - _OVERLAP_S)
        if tail:
            started_at = time.time()
            await self._print_tails(request, tail)
            request.since_time = max(request.since_time, started_at - _OVERLAP_S)
        elif tail == 0 or not self._shown:
            request.tail_lines = 0
        if request.follow or tail is None:
            await self._search(request)

    async def print_exit(self, service: str, pod: str, text: str) -> None:
        """Print the lines of a pod that have not arrived yet, and then `text` after its name."""
        request = self._selection.request()
        request.resource, request.name = "pods", pod
        printed = (at_ns for source, (at_ns, _) in self._printed.items() if source[0] == pod)
        request.since_time = max(0, max(printed, default=0) / 1e9 - 1)
        self._index()
        if service in self._selection.service_names:
            with tolerating(Reason.NOT_FOUND):
                await self._search(request)
        await self._printer.print_status(service, pod, text)

    def _index(self) -> None:
        """Bring the titles up to date. A pod that is gone keeps its last one."""
        if (report := self._current()) is self._indexed:
            return
        self._indexed, self._shown, chosen = report, [], self._scope.chosen
        self._selection.learn(report.pods)
        wanted = {each.name for each in report.services} if chosen is None else chosen
        for each in report.containers:
            key = each.service, each.pod
            is_wanted = each.number and self._scope.number in (0, each.number)
            if not (is_wanted and each.service in wanted):
                self._unwanted.add(key)
            elif each.pod or each.state == DockerState.EXITED:
                self._unwanted.discard(key)
                self._shown.append(each)
                if not each.is_deleting:
                    self._titles.pop(key, None)
                self._titles.setdefault(key, each.name.removeprefix(f"{self._project.name}-"))

    async def _print_tails(self, request: LogSearchRequest, tail: int) -> None:
        from holdfast.cli import streams

        seats = asyncio.Semaphore(_TAILS_MAX)

        async def read(container: ReportedContainer) -> Sequence[LogLine]:
            own = copy_of(request)
            own.container, own.tail_lines, own.follow = container.container, tail, False
            if container.pod:
                own.resource, own.name = "pods", container.pod
            else:
                own.label_selector += f",{names.SERVICE_LABEL}!={container.container}-run"
            with tolerating(Reason.NOT_FOUND):
                async with seats:
                    return await streams.read_matches(self._project.client, own)
            return []

        sources = {(each.service, each.pod): each for each in self._shown}
        found = await asyncio.gather(*map(read, sources.values()))
        lines = sorted((line for each in found for line in each), key=lambda line: line.time_ns)
        await self._print(lines, {}, is_history=True)

    async def _search(self, request: LogSearchRequest) -> None:
        positions: _Positions = {}
        batches = search.batches(self._project.client, request, must_be_complete=False)
        async with contextlib.aclosing(batches):
            async for lines, is_history in batches:
                await self._print(lines, positions, is_history=is_history)

    async def _print(
        self, lines: Sequence[LogLine], positions: _Positions, *, is_history: bool
    ) -> None:
        """Print the lines that no other search has. `positions` are those of their search."""
        self._index()
        sources = {(line.pod, line.container) for line in lines}
        wanted = {each for each in sources if self._is_wanted(*each, is_history=is_history)}
        scope, new = self._scope, []
        for line in lines:
            source, time_ns = (line.pod, line.container, line.stderr), line.time_ns
            last_ns, count = positions.get(source, (0, 0))
            position = positions[source] = (
                (time_ns, 1) if time_ns > last_ns else (last_ns, count + 1)
            )
            is_early = time_ns < scope.start_ns and source[0] in scope.earlier_pods
            if source[:2] in wanted and position > self._printed.get(source, (0, 0)):
                self._printed[source] = position
                new += [] if is_early else [line]
        await self._printer.print(new, splits_streams=scope.splits_streams)

    def _is_wanted(self, pod: str, container: str, *, is_history: bool) -> bool:
        service = self._selection.service_of(pod, container)
        if service is None or self._selection.purpose_of(pod) or (service, pod) in self._unwanted:
            return False
        is_stopped = any(each.service == service and not each.pod for each in self._shown)
        return (service, pod) in self._titles or is_stopped or not is_history

    def _title_of(self, service: str, pod: str) -> str:
        return self._titles.get((service, pod)) or f"{service}-1"
