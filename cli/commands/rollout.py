"""`holdfast rollout`: show the status and history of rollouts, and steer or undo them."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.api.objects.rollouts import RolloutAction
from holdfast.api.rollout import status as rollout_status
from holdfast.api.rollout.history import (
    REVISION_RESOURCES,
    action_patch,
    fetch_revisions,
    outcome_of,
    pause_patch,
    pod_template,
    restart_patch,
    roll_back,
)
from holdfast.api.rollout.status import RolloutStatus
from holdfast.cli import mutation, session, shared_flags
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import selection
from holdfast.cli.input.selection import ObjectSelection, SelectedObject
from holdfast.cli.output import diagnosis, reports, write_results
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client


async def print_rollout(client: Client, item: SelectedObject, *, stay: bool) -> None:
    """Print each step until the rollout is complete. If `stay` is false, print its status once.

    Raises ApiError if the workload does not exist or exceeds its progress deadline.
    """
    from holdfast.api.rollout.watcher import watch_rollout

    printer = _RolloutPrinter(client, item)
    await watch_rollout(client, item.kind, item.namespace, item.name, printer, wait=stay)


async def explain(client: Client, item: SelectedObject) -> None:
    """Print what `holdfast why` says about a workload, if it has a problem."""
    if explanation := await diagnosis.explain(client, item.kind, item.namespace, item.name):
        click.echo("\n".join(("", *explanation)))


@dataclass(frozen=True, slots=True)
class _RolloutPrinter:
    """A `RolloutObserver` that prints to standard output."""

    client: Client
    item: SelectedObject

    def status_changed(self, status: RolloutStatus) -> None:
        click.echo(status.text)

    def pods_rejected(self, message: str) -> None:
        click.echo(f"  its pods cannot be created: {diagnosis.sanitize_line(message)}")

    def pod_blocked(self, pod: str, problem: str) -> None:
        click.echo(f"  pod/{pod}: {problem}")

    async def stalled(self) -> None:
        await explain(self.client, self.item)


@click.group("rollout")
def command() -> None:
    """Manage the rollouts of Deployments, DaemonSets and StatefulSets."""


words_argument = shared_flags.objects(metavar="[TYPE [NAME...] | TYPE/NAME...]")


def _select_workloads(
    target: ClusterTarget, words: tuple[str, ...], opts: dict[str, Any]
) -> ObjectSelection:
    """Return the selected workloads. A type alone selects all of its objects in the namespace."""
    object_selection = selection.parse(target, words, opts, bare=True)
    for resource_arg in object_selection.named:
        if resource_arg.kind.resource not in REVISION_RESOURCES:
            supported = "deployments, daemonsets and statefulsets"
            message = f"rollout works on {supported}, not on {resource_arg.kind.plural}"
            raise ApiError(Reason.BAD_REQUEST, message)
    return object_selection


@command.command("status")
@words_argument
@selection.flags
@session.flags
@click.option(
    "-w",
    "--watch",
    type=bool,
    is_flag=False,
    flag_value=True,
    default=True,
    help="Watch the rollout until it is complete. Defaults to true.",
)
@duration_option(
    "--timeout", default="0s", help="How long to wait before giving up. 0s means no limit."
)
def status(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Show the status of a rollout and what it is waiting for, until it is complete.

    Name the workload, as in `rollout status deployment/web`, or give only TYPE to select all.
    """
    object_selection, timeout = _select_workloads(target, words, opts), opts["timeout"]

    async def work(client: Client) -> None:
        workloads = await object_selection.items(client)
        if not workloads:
            raise ApiError(Reason.NOT_FOUND, f"no {object_selection.named[0].kind.plural} found")
        item = workloads[0]
        try:
            async with concurrency.timeout(timeout or None):
                for item in workloads:
                    await print_rollout(client, item, stay=opts["watch"])
        except TimeoutError:
            await explain(client, item)
            message = f'{item.kind.singular} "{item.name}" did not roll out within {timeout:g} s'
            raise ApiError(Reason.TIMEOUT, message) from None

    session.run(target, work)


@command.command("history")
@words_argument
@selection.flags
@session.flags
@click.option(
    "--revision",
    type=click.IntRange(min=0),
    default=0,
    help="Show the pod template of this revision.",
)
@reports.flag
def history(target: ClusterTarget, words: tuple[str, ...], revision: int, **opts: Any) -> None:
    """List a workload's revisions and their change causes, as in `rollout history deploy/web`."""
    object_selection = _select_workloads(target, words, opts)
    failures, items = ErrorCollector(), list[dict[str, object]]()

    async def work(client: Client) -> None:
        for item in await object_selection.items(client):
            with failures.catching():
                workload, revisions = await fetch_revisions(
                    client, item.kind, item.namespace, item.name
                )
                if opts["as_json"]:
                    items.extend(_history_json(item, workload, revisions, revision))
                    continue
                click.echo(item.full_name + (f" with revision #{revision}" if revision else ""))
                click.echo(_format_history(item, workload, revisions, revision))

    session.run(target, work)
    if opts["as_json"]:
        reports.print_items(items)
    failures.exit_if_failed()


def _template_of(snapshot: Any) -> object:
    from holdfast.api import codec

    is_patch = hasattr(snapshot, "data")
    return pod_template(snapshot) if is_patch else codec.to_json(snapshot.spec.template)


