"""Print the logs of a project's pods, each line behind the name of its service.

Following polls the pods, so that it picks up new and restarted containers, and survives a change
of leader.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import click

from holdfast.api.concurrency import cancel_and_wait
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.applications import names
from holdfast.api.rpc.v1 import sessions_pb2
from holdfast.cli import streams, terminal
from holdfast.cli.features.compose import status
from holdfast.cli.features.compose.lifecycle import POLL_S, pods_of

if TYPE_CHECKING:
    from asyncio import Task

    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.features.applications.client import ApplicationClient

STREAMS_MAX = 100
LINE_BYTES_MAX = 1 << 20
"""A longer line is printed in parts."""
_COLORS = ("cyan", "yellow", "green", "magenta", "blue")


@dataclass(frozen=True, slots=True)
class ComposeLogOptions:
    """The flags of `compose logs`."""

    tail: int | None = None
    since_s: int | None = None
    timestamps: bool = False
    prefix: bool = True
    color: bool = True


class LogPrinter:
    """Prints the logs of some services, or of all if `services` is None."""

    def __init__(
        self, project: ApplicationClient, services: Sequence[str] | None, options: ComposeLogOptions
    ) -> None:
        self._project = project
        self._services = None if services is None else set(map(names.label_value, services))
        self._options = options
        self._output = terminal.LogWriter(sys.stdout)
        self._counts: Counter[str] = Counter()
        self._titles: dict[str, str] = {}  # By pod UID, such as "web-1".
        self._broken_at: dict[tuple[str, int], float] = {}

    async def print_all(self) -> None:
        """Print what each container has written so far."""
        for pod in filter(status.has_started, await self._pods()):
            await self._print(pod, follow=False)

    async def follow(self, warn: Callable[[str], None], *, until_finished: bool) -> None:
        """Print logs as they are written. With `until_finished`, return when all pods end."""
        tasks: dict[tuple[str, int], Task[None]] = {}
        try:
            while True:
                pods = await self._pods()
                runs = {_run_of(pod): pod for pod in pods if status.has_started(pod)}
                for run in [run for run, task in tasks.items() if task.done()]:
                    tasks[run].result()
                    if run not in runs or run in self._broken_at:
                        del tasks[run]
                for run in runs:
                    if run not in tasks and sum(not t.done() for t in tasks.values()) < STREAMS_MAX:
                        tasks[run] = asyncio.create_task(self._print(runs[run], follow=True))
                for pod in filter(status.start_failure, pods):
                    warn(f"{status.service_of(pod)} cannot start: {status.start_failure(pod)}")
                if until_finished and pods and await self._have_finished(pods):
                    await asyncio.gather(*tasks.values())
                    return
                await asyncio.sleep(2 * POLL_S)
        finally:
            await cancel_and_wait(*tasks.values())

    async def _have_finished(self, pods: Sequence[Pod]) -> bool:
        """Return whether the pods have ended, and none of the services is about to get another."""
        return all(map(status.has_finished, pods)) and not any(
            deployment.spec.replicas
            for deployment in await self._project.labelled("deployments.apps")
            if self._services is None or status.service_of(deployment) in self._services
        )

    async def _pods(self) -> list[Pod]:
        pods = await pods_of(self._project)
        if self._services is not None:
            pods = [pod for pod in pods if status.service_of(pod) in self._services]
        known, self._titles = self._titles, {}
        for pod in pods:
            uid, service = pod.metadata.uid, status.service_of(pod)
            self._counts[service] += uid not in known
            self._titles[uid] = known.get(uid) or f"{service}-{self._counts[service]}"
        return pods

    def _prefix(self, pod: Pod) -> bytes:
        if not self._options.prefix:
            return b""
        service = status.service_of(pod)
        width = max(map(len, self._counts)) + 3
        text = f"{self._titles.get(pod.metadata.uid, service):<{width}} | "
        if self._options.color and sys.stdout.isatty():
            text = click.style(text, fg=_COLORS[list(self._counts).index(service) % len(_COLORS)])
        return text.encode()

    async def _print(self, pod: Pod, *, follow: bool) -> None:
        options, prefix, rest = self._options, self._prefix(pod), b""
        broken_at = self._broken_at.pop(_run_of(pod), None)
        request = sessions_pb2.LogsRequest(
            namespace=pod.metadata.namespace,
            pod=pod.metadata.name,
            container=pod.spec.containers[0].name,
            follow=follow,
            timestamps=options.timestamps,
            tail_lines=None if broken_at else options.tail,
            since_s=int(time.monotonic() - broken_at) + 1 if broken_at else options.since_s,
        )
        try:
            async for data in streams.logs(self._project.client, request):
                broken_at = None
                *lines, rest = (rest + data).split(b"\n")
                if len(rest) > LINE_BYTES_MAX:
                    lines, rest = [*lines, rest], b""
                await self._output.write(b"".join(prefix + line + b"\n" for line in lines))
        except ApiError as error:
            if error.reason is Reason.FORBIDDEN:
                raise
            if follow and error.reason is Reason.UNAVAILABLE:
                self._broken_at[_run_of(pod)] = broken_at or time.monotonic()
            elif error.reason is not Reason.NOT_FOUND:
                click.echo(f"Warning: {pod.metadata.name}: {error.message}", err=True)
        if rest:
            await self._output.write(prefix + rest + b"\n")


def _run_of(pod: Pod) -> tuple[str, int]:
    """Return what identifies one run of a pod's container."""
    return pod.metadata.uid, pod.status.containerStatuses[0].restartCount
