"""Request a release, and report its progress and its result.

The leader carries the release out, so nothing here is needed for it to end well. One that has not
begun is withdrawn if the user stops waiting. Results go to standard output, and progress and errors
to standard error.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api import escapes, kinds
from holdfast.api.concurrency import cancel_and_wait, shield
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.applications import descriptions, operations, records
from holdfast.api.features.applications.client import TRANSIENT
from holdfast.api.features.applications.records import FAILING, ReleasePhase, StepPurpose
from holdfast.api.rpc.v1.log_search_pb2 import LogSearchRequest
from holdfast.cli.apply import waiting
from holdfast.cli.apply.waiting import AwaitedObject
from holdfast.cli.failures import ErrorCollector, print_error
from holdfast.cli.features.applications import data_offers
from holdfast.cli.output import diagnosis, write_results
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ReleaseStep,
        StepObject,
    )
    from holdfast.api.features.applications.client import ApplicationClient
    from holdfast.api.features.applications.names import ObjectName
    from holdfast.api.features.applications.requests import ReleaseRequest

WRITES_S = 30.0
"""How long to wait for the leader to take a step, or to take it back, whatever the timeout."""
WITHDRAWAL_S = 5.0
"""How long Ctrl-C waits for the cluster to delete a release that has not begun."""
FAILURE_LOG_LINES = 50
"""How much of a failure's log is shown. Ruby, Java and Node print the stack after the error."""

_NOT_BEGUN = ("", ReleasePhase.QUEUED)
_SITE_ORDER = {"Secret": -2, "PersistentVolumeClaim": -1, "Service": 1, "Ingress": 2}


class ChangeOptions(NamedTuple):
    """The flags of `release_flags.change`."""

    timeout: float
    allow_detach: bool


class ReleaseOutcome(NamedTuple):
    """A request that has been released, or that had nothing to change."""

    release: ApplicationRelease
    """If the request was unchanged, this may be the earlier release that was still under way."""
    objects: Sequence[ObjectName]
    """The objects that the application has now."""
    is_unchanged: bool

    def report(self, shortcoming: str = "") -> None:
        """Print the result, when nothing can fail any more. With a `shortcoming`, exit with 1."""
        spec, status = self.release.spec, self.release.status
        rollouts = (step for step in status.steps if step.purpose != StepPurpose.STOP)
        # A release that has only written its objects says nothing about whether they work.
        has_waited = any(item.awaited for step in rollouts for item in step.objects)
        if status.phase == ReleasePhase.SUCCEEDED and (has_waited or not spec.options.unwatched):
            result = f"release {status.number} has succeeded"
            click.echo(f"error: {result}, but {shortcoming}" if shortcoming else result, err=True)
        if shortcoming:
            raise click.exceptions.Exit(1)


async def carry_out(
    application: ApplicationClient,
    request: ReleaseRequest,
    timeout_s: float | None,
    *,
    prints_lines: bool = True,
) -> ReleaseOutcome | None:
    """Submit a release and follow it. If it fails, print the reasons and return None.

    `timeout_s` limits the wait for its turn, and for each step apart from the watch. Raises
    ApiError if the release is refused, or if its turn does not come.
    """
    release = await application.submit(request)
    try:
        return await _Follower(application, release, timeout_s, prints_lines).run()
    except asyncio.CancelledError:
        with contextlib.suppress(ApiError, TimeoutError):
            async with asyncio.timeout(WITHDRAWAL_S):
                if await application.withdraw(release.metadata.name):
                    click.echo("the release had not begun, so nothing was changed", err=True)
        raise


async def change(
    application: ApplicationClient, request: ReleaseRequest, options: ChangeOptions
) -> None:
    """Release a change that `holdfast app` makes. Exit with 1 unless it succeeds."""
    request.spec.options.allowDetach = options.allow_detach
    outcome = await carry_out(application, request, options.timeout or None)
    if outcome is None:
        raise click.exceptions.Exit(1)
    outcome.report()
    if outcome.is_unchanged:
        click.echo("nothing needs to change", err=True)


async def become_ready(
    application: ApplicationClient, keys: Iterable[ObjectName], timeout_s: float | None
) -> bool:
    """Return whether some of an application's objects become ready. If not, print why."""
    awaited = [_awaited(application, key) for key in keys]
    return await waiting.wait_until_ready(application.client, awaited, timeout_s, ErrorCollector())


