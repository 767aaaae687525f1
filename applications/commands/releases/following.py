"""Request a release, and report its plan, its progress and its result.

Every command that starts a release ends in `change`, or in `carry_out` if it has more to do. A
release that has not begun is withdrawn if its author stops waiting. The plan and the URLs go to
standard output, and progress and errors to standard error.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator, Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.errors import ApiError
from holdfast.applications.commands.releases import release_text
from holdfast.applications.commands.releases.follower import (
    FollowGoal,
    ReleaseFollower,
    awaited_object,
)
from holdfast.applications.commands.releases.follower import log_of as log_of
from holdfast.applications.commands.releases.release_flags import ChangeOptions as ChangeOptions
from holdfast.applications.model import objects, records
from holdfast.applications.model.names import API_VERSIONS
from holdfast.applications.model.records import ReleasePhase, StepPurpose
from holdfast.cli.apply import waiting
from holdfast.cli.failures import ErrorCollector, print_error
from holdfast.cli.output import reports
from holdfast.system.process import concurrency
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.requests import ReleaseRequest
    from holdfast.applications.operations.client import ApplicationClient

WITHDRAWAL_S = 5.0
"""How long Ctrl-C waits for the cluster to delete a release that has not begun."""


class ReleaseOutcome(NamedTuple):
    """A request that has been released, or that had nothing to change."""

    release: ApplicationRelease
    objects: Sequence[ObjectName]
    """The objects that the application has now."""

    def report(self) -> None:
        """Print that the release has succeeded, when nothing can fail any more."""
        if _has_succeeded(self.release):
            click.echo(f"release {self.release.status.number} has succeeded", err=True)


async def change(
    application: ApplicationClient, request: ReleaseRequest, options: ChangeOptions
) -> None:
    """Release a request as the flags say. Exit with 1 unless it gets as far as they ask."""
    request.spec.options.allowDetach = options.allow_detach
    if options.message:
        request.spec.message = options.message
    if options.dry_run:
        from holdfast.applications.commands.releases import dry_runs

        await dry_runs.show(application, request, options)
        return
    goal = FollowGoal.LIVE if options.is_text and _is_interactive() else FollowGoal.ENDED
    stream = "stdout" if options.is_text else "stderr"
    async with _submitted(application, request, options.timeout or None, stream) as follower:
        await _report(application, follower, FollowGoal.BEGUN if options.detach else goal, options)


async def wait_for(
    application: ApplicationClient, release: ApplicationRelease, options: ChangeOptions
) -> None:
    """Follow an earlier request to its end, and exit as the command that made it would have."""
    stream = "stdout" if options.is_text else "stderr"
    follower = ReleaseFollower(
        application, release, options.timeout or None, is_author=False, plan_stream=stream
    )
    await _report(application, follower, FollowGoal.ENDED, options)


async def carry_out(
    application: ApplicationClient,
    request: ReleaseRequest,
    timeout_s: float | None,
    *,
    prints_lines: bool = True,
) -> ReleaseOutcome | None:
    """Submit a release and follow it to its end. If it fails, print the reasons and return None.

    `prints_lines` is about its plan. Raises ApiError if the release is refused, or if its turn does
    not come.
    """
    stream = "stdout" if prints_lines else ""
    async with _submitted(application, request, timeout_s, stream) as follower:
        if not await follower.follow(FollowGoal.ENDED):
            return None
    return ReleaseOutcome(follower.release, _objects_of(follower.requested))


async def wait_until_ready(
    application: ApplicationClient,
    keys: Iterable[ObjectName],
    timeout_s: float | None,
    *,
    trusts_starts: bool = False,
) -> None:
    """Exit with 1, and print why, unless some of an application's objects become ready."""
    awaited = [awaited_object(application, key) for key in keys]
    if not await waiting.wait_until_ready(
        application.client, awaited, timeout_s, ErrorCollector(), trusts_starts=trusts_starts
    ):
        raise click.exceptions.Exit(1)


def _is_interactive() -> bool:
    """Return whether a person is watching the command.

    A CI job must learn of a rollback, also where its runner gives it a terminal.
    """
    is_ci = os.environ.get("CI", "").lower() not in ("", "0", "false")
    return sys.stdout.isatty() and sys.stderr.isatty() and not is_ci


@contextlib.asynccontextmanager
async def _submitted(
    application: ApplicationClient, request: ReleaseRequest, timeout_s: float | None, stream: str
) -> AsyncIterator[ReleaseFollower]:
    release = await application.submit(request)
    follower = ReleaseFollower(application, release, timeout_s, plan_stream=stream)
    try:
        yield follower
    except asyncio.CancelledError:
        with contextlib.suppress(ApiError, TimeoutError):
            async with concurrency.timeout(WITHDRAWAL_S):
                if await application.withdraw(release.metadata.name):
                    click.echo("the release had not begun, so nothing was changed", err=True)
                elif not records.is_finished(follower.release):
                    text = f"{follower.subject} continues in the cluster: {follower.wait_command}"
                    click.echo(text, err=True)
        raise