def _history_json(
    item: SelectedObject, workload: Any, revisions: list[tuple[int, Any]], revision: int
) -> list[dict[str, object]]:
    """Return `revision` with its pod template, or all revisions if it is 0."""
    if revision:
        found = rollout_status.find_revision(workload, revisions, revision, item.kind.singular)
        revisions = [(revision, found)]
    return [
        {
            "workload": item.full_name,
            "revision": number,
            "changeCause": snapshot.metadata.annotations.get(rollout_status.CHANGE_CAUSE),
            "outcome": outcome_of(snapshot) or None,
        }
        | ({"template": _template_of(snapshot)} if revision else {})
        for number, snapshot in revisions
    ]


def _format_history(
    item: SelectedObject, workload: Any, revisions: list[tuple[int, Any]], revision: int
) -> str:
    """Return the pod template of `revision` as YAML, or a table of all revisions if it is 0."""
    from holdfast.api import codec

    if revision:
        snapshot = rollout_status.find_revision(workload, revisions, revision, item.kind.singular)
        return codec.dump_yaml(_template_of(snapshot)).rstrip("\n")
    rows = [
        [str(number), snapshot.metadata.annotations.get(rollout_status.CHANGE_CAUSE, "<none>")]
        for number, snapshot in revisions
    ]
    header = ["REVISION", "CHANGE-CAUSE"]
    outcomes = [outcome_of(snapshot) for _, snapshot in revisions]
    if any(outcomes):
        header.append("OUTCOME")
        for row, outcome in zip(rows, outcomes, strict=True):
            row.append(diagnosis.sanitize_line(outcome) or "<none>")
    return "\n".join(format_table(header, rows))


@command.command("undo")
@words_argument
@selection.flags
@session.flags
@click.option(
    "--to-revision",
    type=click.IntRange(min=0),
    default=0,
    help="Revision to roll back to. Defaults to 0, the previous revision.",
)
@shared_flags.server_dry_run
def undo(target: ClusterTarget, words: tuple[str, ...], to_revision: int, **opts: Any) -> None:
    """Roll a workload back to a previous revision, as in `rollout undo deployment/web`."""
    object_selection, dry_run = _select_workloads(target, words, opts), opts["dry_run"]
    failures = ErrorCollector()

    async def work(client: Client) -> None:
        for item in await object_selection.items(client):
            with failures.catching():
                outcome = await _undo(client, item, to_revision, dry_run == "server")
                click.echo(f"{item.full_name} {outcome}{write_results.DRY_RUNS[dry_run]}")

    session.run(target, work, "kubectl-rollout")
    failures.exit_if_failed()


async def _undo(client: Client, item: SelectedObject, to_revision: int, dry_run: bool) -> str:
    """Roll a workload back and return the result for printing."""
    revision, changed = await roll_back(
        client, item.kind, item.namespace, item.name, to_revision, dry_run=dry_run
    )
    if not changed:
        return f"skipped rollback (current template already matches revision {revision})"
    return "rolled back"


def _register_patch_command(verb: str, past_tense: str, text: str, change: mutation.Change) -> None:
    """Register the subcommand `verb`, which patches each selected workload with `change`.

    `past_tense` is the word to print for each workload, and `text` is the subcommand's help.
    """

    @command.command(verb, help=text)
    @words_argument
    @session.flags
    @mutation.flags
    def subcommand(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
        object_selection = _select_workloads(target, words, opts)
        mutation.run(target, object_selection, change, opts, past_tense, "kubectl-rollout")


def _restart(_kind: Kind, workload: Any) -> dict[str, Any]:
    return restart_patch(workload, datetime.now(UTC))


def _pause_change(paused: bool) -> mutation.Change:
    return lambda kind, deployment: pause_patch(kind, deployment, paused=paused)


def _action_change(action: RolloutAction) -> mutation.Change:
    return lambda kind, workload: action_patch(kind, workload, action)


@command.command("promote")
@words_argument
@session.flags
@mutation.flags
@click.option(
    "--full",
    is_flag=True,
    help="Skip all remaining steps and checks. This also forces a revision that was rolled back.",
)
def promote(target: ClusterTarget, words: tuple[str, ...], full: bool, **opts: Any) -> None:
    """End the present canary step or rollback window, as in `rollout promote deployment/web`."""
    change = _action_change(RolloutAction.PROMOTE_FULL if full else RolloutAction.PROMOTE)
    object_selection = _select_workloads(target, words, opts)
    mutation.run(target, object_selection, change, opts, "promoted", "kubectl-rollout")


_register_patch_command(
    "abort",
    "aborted",
    "Return to the last good revision without changing the spec, as in `rollout abort deploy/web`.",
    _action_change(RolloutAction.ABORT),
)
_register_patch_command(
    "retry",
    "retried",
    "Roll out a revision again after a rollback, as in `rollout retry deployment/web`.",
    _action_change(RolloutAction.RETRY),
)
_register_patch_command(
    "restart",
    "restarted",
    "Restart a workload by replacing its pods, as in `rollout restart deployment/web`.",
    _restart,
)
_register_patch_command(
    "pause",
    "paused",
    "Pause the rollout of deployment/NAME. Changes take effect once it is resumed.",
    _pause_change(True),
)
_register_patch_command(
    "resume", "resumed", "Resume the paused rollout of deployment/NAME.", _pause_change(False)
)
