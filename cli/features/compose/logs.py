"""Print a project's logs as Compose does: only of the pods that exist, and with a tail for each."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.concurrency import in_background
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.applications import names
from holdfast.api.features.applications.logs import LogSelection, one_off_purpose
from holdfast.api.messages import copy_of
from holdfast.cli import streams
from holdfast.cli.features.applications.logs import LogFlags, LogPrinter
from holdfast.cli.features.compose import status
from holdfast.cli.features.compose.lifecycle import POLL_S, pods_of
from holdfast.cli.features.log_search import cursor, search

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.features.applications.client import ApplicationClient
    from holdfast.api.features.applications.services import DeployedService
    from holdfast.api.rpc.v1.log_search_pb2 import LogLine, LogSearchRequest

_OVERLAP_S = cursor.OVERLAP_NS / 1e9
"""How far a search that continues another one goes back, because clocks differ."""


class ProjectLogs:
    """The logs of some of a project's `deployed` services, or of all if `chosen` is None."""

    def __init__(
        self,
        project: ApplicationClient,
        deployed: Sequence[DeployedService],
        chosen: Sequence[DeployedService] | None,
        options: LogFlags,
    ) -> None:
        self._project, self._options = project, options
        self._shown = deployed if chosen is None else chosen
        self._is_whole = chosen is None
        self._selection = LogSelection(project, deployed, chosen)
        self._printer = LogPrinter(self._selection, options, self._title_of, len("-1 "))
        self._counts: Counter[str] = Counter()
        self._titles: dict[tuple[str, str], str] = {}  # by service and pod, such as "web-1"
        self._printed_ns: dict[tuple[str, str], int] = {}  # by pod and container
        self._gone: set[str] = set()  # the deleted pods whose lines a search has found

    async def print(self) -> None:
        """Print what the containers have written so far, and with --follow what they write."""
        request, tail = self._options.request(self._selection), self._options.tail_lines
        pods = await self._present_pods()
        if pods:  # The nodes need not read the logs of the pods before them.
            oldest_s = min(pod.metadata.creationTimestamp.seconds for pod in pods)
            request.since_time = max(request.since_time, oldest_s - _OVERLAP_S)
        if tail:
            started_at = time.time()
            await self._print_tails(request, pods, tail)
            request.since_time = max(request.since_time, started_at - _OVERLAP_S)
        elif tail == 0 or not pods:
            request.tail_lines = 0
        if request.follow or tail is None:
            await self._search(request, pods)

    async def attach(self, warn: Callable[[str], None], *, until_finished: bool) -> None:
        """Follow the logs, and warn of failed starts. With `until_finished`, end with the pods."""
        async with in_background(self.print()) as printing:
            while not printing.done():
                pods = await self._present_pods()
                for pod in filter(status.start_failure, pods):
                    warn(f"{status.service_of(pod)} cannot start: {status.start_failure(pod)}")
                if until_finished and pods and await self._have_finished(pods):
                    break
                await asyncio.sleep(2 * POLL_S)
            else:
                printing.result()
        # The last lines may not have arrived yet.
        await self._search(self._selection.request(), await self._present_pods())

    async def _have_finished(self, pods: Sequence[Pod]) -> bool:
        """Return whether the pods have ended, and none of the services is about to get another."""
        keys = {each.key for each in self._shown}
        return all(map(status.has_finished, pods)) and not any(
            deployment.spec.replicas
            for key, deployment in (await self._project.objects(("Deployment",))).items()
            if key in keys
        )

    async def _present_pods(self) -> list[Pod]:
        """Return the selected pods, a shared one once for each service, and number the new ones."""
        shown = {names.label_value(each.name): each.name for each in self._shown}
        pods = await pods_of(self._project)
        for pod in (each for each in pods if status.service_of(each) in shown):
            self._title_of(shown[status.service_of(pod)], pod.metadata.name)
        return [pod for pod in pods if self._is_whole or status.service_of(pod) in shown]

    async def _print_tails(self, request: LogSearchRequest, pods: Sequence[Pod], tail: int) -> None:
        lines = []
        for pod in pods:
            own = copy_of(request)
            own.resource, own.name, own.follow = "pods", pod.metadata.name, False
            own.container, own.tail_lines = pod.spec.containers[0].name, tail
            with tolerating(Reason.NOT_FOUND):
                lines += await streams.read_matches(self._project.client, own)
        await self._print(sorted(lines, key=lambda line: line.time_ns))

    async def _search(self, request: LogSearchRequest, pods: Sequence[Pod]) -> None:
        """Print what is new: the earlier lines of `pods`, and the later ones of any pod."""
        present, printed_ns = {pod.metadata.name for pod in pods}, dict(self._printed_ns)
        batches = search.batches(self._project.client, request, must_be_complete=False)
        async with contextlib.aclosing(batches):
            async for lines, is_history in batches:
                if is_history and not {line.pod for line in lines} <= present | self._gone:
                    present |= {pod.metadata.name for pod in await self._present_pods()}
                    self._gone |= {line.pod for line in lines} - present
                await self._print(
                    [
                        line
                        for line in lines
                        if line.pod in present or not (is_history or one_off_purpose(line.pod))
                        if line.time_ns > printed_ns.get((line.pod, line.container), -1)
                    ]
                )

    async def _print(self, lines: Sequence[LogLine]) -> None:
        for line in lines:
            key = line.pod, line.container
            self._printed_ns[key] = max(line.time_ns, self._printed_ns.get(key, 0))
        await self._printer.print(lines)

    def _title_of(self, service: str, pod: str) -> str:
        if (service, pod) not in self._titles:
            self._counts[service] += 1
            self._titles[service, pod] = f"{service}-{self._counts[service]}"
        return self._titles[service, pod]