async def _report(
    application: ApplicationClient,
    follower: ReleaseFollower,
    goal: FollowGoal,
    options: ChangeOptions,
) -> None:
    """Follow a release, and print its result. The JSON is printed however the release ends."""

    def print_json(urls: Sequence[str], error: str) -> None:
        if options.as_json:
            reports.print_json(
                release_text.to_json(follower.release, application.name, urls, error)
            )

    try:
        urls, error = await _see_through(application, follower, goal, options)
    except ApiError as refusal:
        print_json((), refusal.message)
        raise
    print_json(urls, error)
    if error:
        raise click.exceptions.Exit(1)
    if urls and options.is_text:
        click.echo("\n".join(urls))


async def _see_through(
    application: ApplicationClient,
    follower: ReleaseFollower,
    goal: FollowGoal,
    options: ChangeOptions,
) -> tuple[Sequence[str], str]:
    """Return the application's URLs, and the error that has been printed, if any."""
    if not await follower.follow(goal):
        return (), follower.error
    if goal is FollowGoal.BEGUN and not records.is_finished(follower.release):
        state = "has begun" if follower.release.status.number else "waits for its turn"
        click.echo(f"{follower.subject} {state}, and continues in the cluster.", err=True)
        click.echo(f"To wait for its result: {follower.wait_command}", err=True)
        return (), ""
    from holdfast.applications.commands.releases import serving

    # The role `view`, which may wait for a release, may not list Secrets.
    found = await application.objects(API_VERSIONS if options.manifests else serving.KINDS)
    live = {key: found[key] for key in _objects_of(follower.requested) if key in found}
    if options.manifests is not None:
        from holdfast.applications.commands.releases import dry_runs

        dry_runs.print_objects(application, map(objects.tree_of, live.values()), options)
    # Only a deploy answers for all of the application. A later release may have changed that.
    spec = follower.requested.spec
    is_whole = spec.HasField("description") and not spec.options.unwatched
    is_whole = (
        is_whole and goal is not FollowGoal.BEGUN and not await _is_past(application, follower)
    )
    check = serving.ServingCheck(application, follower.requested, live, options.timeout or None)
    shortcoming = await check.run(waits=is_whole)
    # It may have failed during that wait.
    if not records.is_finished(follower.release) and not await follower.follow(goal):
        return (), follower.error
    if spec.HasField("description"):
        await _print_ports(application, follower.requested)
    return check.urls, _print_result(follower, shortcoming)


async def _print_ports(application: ApplicationClient, release: ApplicationRelease) -> None:
    """Say where the ports are. The last lines of standard output are left to the URLs."""
    services = release.status.spec.services or release.spec.description.services
    if not any(port.hostPort or port.nodePort for each in services for port in each.ports):
        return
    from holdfast.api.rpc.v1.applications_pb2 import REPORT_NODE_PORTS
    from holdfast.applications.commands.releases import port_text
    from holdfast.applications.operations import status

    report = await status.report(application, REPORT_NODE_PORTS, omit_forbidden=True)
    for line in port_text.lines(report.ports, application.flags):
        click.echo(escapes.printable(line), err=True)


async def _is_past(application: ApplicationClient, follower: ReleaseFollower) -> bool:
    current = records.in_effect(await application.history())
    return current is not None and 0 < follower.release.status.number < current.status.number


def _print_result(follower: ReleaseFollower, shortcoming: str) -> str:
    """Print the last sentences about a release that has not failed, and return the error or ""."""
    is_watched = follower.release.status.phase == ReleasePhase.WATCHING
    result = f"{follower.subject} {'is live' if is_watched else 'has succeeded'}"
    if follower.release.status.phase == ReleasePhase.UNCHANGED:
        result = "nothing needs to change"
    error = f"{result}, but {shortcoming}" if shortcoming else ""
    if error:
        print_error(escapes.printable(error))
    elif not is_watched:
        click.echo(result, err=True)
    if is_watched:
        watch = "The cluster goes on watching it."
        click.echo(watch if error else f"{result}. {watch}", err=True)
        click.echo(f"To wait for its result: {follower.wait_command}", err=True)
    return error


def _has_succeeded(release: ApplicationRelease) -> bool:
    """Return whether a release has succeeded, and has shown that its pods work.

    A release that has only written its objects says nothing about whether they work.
    """
    rollouts = (step for step in release.status.steps if step.purpose != StepPurpose.STOP)
    has_waited = any(item.awaited for step in rollouts for item in step.objects)
    is_proven = has_waited or not release.spec.options.unwatched
    return release.status.phase == ReleasePhase.SUCCEEDED and is_proven


def _objects_of(release: ApplicationRelease) -> list[ObjectName]:
    """Return the objects that an application has after a release."""
    lasting = StepPurpose.PREPARE, StepPurpose.ROLLOUT
    items = (o for step in release.status.steps if step.purpose in lasting for o in step.objects)
    return [*dict.fromkeys((item.kind, item.name) for item in items if item.verb != "deleted")]
