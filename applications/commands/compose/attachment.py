"""`compose up` in the foreground: print logs and exits, and stop the services when it is over."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.applications.commands.compose import launch as launches
from holdfast.applications.commands.compose import local_ports, snapshots, starts, teardown
from holdfast.applications.commands.compose.followed_reports import FollowedReport
from holdfast.applications.commands.compose.logs import LogScope, ProjectLogs
from holdfast.applications.model import names
from holdfast.applications.operations import removal
from holdfast.cli import interrupts, session
from holdfast.system.process.concurrency import in_background

if TYPE_CHECKING:
    from holdfast.applications.commands.app.logs import LogFlags
    from holdfast.applications.commands.compose.launch import Launch
    from holdfast.applications.commands.compose.snapshots import ProjectSnapshot, ProjectWatch
    from holdfast.applications.commands.compose.starts import ServiceExit

LATE_START_S = 10.0
"""How long an abort waits for the service of --exit-code-from to start, and so to have a code."""
ROUND_S = 0.2


class AbortCondition(StrEnum):
    """Which exit of a container stops all services."""

    NEVER = "Never"
    EXIT = "Exit"
    FAILURE = "Failure"


class AttachedUpOptions(NamedTuple):
    """The flags of an attached `up`. The lists have the names of services."""

    shown: Sequence[str]
    """Their logs are printed."""
    awaited: Sequence[str]
    """The command ends with their containers."""
    stopped: Sequence[str]
    """Ctrl-C and an abort stop them, with all that share their pods."""
    logs: LogFlags
    abort_on: AbortCondition = AbortCondition.NEVER
    exit_code_from: str = ""
    grace_s: int | None = None
    companion: Callable[[], Awaitable[None]] | None = None
    """It runs once the services have started, and the command then outlasts their containers."""


async def attach(launch: Launch, options: AttachedUpOptions, start_ns: int) -> int:
    """Follow the services from `start_ns` on, and return the exit code. Ctrl-C raises Abort."""
    async with snapshots.watching(launch.application) as watch:
        started = [each for each in watch.snapshot.services if each.name in launch.services]
        forwarding = local_ports.forward(launch.application, launch.spec, started, session.warn)
        async with in_background(forwarding):
            return await _Attachment(launch, watch, options, start_ns).run()


class _Attachment:
    """One attached `up`."""

    def __init__(
        self, launch: Launch, watch: ProjectWatch, options: AttachedUpOptions, start_ns: int
    ) -> None:
        self._launch, self._watch, self._options = launch, watch, options
        self._shown = [each for each in watch.snapshot.services if each.name in options.shown]
        earlier = {pod.metadata.name for pod in launch.before.pods}
        chosen = {each.name for each in self._shown}
        scope = LogScope(chosen, earlier_pods=earlier, start_ns=start_ns, splits_streams=True)
        current = FollowedReport(watch).current
        self._logs = ProjectLogs(launch.application, current, options.logs, scope)
        self._tracker = starts.ExitTracker(launch.before, options.awaited)
        self._cause: ServiceExit | None = None  # the exit that aborts
        self._aborted_at = 0.0
        self._wanted_code: int | None = None

    async def run(self) -> int:
        """Return the exit code of the command."""
        launch, options = self._launch, self._options
        titles = (
            f"{each.name}-{number}"
            for each in self._shown
            for number in range(1, each.described_replicas + 1)
        )
        click.echo(f"Attaching to {', '.join(titles)}")
        start = launches.wait_for_start(launch, self._watch, None, awaits_health=False)
        async with in_background(self._logs.print()) as printing:
            async with (
                in_background(start) as starting,
                in_background(self._accompany(starting)) as accompanying,
            ):
                until_over = self._until_over(starting, printing, accompanying)
                is_interrupted = await interrupts.is_interrupted(until_over)
            if is_interrupted:
                click.echo(
                    "Gracefully stopping... (press Ctrl+C again to stop all at once)", err=True
                )
            elif self._cause is not None:
                click.echo("Aborting on container exit...", err=True)
            if (is_interrupted or self._cause) and await interrupts.is_interrupted(self._stop()):
                await removal.stop(launch.application, self._labels(), in_order=False)
                raise click.Abort
        if is_interrupted:
            raise click.Abort
        code = self._cause.code if self._cause else 0
        if options.exit_code_from and self._wanted_code is None:
            session.warn(f"{options.exit_code_from} has not run, so it has no exit code")
            return code or 1
        return code if self._wanted_code is None else self._wanted_code

    async def _accompany(self, starting: asyncio.Task[None]) -> None:
        if self._options.companion is not None:
            await starting
            await self._options.companion()

    async def _until_over(self, starting: asyncio.Task[None], *others: asyncio.Task[None]) -> None:
        """Return when the services have ended or must stop. Raises the error of any task."""

        def is_over(snapshot: ProjectSnapshot) -> bool:
            if self._cause is not None:
                needs_start = self._options.exit_code_from and self._wanted_code is None
                is_late = time.monotonic() >= self._aborted_at + LATE_START_S
                return not needs_start or starting.done() or is_late
            for task in (each for each in (starting, *others) if each.done()):
                task.result()
            may_end = starting.done() and self._options.companion is None
            return may_end and starts.have_ended(snapshot, self._options.awaited)

        await self._follow(is_over)

    async def _follow(self, is_over: Callable[[ProjectSnapshot], bool]) -> None:
        """Report the exits of containers until `is_over`."""
        watch, evaluated = self._watch, None
        snapshot = watch.snapshot
        while True:
            if snapshot is not evaluated:
                evaluated, deleted = snapshot, [*watch.deleted_pods]
                watch.deleted_pods.clear()
                for ended in self._tracker.advance(snapshot, deleted):
                    await self._report(ended)
            if is_over(snapshot):
                return
            snapshot = await watch.next(snapshot, ROUND_S)

    async def _report(self, ended: ServiceExit) -> None:
        options = self._options
        if ended.service == options.exit_code_from and self._wanted_code is None:
            self._wanted_code = ended.code
        aborts = options.abort_on is AbortCondition.EXIT or (
            options.abort_on is AbortCondition.FAILURE and ended.code
        )
        if aborts and self._cause is None:
            self._cause, self._aborted_at = ended, time.monotonic()
        text = f"exited with code {ended.code}{' (restarting)' if ended.restarts else ''}"
        await self._logs.print_exit(ended.service, ended.pod, text)

    async def _stop(self) -> None:
        """Stop the services in order, while their last lines and their exits are printed."""
        application, snapshot = self._launch.application, self._watch.snapshot
        labels = self._labels()
        await teardown.set_grace_period(application, snapshot, labels, self._options.grace_s)
        async with (
            teardown.reporting(snapshot) as report,
            in_background(removal.stop(application, labels, report)) as stopping,
        ):
            await self._follow(
                lambda now: (
                    stopping.done()
                    and bool(stopping.result() or starts.have_ended(now, self._options.stopped))
                )
            )
        if unstopped := stopping.result():
            session.warn(removal.describe_unstopped(unstopped))

    def _labels(self) -> set[str]:
        wanted = set(map(names.label_value, self._options.stopped))
        deployed = self._watch.snapshot.services
        return {s.workload.service for s in deployed if names.label_value(s.name) in wanted}
