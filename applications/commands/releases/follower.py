"""Follow one release, show its progress, and explain it if it does not succeed.

The leader carries the release out, so nothing here is needed for it to end well.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Sequence
from enum import StrEnum
from typing import TYPE_CHECKING

import click

from holdfast.api import kinds
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects.pods.volume_fills import ASSETS_KEPT
from holdfast.api.objects.rollouts import OLD_POD_STOPPING
from holdfast.api.rpc.v1.log_search_pb2 import LogSearchRequest
from holdfast.applications.commands.releases import release_display, release_text
from holdfast.applications.commands.releases.release_display import (
    DONE,
    READY,
    STOPPED,
    CommandLog,
    ServiceLines,
)
from holdfast.applications.model import descriptions, records
from holdfast.applications.model.descriptions import ServiceMode
from holdfast.applications.model.records import FAILING, ReleasePhase, ServiceAction, StepPurpose
from holdfast.applications.operations import operations
from holdfast.applications.operations.client import TRANSIENT
from holdfast.applications.operations.status import report as report_on
from holdfast.cli.apply import waiting
from holdfast.cli.apply.waiting import AwaitedObject
from holdfast.cli.failures import print_error
from holdfast.cli.output import diagnosis
from holdfast.cli.progress import StatusLine
from holdfast.system.process.concurrency import cancel_and_wait, shield
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ReleaseCrash,
        ReleaseStep,
    )
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.operations.client import ApplicationClient

WRITES_S = 30.0
"""How long to wait for the leader to take a step, or to take it back, whatever the timeout."""
LIVE_S = 10.0
"""How long a user at a terminal waits while the cluster watches a release that is live."""
ASK_S_PER_OBJECT = 0.03
"""How long the states of a step's workloads are shown before the cluster is asked again."""
FAILURE_LOG_LINES = 50
"""How much of a failure's log is shown. Ruby, Java and Node print the stack after the error."""

_NOT_BEGUN = ("", ReleasePhase.QUEUED)


class FollowGoal(StrEnum):
    """How far a release is followed, unless it ends or fails sooner."""

    BEGUN = "Begun"
    """Until it has a plan, or has to wait for another release."""
    LIVE = "Live"
    """Until it has been live for `LIVE_S`, with nothing in doubt."""
    ENDED = "Ended"


def has_reached(
    goal: FollowGoal, release: ApplicationRelease, phase_s: float, *, is_blocked: bool
) -> bool:
    """Return whether to stop following. The release has been in its present phase for `phase_s`."""
    status = release.status
    if records.is_finished(release):
        return True
    if goal is FollowGoal.BEGUN:
        return status.phase not in FAILING and (status.number > 0 or is_blocked)
    # A message during the watch is about a pod that has restarted, or about a bad answer.
    is_calm = status.phase == ReleasePhase.WATCHING and not status.message
    return goal is FollowGoal.LIVE and is_calm and phase_s >= LIVE_S


def patience_s(release: ApplicationRelease, timeout_s: float) -> float:
    """Return how long to wait for a release's present step.

    The watch takes its time however quick the pods are, so a short timeout must not end it.
    The cluster fails a late pod after `START_S` or a longer timeout, which is worth waiting for.
    """
    status = release.status
    if status.phase == ReleasePhase.WATCHING:
        return descriptions.watch_s(status.spec) + max(timeout_s, WRITES_S)
    if status.phase == ReleasePhase.ROLLING_BACK or not records.is_written(release):
        return max(timeout_s, WRITES_S)
    return timeout_s + WRITES_S if timeout_s >= descriptions.START_S else timeout_s


def awaited_object(application: ApplicationClient, key: ObjectName) -> AwaitedObject:
    """Return one of an application's objects in the form that a wait takes."""
    return AwaitedObject(kinds.by_resource(records.resource_of(key[0])), application.key_of(key))


