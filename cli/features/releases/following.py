"""Make a release, and report its progress until it has succeeded or has been rolled back.

The leader carries the release out, so nothing here is needed for it to end well. Results go to
standard output, and progress and errors to standard error.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterable
from typing import TYPE_CHECKING

import click

from holdfast.api import escapes, kinds
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import tolerating
from holdfast.api.features.releases import changes, records
from holdfast.api.features.releases.publishing import (
    POLL_S,
    TRANSIENT,
    Drafter,
    Publication,
    ReleaseClient,
)
from holdfast.api.features.releases.records import (
    ObjectChange,
    ObjectName,
    ReleasePhase,
    StepPurpose,
    StoredRelease,
)
from holdfast.api.rpc.v1.log_search_pb2 import LogSearchRequest
from holdfast.cli import session
from holdfast.cli.apply import waiting
from holdfast.cli.apply.waiting import AwaitedObject
from holdfast.cli.failures import ErrorCollector, print_error
from holdfast.cli.output import diagnosis, write_results
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.client import Client

WRITES_S = 30.0
"""How long to wait for the leader to write a step, or to take it back, whatever the timeout."""
FAILURE_LOG_LINES = 50
"""How much of a failure's log is shown. Ruby, Java and Node print the stack after the error."""


async def publish(
    releases: ReleaseClient,
    drafter: Drafter,
    timeout_s: float | None,
    failures: ErrorCollector,
    *,
    is_supervised: bool = True,
    prints_lines: bool = True,
) -> Publication:
    """Make a release, and follow it if the leader carries it out. A failure is counted.

    `timeout_s` limits the wait for each step, and that for the rollback window.
    """
    publication = await releases.publish(
        drafter, timeout_s=timeout_s, report=_note, is_supervised=is_supervised
    )
    draft, release = publication
    for warning in draft.warnings:
        session.warn(warning)
    is_own = release is not None and any(map(changes.is_material, draft.changes))
    unprinted = [each for each in draft.changes if prints_lines]
    if not is_own:
        # The client has written them, and has reported each deletion when it was complete.
        is_reported = draft.before_writes is not None
        print_changes(each for each in unprinted if each.after is not None or not is_reported)
    if release is not None and (is_own or is_supervised):
        follower = _Follower(releases, release, unprinted if is_own else [], timeout_s)
        if not await follower.run():
            failures.count += 1
    return publication


def print_changes(written: Iterable[ObjectChange], dry_run: str = "none") -> None:
    """Print a result line for each change."""
    for change in written:
        click.echo(_format_change(change, dry_run))


def awaited_objects(
    releases: ReleaseClient, written: Iterable[ObjectChange]
) -> list[AwaitedObject]:
    """Return the objects that exist after some changes, for `waiting.wait_until_ready`."""
    return [awaited_object(releases, change.key) for change in written if change.after is not None]


def awaited_object(releases: ReleaseClient, key: ObjectName) -> AwaitedObject:
    """Return one of an application's objects, for `waiting.wait_until_ready`."""
    resource = records.resource_of(key[0])
    return AwaitedObject(kinds.by_resource(resource), BulkKey(resource, releases.namespace, key[1]))


async def print_log(
    releases: ReleaseClient, selector: str, lines: int = diagnosis.LOG_LINES
) -> None:
    """Print the end of the log of some of an application's pods, which may be gone."""
    request = LogSearchRequest(
        namespace=releases.namespace, label_selector=selector, tail_lines=lines
    )
    arguments, if_empty = f"-l {selector}", "its log is empty, or no longer kept"
    for line in await diagnosis.search_excerpt(releases.client, request, arguments, if_empty):
        _note(line)


def _format_change(change: ObjectChange, dry_run: str = "none") -> str:
    kind = kinds.by_resource(change.resource)
    return write_results.format_line(kind, change.name, changes.verb_of(change), dry_run)


def _note(text: str) -> None:
    click.echo(escapes.printable(text), err=True)