async def wait_until_ready(
    application: ApplicationClient, keys: Iterable[ObjectName], timeout_s: float | None
) -> None:
    """Like `become_ready`, but exit with 1 unless they do."""
    if not await become_ready(application, keys, timeout_s):
        raise click.exceptions.Exit(1)


async def log_of(
    application: ApplicationClient, selector: str, lines: int = diagnosis.LOG_LINES
) -> list[str]:
    """Return the end of the log of some of an application's pods, which may be gone."""
    request = LogSearchRequest(
        namespace=application.namespace, label_selector=selector, tail_lines=lines
    )
    arguments, if_empty = f"-l {selector}", "its log is empty, or no longer kept"
    found = await diagnosis.search_excerpt(application.client, request, arguments, if_empty)
    return [*map(escapes.printable, found)]


def print_order(application: ApplicationClient, kind: str) -> int:
    """Return where an object is listed. A site's go from its pods outwards, others as written."""
    return _SITE_ORDER.get(kind, 0) if application.is_site else 0


def _awaited(application: ApplicationClient, key: ObjectName) -> AwaitedObject:
    return AwaitedObject(kinds.by_resource(records.resource_of(key[0])), application.key_of(key))


def _forward_steps(release: ApplicationRelease) -> Sequence[ReleaseStep]:
    return release.status.steps[: release.status.rollbackStep or None]


def _has_lasting_objects(step: ReleaseStep) -> bool:
    return step.purpose in (StepPurpose.PREPARE, StepPurpose.ROLLOUT)


def _format_result(item: StepObject, release: ApplicationRelease) -> str:
    if item.verb == "deleted" and release.spec.options.unwatched:  # as `compose down` says it
        return f"{item.kind.lower()}/{item.name} deleted"
    kind = kinds.by_resource(records.resource_of(item.kind))
    return write_results.format_line(kind, item.name, item.verb)


def patience_s(release: ApplicationRelease, timeout_s: float) -> float:
    """Return how long to wait for a release's present step.

    The watch takes its time however quick the pods are, so a short timeout must not end it.
    """
    status = release.status
    if status.phase == ReleasePhase.WATCHING:
        return descriptions.watch_s(status.spec) + max(timeout_s, WRITES_S)
    if status.phase == ReleasePhase.ROLLING_BACK or not records.is_written(release):
        return max(timeout_s, WRITES_S)
    return timeout_s