class ReleaseFollower:
    """Follows one release."""

    def __init__(
        self,
        application: ApplicationClient,
        release: ApplicationRelease,
        timeout_s: float | None,
        *,
        is_author: bool = True,
        plan_stream: str = "stdout",
    ) -> None:
        """`timeout_s` limits the wait for its turn, and for each step apart from the watch.

        Only its author withdraws a release. `plan_stream` is "stdout", "stderr" or "" for none.
        """
        self.requested = self.release = release
        """They differ if the request was unchanged, and an earlier release was still under way."""
        self.error = ""
        """Why `follow` has returned False."""
        self._application, self._client = application, application.client
        self._others: list[ApplicationRelease] = []
        self._timeout_s = math.inf if timeout_s is None else timeout_s
        self._is_author, self._plan_stream = is_author, plan_stream
        self._clock = asyncio.get_running_loop().time
        self._position_since: tuple[object, float] = None, 0.0
        self._excused_at = -math.inf  # when it last waited for an old pod
        self._progress = StatusLine("waiting for the release to begin")
        self._lines = ServiceLines(self._progress)
        self._begun = self._ended = 0  # the numbers of steps that have been reported so
        self._noted: set[str] = set()
        self._pending: waiting.Results = {}
        self._ask_at = 0.0  # when `_pending` is outdated
        self._stopped: set[ObjectName] = set()  # the Deployments that the step leaves without pods
        self._log: CommandLog | None = None

    @property
    def subject(self) -> str:
        """The release's name in a sentence."""
        number = self.release.status.number
        return f"release {number}" if number else "the release"

    @property
    def wait_command(self) -> str:
        """The command that follows the release to its end."""
        named = self.release.status.number or self.release.metadata.name
        return f"holdfast app wait {named} {self._application.flags}"

    @property
    def _listing(self) -> str:
        return f"holdfast app releases {self._application.flags}"

    async def follow(self, goal: FollowGoal) -> bool:
        """Return whether the release reaches the goal, and print why if it does not.

        It may be called again. Raises ApiError if the release is refused or deleted, or if its
        turn does not come.
        """
        listings = self._application.follow()
        async with self._progress, contextlib.aclosing(listings):
            update, is_current = asyncio.ensure_future(anext(listings)), False
            try:
                while True:
                    # The reasons why pods are not ready change without a change of the release.
                    with contextlib.suppress(TimeoutError):
                        await asyncio.wait_for(shield(update), waiting.ROUND_S)
                    if update.done():
                        await self._update(update.result(), goal)
                        update, is_current = asyncio.ensure_future(anext(listings)), True
                    waited_s, is_blocked = self._waited_s(), self._blocker() is not None
                    if is_current and has_reached(
                        goal, self.release, waited_s, is_blocked=is_blocked
                    ):
                        is_late = False
                        break
                    with tolerating(*TRANSIENT):
                        await self._show_wait(waited_s, goal)
                    if (is_late := self._is_late()) and await self._gives_up():
                        break
            finally:
                await cancel_and_wait(update)
                if self._log is not None:
                    await self._log.close()
        return await self._conclude(is_late=is_late)

    def _waited_s(self) -> float:
        """Return for how long the release has not moved on."""
        status = self.release.status
        position: object = status.phase, status.step, records.is_written(self.release)
        if status.phase in _NOT_BEGUN:  # Each release before it gets the whole time.
            unfinished = (each for each in self._others if not records.is_finished(each))
            position = sum(map(self._precedes, unfinished))
        if position != self._position_since[0]:
            self._position_since = position, self._clock()
        return self._clock() - self._position_since[1]

    def _is_late(self) -> bool:
        """An old pod's grace period does not count, unless the user has asked for a short wait."""
        is_patient = self._timeout_s >= descriptions.START_S
        if is_patient and any(r.reason_code == OLD_POD_STOPPING for r in self._pending.values()):
            self._excused_at = self._clock()
        waited_s = min(self._waited_s(), self._clock() - self._excused_at)
        return waited_s >= patience_s(self.release, self._timeout_s)

    def _precedes(self, other: ApplicationRelease) -> bool:
        created = (each.metadata.creationTimestamp.seconds for each in (other, self.requested))
        return other.status.phase not in _NOT_BEGUN or next(created) <= next(created)

    async def _gives_up(self) -> bool:
        """Return whether to stop waiting. A release whose turn has not come is withdrawn."""
        if self.release.status.phase not in _NOT_BEGUN or not self._is_author:
            return True
        if not await self._application.withdraw(self.release.metadata.name):
            return False  # It has just begun, which the watch is about to show.
        busy = self._blocker()
        problem = f"release {busy.status.number} has not finished" if busy else "it has not begun"
        message = f"{problem}, so nothing was changed. See: {self._listing}"
        raise ApiError(Reason.TIMEOUT, message)

    def _blocker(self) -> ApplicationRelease | None:
        return next(filter(records.is_busy, records.history(self._others)), None)

    async def _update(self, releases: Sequence[ApplicationRelease], goal: FollowGoal) -> None:
        uid = self.release.metadata.uid
        current = next((each for each in releases if each.metadata.uid == uid), None)
        if current is None:
            raise ApiError(Reason.NOT_FOUND, f"{self.subject} was deleted before it finished")
        self.release, self._others = current, [each for each in releases if each is not current]
        if uid == self.requested.metadata.uid:
            self.requested = current
            self._show_plan()
        if current.status.phase == ReleasePhase.UNCHANGED:
            self._turn_to_earlier()
        if goal is not FollowGoal.BEGUN:
            await self._report_steps()
        status = self.release.status
        if status.phase == ReleasePhase.RELEASING and status.message:
            is_stop = status.steps[status.step].purpose == StepPurpose.STOP
            if is_stop or not records.is_written(self.release):  # No pod's state explains these.
                self._note_once(f"{self.subject} is {status.message}")
        if status.phase == ReleasePhase.WATCHING and goal is FollowGoal.ENDED:
            self._note_once(
                f"{self.subject} is live. The cluster watches it, also if you press Ctrl-C."
            )

    def _show_plan(self) -> None:
        # Warnings are about a description, which the author of a copy has not written.
        if not self.requested.spec.options.adopts:
            for warning in self.requested.status.warnings:
                self._note_once(f"Warning: {warning}")
        if self._plan_stream and (text := release_display.plan_text(self.requested)):
            (self._progress.echo if self._plan_stream == "stdout" else self._progress.note)(text)
            self._plan_stream = ""

    def _turn_to_earlier(self) -> None:
        """Follow the unfinished release before this one instead, if there is one.

        A repeated command has the result of the release that the first one has begun.
        """
        earlier = next(reversed(records.history(self._others)), None)
        if earlier is None or self.requested.spec.options.unwatched:
            return
        if earlier.status.phase in (ReleasePhase.RELEASING, ReleasePhase.WATCHING):
            self._others.remove(earlier)
            self.release = earlier
            self._begun = self._ended = earlier.status.step

    async def _report_steps(self) -> None:
        """Report the beginning and the end of each step that has not been reported yet."""
        status = self.release.status
        steps = status.steps[: status.rollbackStep or None] if status.number else []
        if status.phase in (ReleasePhase.SUCCEEDED, ReleasePhase.WATCHING):
            begun = ended = len(steps)
        elif status.phase in FAILING:
            # A step whose pods have failed was written, even if that was never seen.
            ended = status.failedStep
            begun = ended + bool(status.failedService or status.failedPods)
        else:
            # A backup's step may have no objects, and begins when the backup has a name.
            is_backup = bool(steps) and steps[status.step].purpose == StepPurpose.BACKUP
            has_begun = bool(status.backup) if is_backup else records.is_written(self.release)
            begun, ended = status.step + has_begun, status.step
        for index, step in enumerate(steps):
            if self._begun <= index < begun:
                self._begun = index + 1
                await self._begin(step)
            if self._ended <= index < ended:
                self._ended, self._pending, self._ask_at = index + 1, {}, 0.0
                await self._end(step)
        if status.phase in FAILING and self._log is not None and "log" not in self._noted:
            self._noted.add("log")
            await self._log.finish()

    async def _begin(self, step: ReleaseStep) -> None:
        if step.purpose == StepPurpose.BACKUP:
            self._progress.note(f"taking the backup {self.release.status.backup}")
        elif step.purpose == StepPurpose.ASSETS:
            self._progress.note(step.cause)
        if (task := records.TASKS.get(step.purpose)) is None:
            await self._find_stopped(step)
            return
        job, namespace = step.objects[-1].name, self._application.namespace
        service, _ = release_text.task_of(self.release, job) or (None, task)
        self._progress.note(f"running the {task.noun}{f' of {service.name}' if service else ''}")
        request = LogSearchRequest(
            namespace=namespace,
            label_selector=f"batch.kubernetes.io/job-name={job}",
            # An application that was removed may have had a Job of this name.
            since_time=self.release.metadata.creationTimestamp.seconds,
        )
        if service is not None:
            request.container = descriptions.container_name(self.release.status.spec, service.name)
        self._log = CommandLog(self._client, request, self._progress)

    async def _find_stopped(self, step: ReleaseStep) -> None:
        """Note the Deployments whose wait ends at once, only because they have no pods."""
        if not _awaited_in(step):
            return
        # During an upgrade, the next control node may have no reports. The release goes on.
        with tolerating(*TRANSIENT, Reason.METHOD_NOT_ALLOWED):
            report = await report_on(self._application, omit_forbidden=True)
            deployments = (each for each in report.workloads if each.kind == "Deployment")
            self._stopped = {(each.kind, each.name) for each in deployments if each.is_stopped}

    async def _report_kept_files(self, job: str) -> None:
        """Repeat what nodes have said about files that hide the assets of a Job."""
        since, fields = self.release.metadata.creationTimestamp.seconds, f"reason={ASSETS_KEPT}"
        with tolerating(*TRANSIENT, Reason.FORBIDDEN):
            found = await self._client.list("events", self._application.namespace, fields=fields)
            for event in found.objects:
                # The name of a Job's pod may have lost the end of the Job's.
                pod = event.involvedObject.name[:-6]
                if event.lastTimestamp.seconds >= since and job.startswith(pod):
                    self._note_once(f"Warning: {escapes.printable(event.message)}")

    async def _end(self, step: ReleaseStep) -> None:
        if step.purpose == StepPurpose.ASSETS:
            await self._report_kept_files(step.objects[0].name)
        if step.purpose in records.TASKS and self._log is not None:
            await self._log.finish()
            self._log = None
            self._lines.finish({})
            self._progress.note(f"the {records.TASKS[step.purpose].noun} has succeeded")
        else:
            self._lines.finish(self._states(step, 0.0))

    def _states(self, step: ReleaseStep, waited_s: float) -> dict[str, str]:
        """Return the state of each service that a step starts, or that holds it up."""
        status, states = self.release.status, {}
        pending = {(item.kind.kind, item.key.name): r for item, r in self._pending.items()}
        same = {each.name for each in status.services if each.action == ServiceAction.UNCHANGED}
        for key in _awaited_in(step):
            result = pending.get(key)
            if step.purpose in records.TASKS and (
                task := release_text.task_of(self.release, key[1])
            ):
                state = result and release_text.state_of(task[0], result, 0.0)
                if state and state != release_text.STARTING:
                    states[task[1].noun] = state
            for service in release_text.services_in(status.spec, key):
                if result is not None:
                    states[service.name] = release_text.state_of(service, result, waited_s)
                elif service.name not in same or self._lines.has_shown(service.name):
                    state = DONE if service.mode == ServiceMode.JOB else READY
                    states[service.name] = STOPPED if key in self._stopped else state
        return dict(sorted(states.items()))

    async def _show_wait(self, waited_s: float, goal: FollowGoal) -> None:
        status, elapsed = self.release.status, f"({waited_s:.0f} s)"
        if status.phase in _NOT_BEGUN:
            if (busy := self._blocker()) is not None:
                text = f"waiting for release {busy.status.number} by {operations.author_of(busy)}"
                self._note_once(text)
                self._progress.text(text)
        elif status.phase == ReleasePhase.ROLLING_BACK:
            self._progress.text(f"rolling {self.subject} back {elapsed}")
        elif status.phase == ReleasePhase.WATCHING:
            is_live = "is live, and " if goal is FollowGoal.LIVE else ""
            title = f"{self.subject} {is_live}is being watched {elapsed}"
            self._lines.show(title, {self.subject: status.message} if status.message else {})
        elif status.phase == ReleasePhase.RELEASING and records.is_written(self.release):
            step = status.steps[status.step]
            awaited = [awaited_object(self._application, key) for key in _awaited_in(step)]
            if awaited and (now := asyncio.get_running_loop().time()) >= self._ask_at:
                self._pending = await waiting.pending_now(self._client, awaited, waited_s)
                self._ask_at = now + ASK_S_PER_OBJECT * len(awaited)
            self._lines.show(f"{self.subject} {elapsed}", self._states(step, waited_s))
        else:
            states = {"preparing": status.message} if status.message else {}
            self._lines.show(f"{self.subject} {elapsed}", states)

    def _note_once(self, text: str) -> None:
        if text not in self._noted:
            self._noted.add(text)
            self._progress.note(escapes.printable(text))

    async def _conclude(self, *, is_late: bool) -> bool:
        status = self.release.status
        if status.phase == ReleasePhase.REFUSED:
            raise ApiError(Reason.BAD_REQUEST, status.message)
        details: list[str] = []
        if status.phase in FAILING:
            self.error = release_text.describe_failure(self.release)
            details = await self._explain_failure()
        elif status.phase == ReleasePhase.SUPERSEDED:
            self.error = (
                f"a later release took over before {self.subject} had ended: {self._listing}"
            )
        elif is_late:
            await self._explain_delay()
            self.error = (
                f"{self.subject} has not ended, and continues in the cluster: {self.wait_command}"
            )
        else:
            return True
        print_error(escapes.printable(self.error))
        for line in details:
            click.echo(line, err=True)
        return False

    async def _explain_delay(self) -> None:
        status, late = self.release.status, f"is not ready after {self._timeout_s:g} s"
        if status.message and not self._pending:
            print_error(escapes.printable(f"{self.subject} {late}: {status.message}"))
        await report_pending(self._application, self.release, self._pending, late)

    async def _explain_failure(self) -> list[str]:
        release, status, application = self.release, self.release.status, self._application
        is_taken_back = records.was_rolled_back(release)
        kind, name = operations.failed_workload(release) or ("", "")
        lines = [
            f"the last state of {status.failedService}: {escapes.printable(reason)}"
            for item, result in self._pending.items()  # `why` cannot show this after a rollback.
            if is_taken_back and (item.kind.kind, item.key.name) == ("Deployment", name)
            # The failure itself describes a crash.
            if not release_text.is_ordinary(result) and result.reason_code != "ContainerExited"
            if (reason := release_text.reason_of(result)) not in status.message
        ]
        is_command = status.steps[status.failedStep].purpose == StepPurpose.COMMAND
        if kind == "Deployment" and not (is_taken_back or is_command):  # Its pods are still there.
            deployments = kinds.by_resource(records.resource_of(kind))
            lines += await diagnosis.explain(self._client, deployments, application.namespace, name)
        elif status.failedPods and not (self._log and self._log.has_lines and not name):
            command = (
                f"holdfast app logs {status.failedService} {application.flags}" if name else ""
            )
            crash = status.crash if status.HasField("crash") else None
            lines += await log_of(application, status.failedPods, FAILURE_LOG_LINES, command, crash)
        staged = [name for name in status.stagedVariables if name not in status.rotatedVariables]
        if is_taken_back and staged:
            lines.append(escapes.printable(f"These variables stay staged: {', '.join(staged)}"))
            lines.append(
                "If a database already has a new password, release it now:"
                f" holdfast app set --apply {application.flags}"
            )
        from holdfast.applications.commands.releases import data_offers

        if is_taken_back and data_offers.ran_after_backup(release):
            lines.append(
                f"Its release command may have changed data, which the backup {status.backup} has"
                " as it was. To see what restoring it would lose:"
                f" holdfast app undo --restore-data {application.flags}"
            )
        return lines