class _Follower:
    """Follows one release."""

    def __init__(
        self,
        releases: ReleaseClient,
        release: StoredRelease,
        unprinted: list[ObjectChange],
        timeout_s: float | None,
    ) -> None:
        self._releases, self._release, self._plan = releases, release, release.plan()
        self._unprinted = unprinted
        self._timeout_s = math.inf if timeout_s is None else timeout_s
        self._subject = f"release {release.info.number}"
        self._announced = 0  # the number of steps whose writes have been reported
        self._pending: waiting.Results = {}

    @property
    def _client(self) -> Client:
        return self._releases.client

    async def run(self) -> bool:
        """Return whether the release has succeeded. If not, the reasons are printed."""
        clock = asyncio.get_running_loop().time
        async with StatusLine(self._subject) as progress:
            position, since = self._position(), clock()
            while True:
                with tolerating(*TRANSIENT):
                    await self._poll(progress, clock() - since)
                if position != self._position():
                    position, since = self._position(), clock()
                if self._release.state.is_finished or clock() - since >= self._limit_s():
                    break
                await asyncio.sleep(POLL_S)
        return await self._report()

    def _position(self) -> object:
        state = self._release.state
        return state.phase, state.step, state.is_written, state.is_live, state.stopping

    def _limit_s(self) -> float:
        state = self._release.state
        if state.phase is ReleasePhase.ROLLING_BACK or not state.is_written:
            return max(self._timeout_s, WRITES_S)
        return self._timeout_s

    async def _poll(self, progress: StatusLine, waited_s: float) -> None:
        before = self._release.state
        self._release = await self._releases.refresh(self._release)
        state = self._release.state
        has_failed = state.phase in (ReleasePhase.ROLLING_BACK, ReleasePhase.FAILED)
        # A step that has a culprit was written, even if it failed before it was seen to be.
        is_written = bool(state.culprit) if has_failed else state.is_written
        while self._announced < state.step + is_written:
            await self._announce(progress, self._announced)
            self._announced += 1
        if state.stopping and not before.stopping:
            _note(f"{self._subject} {state.awaited_stop}")
        if has_failed:
            progress.text(f"rolling {self._subject} back")
        elif state.is_live and not before.is_live and not state.is_finished:
            _note(f"{self._subject} is live. The cluster watches it, also if you press Ctrl-C.")
            progress.text(f"watching {self._subject}")
            self._pending = {}
        elif state.is_written and not (state.is_live or state.is_finished):
            awaited = [
                awaited_object(self._releases, key) for key in self._plan.steps[state.step].awaited
            ]
            pending = await waiting.pending_now(self._client, awaited, waited_s)
            waiting.show_pending(progress, self._pending, pending, len(awaited), waited_s)
            self._pending = pending

    async def _announce(self, progress: StatusLine, index: int) -> None:
        """Report that a step has been written, and so that the one before it has ended."""
        step, self._pending = self._plan.steps[index], {}
        if index and (previous := self._plan.steps[index - 1]).purpose is StepPurpose.COMMAND:
            _note("the release command has succeeded")
            for _, job in previous.awaited:
                await print_log(self._releases, f"batch.kubernetes.io/job-name={job}")
        if step.purpose is StepPurpose.BACKUP:
            _note(f"taking the backup {self._release.state.backup}")
            return
        if step.purpose is StepPurpose.COMMAND:
            _note(f"running the release command in job/{step.changes[-1].name}")
            return
        keys, is_last = {change.key for change in step.changes}, step is self._plan.steps[-1]
        for change in [each for each in self._unprinted if is_last or each.key in keys]:
            self._unprinted.remove(change)
            progress.echo(_format_change(change))

    async def _report(self) -> bool:
        state, releases = self._release.state, self._releases
        if state.phase is ReleasePhase.SUCCEEDED:
            _note(f"{self._subject} has succeeded")
            return True
        command = f"holdfast app releases -a {releases.name} -n {releases.namespace}"
        if state.phase is ReleasePhase.SUPERSEDED:
            print_error(f"a later release took over before {self._subject} had ended: {command}")
        elif state.phase is ReleasePhase.RELEASING:
            await waiting.report(
                self._client, self._pending, f"is not ready after {self._timeout_s:g} s"
            )
            print_error(f"{self._subject} has not ended, and continues in the cluster: {command}")
        else:
            await self._report_failure()
        return False

    async def _report_failure(self) -> None:
        state = self._release.state
        outcome = "was rolled back" if state.is_finished else "is being rolled back"
        outcome = "has failed" if self._plan.is_first else outcome
        print_error(escapes.printable(f"{self._subject} {outcome}: {state.message}"))
        kind, _, name = state.culprit.partition("/")
        for item, result in self._pending.items():  # `why` cannot show this after a rollback.
            if (
                item.key.name == name
                and kind == "Deployment"
                and not self._plan.is_first
                and result.reason.removeprefix("rolled back: ") not in state.message
            ):
                _note(f"the last state of {item}: {result.reason}")
        if self._plan.is_first and kind == "Deployment":  # Its pods are still there.
            deployments = kinds.by_resource(records.resource_of(kind))
            for line in await diagnosis.explain(
                self._client, deployments, self._releases.namespace, name
            ):
                click.echo(line, err=True)
        elif state.pods:
            await print_log(self._releases, state.pods, FAILURE_LOG_LINES)
        done = [step.purpose for step in self._plan.steps[: state.step]]
        if StepPurpose.BACKUP in done and not self._plan.is_first:
            releases = self._releases
            undo = f"holdfast app undo --restore-data -a {releases.name} -n {releases.namespace}"
            _note(
                f"Its release command may have changed data, which the backup {state.backup} has as"
                f" it was. To see what restoring it would lose: {undo}"
            )