class _Follower:
    """Follows one release."""

    def __init__(
        self,
        application: ApplicationClient,
        release: ApplicationRelease,
        timeout_s: float | None,
        prints_lines: bool,
    ) -> None:
        self._application, self._client = application, application.client
        self._own = self._release = release
        self._others: list[ApplicationRelease] = []
        self._timeout_s = math.inf if timeout_s is None else timeout_s
        self._prints_lines = prints_lines
        self._progress = StatusLine("waiting for the release to begin")
        self._announced = 0  # the number of steps whose writes have been reported
        self._noted: set[str] = set()
        self._pending: waiting.Results = {}

    @property
    def _subject(self) -> str:
        number = self._release.status.number
        return f"release {number}" if number else "the release"

    @property
    def _listing(self) -> str:
        return f"holdfast app releases {self._application.flags}"

    async def run(self) -> ReleaseOutcome | None:
        """Return the outcome, or print why there is none. Raises ApiError."""
        listings = self._application.follow()
        async with self._progress, contextlib.aclosing(listings):
            update = asyncio.ensure_future(anext(listings))
            clock = asyncio.get_running_loop().time
            position, since = self._position(), clock()
            try:
                while not records.is_finished(self._release):
                    # The reasons why pods are not ready change without a change of the release.
                    with contextlib.suppress(TimeoutError):
                        await asyncio.wait_for(shield(update), waiting.ROUND_S)
                    if update.done():
                        await self._update(update.result())
                        update = asyncio.ensure_future(anext(listings))
                    if position != self._position():
                        position, since = self._position(), clock()
                    with tolerating(*TRANSIENT):
                        await self._show_wait(clock() - since)
                    is_late = clock() - since >= patience_s(self._release, self._timeout_s)
                    if is_late and await self._gives_up():
                        break
            finally:
                await cancel_and_wait(update)
        return await self._conclude()

    def _position(self) -> object:
        status = self._release.status
        if status.phase in _NOT_BEGUN:  # Each release before it gets the whole time.
            return sum(
                not records.is_finished(each) and self._precedes(each) for each in self._others
            )
        return status.phase, status.step, records.is_written(self._release)

    def _precedes(self, other: ApplicationRelease) -> bool:
        created = (each.metadata.creationTimestamp.seconds for each in (other, self._own))
        return other.status.phase not in _NOT_BEGUN or next(created) <= next(created)

    async def _gives_up(self) -> bool:
        """Return whether to stop waiting. A release whose turn has not come is withdrawn."""
        if self._release.status.phase not in _NOT_BEGUN:
            return True
        if not await self._application.withdraw(self._release.metadata.name):
            return False  # It has just begun, which the watch is about to show.
        busy = self._blocker()
        problem = f"release {busy.status.number} has not finished" if busy else "it has not begun"
        message = f"{problem}, so nothing was changed. See: {self._listing}"
        raise ApiError(Reason.TIMEOUT, message)

    def _blocker(self) -> ApplicationRelease | None:
        return next(filter(records.is_busy, records.history(self._others)), None)

    async def _update(self, releases: Sequence[ApplicationRelease]) -> None:
        uid = self._release.metadata.uid
        current = next((each for each in releases if each.metadata.uid == uid), None)
        if current is None:
            raise ApiError(Reason.NOT_FOUND, f"{self._subject} was deleted before it finished")
        self._release, self._others = current, [each for each in releases if each is not current]
        if uid == self._own.metadata.uid:
            self._own = current
        # Warnings are about a description, which the author of a copy has not written.
        if current is self._own and not current.spec.options.adopts:
            for warning in current.status.warnings:
                self._note_once(f"Warning: {warning}")
        await self._announce_steps()
        if current.status.phase == ReleasePhase.UNCHANGED:
            self._turn_to_earlier()
        status = self._release.status
        if status.phase == ReleasePhase.RELEASING and status.message:
            is_stop = status.steps[status.step].purpose == StepPurpose.STOP
            if is_stop or not records.is_written(self._release):  # No pod's state explains these.
                self._note_once(f"{self._subject} is {status.message}")
        if status.phase == ReleasePhase.WATCHING:
            self._pending = {}
            self._note_once(
                f"{self._subject} is live. The cluster watches it, also if you press Ctrl-C."
            )

    def _turn_to_earlier(self) -> None:
        """A repeated command has the result of the release that the first one has begun."""
        for earlier in records.history(self._others)[-1:]:
            is_under_way = earlier.status.phase in (ReleasePhase.RELEASING, ReleasePhase.WATCHING)
            if is_under_way and not self._own.spec.options.unwatched:
                self._others.remove(earlier)
                self._release, self._announced = earlier, len(earlier.status.steps)

    async def _announce_steps(self) -> None:
        status, steps = self._release.status, _forward_steps(self._release)
        if status.phase in (ReleasePhase.SUCCEEDED, ReleasePhase.UNCHANGED):
            written = len(steps)
        elif status.phase in FAILING:
            # A step in which a service has failed was written, even if that was never seen.
            written = status.failedStep + bool(status.failedService)
        else:
            # A backup's step may have no objects, and begins when the backup has a name.
            is_backup = bool(steps) and steps[status.step].purpose == StepPurpose.BACKUP
            has_begun = bool(status.backup) if is_backup else records.is_written(self._release)
            written = status.step + has_begun
        while self._announced < min(written, len(steps)):
            self._pending = {}
            with tolerating(*TRANSIENT):
                await self._announce(steps, self._announced)
            self._announced += 1

    async def _announce(self, steps: Sequence[ReleaseStep], index: int) -> None:
        """Report that a step has been written, and so that the one before it has ended."""
        step, has_run = steps[index], bool(self._release.status.number)
        if has_run and index and steps[index - 1].purpose == StepPurpose.COMMAND:
            self._progress.note("the release command has succeeded")
            selector = f"batch.kubernetes.io/job-name={steps[index - 1].objects[-1].name}"
            for line in await log_of(self._application, selector):
                self._progress.note(line)
        if _has_lasting_objects(step):
            items = sorted(step.objects, key=lambda item: print_order(self._application, item.kind))
            if self._prints_lines:
                for item in items:
                    self._progress.echo(_format_result(item, self._release))
        elif has_run and step.purpose == StepPurpose.BACKUP:
            self._progress.note(f"taking the backup {self._release.status.backup}")
        elif has_run and step.purpose == StepPurpose.COMMAND:
            self._progress.note(f"running the release command in job/{step.objects[-1].name}")

    async def _show_wait(self, waited_s: float) -> None:
        status = self._release.status
        if status.phase in _NOT_BEGUN:
            if (busy := self._blocker()) is not None:
                text = f"waiting for release {busy.status.number} by {operations.author_of(busy)}"
                self._note_once(text)
                self._progress.text(text)
        elif status.phase == ReleasePhase.ROLLING_BACK:
            self._progress.text(f"rolling {self._subject} back")
        elif status.phase == ReleasePhase.WATCHING:
            self._progress.text(f"watching {self._subject}")
        elif status.phase == ReleasePhase.RELEASING and (awaited := self._awaited_now()):
            pending = await waiting.pending_now(self._client, awaited, waited_s)
            waiting.show_pending(self._progress, self._pending, pending, len(awaited), waited_s)
            self._pending = pending
        else:
            self._progress.text(status.message or self._subject)

    def _awaited_now(self) -> list[AwaitedObject]:
        """Return the objects that must become ready or complete for the present step to end."""
        if not records.is_written(self._release):
            return []
        step = self._release.status.steps[self._release.status.step]
        if step.purpose in (StepPurpose.STOP, StepPurpose.BACKUP):
            return []
        return [_awaited(self._application, (o.kind, o.name)) for o in step.objects if o.awaited]

    def _note_once(self, text: str) -> None:
        if text not in self._noted:
            self._noted.add(text)
            self._progress.note(escapes.printable(text))

    async def _conclude(self) -> ReleaseOutcome | None:
        status = self._release.status
        if status.phase in (ReleasePhase.SUCCEEDED, ReleasePhase.UNCHANGED):
            steps = filter(_has_lasting_objects, self._own.status.steps)
            items = (item for step in steps for item in step.objects if item.verb != "deleted")
            keys = [*dict.fromkeys((item.kind, item.name) for item in items)]
            return ReleaseOutcome(self._release, keys, is_unchanged=not self._own.status.number)
        if status.phase == ReleasePhase.REFUSED:
            raise ApiError(Reason.BAD_REQUEST, status.message)
        if status.phase in FAILING:
            await self._report_failure()
        elif status.phase == ReleasePhase.SUPERSEDED:
            text = f"a later release took over before {self._subject} had ended"
            print_error(f"{text}: {self._listing}")
        else:
            late = f"is not ready after {self._timeout_s:g} s"
            await waiting.report(self._client, self._pending, late)
            if status.message and not self._pending:
                print_error(escapes.printable(f"{self._subject} {late}: {status.message}"))
            text = f"{self._subject} has not ended, and continues in the cluster"
            print_error(f"{text}: {self._listing}")
        return None

    async def _report_failure(self) -> None:
        release, status, application = self._release, self._release.status, self._application
        is_taken_back = records.was_rolled_back(release)
        print_error(escapes.printable(records.describe_failure(release)))
        kind, name = operations.failed_workload(release) or ("", "")
        lines = [
            f"the last state of {item}: {escapes.printable(result.reason)}"
            for item, result in self._pending.items()  # `why` cannot show this after a rollback.
            if is_taken_back and (item.kind.kind, item.key.name) == ("Deployment", name)
            if result.reason not in status.message
        ]
        is_command = status.steps[status.failedStep].purpose == StepPurpose.COMMAND
        if kind == "Deployment" and not (is_taken_back or is_command):  # Its pods are still there.
            deployments = kinds.by_resource(records.resource_of(kind))
            lines += await diagnosis.explain(self._client, deployments, application.namespace, name)
        elif status.failedPods:
            lines += await log_of(application, status.failedPods, FAILURE_LOG_LINES)
        if is_taken_back and data_offers.ran_after_backup(release):
            lines.append(
                f"Its release command may have changed data, which the backup {status.backup} has"
                " as it was. To see what restoring it would lose:"
                f" holdfast app undo --restore-data {application.flags}"
            )
        for line in lines:
            click.echo(line, err=True)