def _awaited_in(step: ReleaseStep) -> list[ObjectName]:
    """Return the workloads that must become ready or complete for a step to end."""
    if step.purpose in (StepPurpose.STOP, StepPurpose.BACKUP):
        return []
    return [(o.kind, o.name) for o in step.objects if o.awaited and o.kind != "Ingress"]


async def report_pending(
    application: ApplicationClient, release: ApplicationRelease, pending: waiting.Results, verb: str
) -> None:
    """Print why workloads are not ready, under the names of their services."""

    def name_of(item: AwaitedObject) -> str:
        services = release_text.services_in(release.status.spec, (item.kind.kind, item.key.name))
        task = release_text.task_of(release, item.key.name)
        other = f"the {task[1].noun}" if task else str(item)
        return " and ".join(each.name for each in services) or other

    await waiting.report(application.client, pending, verb, name_of)


async def log_of(
    application: ApplicationClient,
    selector: str,
    lines: int = diagnosis.LOG_LINES,
    command: str = "",
    crash: ReleaseCrash | None = None,
) -> list[str]:
    """Return the end of the log of some pods, which may be gone. `command` shows all of it.

    With `crash`, it is the log of that run. What a program prints when the rollback stops it would
    otherwise displace the cause.
    """
    request = LogSearchRequest(
        namespace=application.namespace, label_selector=selector, tail_lines=lines
    )
    if crash is not None:
        request.resource, request.name, request.container = "pods", crash.pod, crash.container
        request.until_time = crash.before.seconds
    command = command or f"holdfast logs -l {selector} --search -n {application.namespace}"
    if_empty = "its log is empty, or no longer kept"
    found = await diagnosis.search_excerpt(application.client, request, command, if_empty)
    return [*map(escapes.printable, found)]
