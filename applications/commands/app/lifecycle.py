"""`holdfast app restart`, `stop`, `start` and `scale`."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api import kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import rollouts
from holdfast.api.objects.rollouts import RevisionPhase
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.api.rpc.v1.applications_pb2 import REPORT_MACHINES
from holdfast.applications.commands.app.selection import changing_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.commands.projects.replica_counts import parse_counts
from holdfast.applications.model import losses
from holdfast.applications.operations import lifecycle, status
from holdfast.applications.operations.lifecycle import LifecycleEvent
from holdfast.cli import waits
from holdfast.cli.output import diagnosis
from holdfast.cli.progress import StatusLine
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.messages import UnknownObject
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService

_ROUND_MS = 500
"""How long one request waits. It does not end early for a rollback window that opens."""
_timeout = waits.duration_option(
    "--timeout",
    default="5m",
    help="How long to wait for a release in progress and for new pods, or 0 for no limit.",
)


class LifecycleProgress:
    """The `LifecycleObserver` of `holdfast app`."""

    def __init__(self, application: ApplicationClient, line: StatusLine, timeout_s: float) -> None:
        self._application, self._line = application, line
        self.timeout_s = timeout_s or None

    def waiting(self, text: str) -> None:
        """Show what the operation is waiting for."""
        self._line.text(text)

    def report(self, event: LifecycleEvent, service: DeployedService, replicas: int) -> None:
        """Print what has been done."""
        if event in (LifecycleEvent.STOPPED, LifecycleEvent.RESTARTED):
            self._line.echo(f"{service.name} {event.lower()}")
        elif event is LifecycleEvent.STARTED and not service.is_lasting:
            self._line.echo(f"{service.name} runs on its schedule")
        elif event is LifecycleEvent.STARTED:
            verb = "runs" if service.workload.message.spec.replicas else "started"
            self._line.echo(f"{service.name} {verb} with {phrases.format_count(replicas, 'pod')}")

    async def until_ready(self, changed: Sequence[DeployedService]) -> None:
        """Raise ApiError with the cause and the end of the log unless the services become ready."""
        from holdfast.api.client.waits import call_until

        application, clock = self._application, asyncio.get_running_loop().time
        awaited, started_at = {each.key: each.name for each in changed}, clock()
        deadline = started_at + (self.timeout_s or math.inf)
        while awaited:
            self._line.text(f"waiting for {', '.join(awaited.values())}")
            waited_ms = int((clock() - started_at) * 1000)
            request = wire.WaitRequest(timeout_ms=_ROUND_MS, waited_ms=waited_ms)
            for key in awaited:
                request.targets.add(**application.key_of(key)._asdict())
            reply = await call_until(application.client.wait, request, deadline)
            live = await application.objects(("Deployment",))
            for key, result in zip([*awaited], reply.results, strict=True):
                if result.state == wire.WAIT_FAILED:
                    raise await self._error(f"{awaited[key]} has failed", result)
                is_watched = key in live and not result.pod and _is_only_watched(live[key])
                if result.state == wire.WAIT_READY or is_watched:
                    del awaited[key]
                elif clock() >= deadline:
                    text = f"{awaited[key]} is not ready after {self.timeout_s:g} s"
                    raise await self._error(text, result)

    async def _error(self, subject: str, result: wire.WaitResult) -> ApiError:
        client, namespace = self._application.client, self._application.namespace
        pods = kinds.by_resource("pods")
        lines = await diagnosis.explain(client, pods, namespace, result.pod) if result.pod else []
        first = diagnosis.sanitize_line(f"{subject}: {result.reason}")
        return ApiError(Reason.NOT_READY, "\n".join((first, *lines[1:])))


def _is_only_watched(deployment: UnknownObject) -> bool:
    """Return whether all pods are new and ready, and only the rollback window is still open."""
    state, analysis = deployment.status, rollouts.true_condition(deployment, rollouts.ANALYSIS)
    return (
        state.observedGeneration >= deployment.metadata.generation
        and state.replicas == state.availableReplicas == deployment.spec.replicas
        and analysis is not None
        and analysis.reason == RevisionPhase.OBSERVING
    )


@contextlib.asynccontextmanager
async def _progress(
    application: ApplicationClient, timeout_s: float
) -> AsyncIterator[LifecycleProgress]:
    async with StatusLine("waiting") as line:
        yield LifecycleProgress(application, line, timeout_s)


@click.command("restart")
@completers.services_argument
@_timeout
@changing_application
async def restart(application: ApplicationClient, wanted: Sequence[str], timeout: float) -> None:
    """Restart the services, or all that run, and wait until they are ready.

    As in a release, a web service keeps serving, and the only writer of a volume stops first. The
    services of a Compose project keep the files outside their volumes.
    """
    async with _progress(application, timeout) as progress:
        await lifecycle.restart(application, wanted, progress)


@click.command("stop")
@completers.services_argument
@_timeout
@changing_application
async def stop(application: ApplicationClient, wanted: Sequence[str], timeout: float) -> None:
    """Stop the services, or all, until `app start`. Their data stays.

    Releases update a stopped service, but do not start it. A scheduled task is suspended, and a run
    that is in progress is ended. The services of a Compose project also keep the files outside
    their volumes.
    """
    async with _progress(application, timeout) as progress:
        await lifecycle.stop(application, wanted, progress)


@click.command("start")
@completers.services_argument
@_timeout
@changing_application
async def start(application: ApplicationClient, wanted: Sequence[str], timeout: float) -> None:
    """Start the stopped services, or all, with the pods that they had and what they depend on."""
    async with _progress(application, timeout) as progress:
        await lifecycle.start(application, wanted, progress)


@click.command("scale")
@click.argument(
    "counts",
    metavar="SERVICE=NUMBER...",
    nargs=-1,
    required=True,
    callback=parse_counts,
    shell_complete=completers.services_with("="),
)
@_timeout
@changing_application
async def scale(application: ApplicationClient, counts: dict[str, int], timeout: float) -> None:
    """Set the number of pods of services, as in `app scale web=3 worker=2`.

    Releases and undos keep the number, unless they change the one in the description.
    """
    async with _progress(application, timeout) as progress:
        await lifecycle.scale(application, counts, progress)
    if several := [name for name, count in counts.items() if count > 1]:
        report = await status.report(
            application, REPORT_MACHINES, services=several, omit_forbidden=True
        )
        for text in filter(
            None, (losses.kept_together(s, application.flags) for s in report.services)
        ):
            click.echo(text)
