"""What `holdfast restore` does before and after it writes a plan's objects.

The functions that take a client raise ApiError.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.api import codec
from holdfast.api.advice.recovery_steps import shell_line
from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.backups import backups, restores
from holdfast.api.features.backups.restore import replacement, resumption
from holdfast.api.features.backups.restore.objects import NAMESPACES, RestoreScope, annotation
from holdfast.api.features.backups.restore.plan import (
    WRITES,
    RestoreAction,
    RestoreItem,
    RestorePlan,
    unrestored_claims,
)
from holdfast.api.features.backups.restore.storage import is_being_restored
from holdfast.cli.progress import StatusLine
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.client import Client

NAMED_MAX = 10


async def check(client: Client, plan: RestorePlan) -> None:
    """Refuse a plan that replaces a claim, if that would lose something for good."""
    await replacement.check(client, _replaced(plan))


async def remove_replaced_claims(client: Client, plan: RestorePlan) -> None:
    """Delete the claims that the plan creates again, once the cluster accepts their successors."""
    for item in (item for item in plan.items if item.replaces is not None):
        successor = codec.from_json(PersistentVolumeClaim, item.tree)[0]
        with tolerating(Reason.ALREADY_EXISTS):
            await client.create(item.key.resource, successor, item.key.namespace, dry_run=True)
    if doomed := _replaced(plan):
        async with StatusLine("stopping the pods of the claims that are replaced"):
            await replacement.remove(client, doomed)


async def restart_stateful_sets(client: Client, plan: RestorePlan) -> None:
    """Start the pods that this run or an interrupted one has stopped, now that all claims exist."""
    for namespace in sorted({i.key.namespace for i in plan.items if i.data_bytes is not None}):
        with tolerating(Reason.FORBIDDEN):  # Then this user has not stopped any.
            await replacement.scale_up(client, namespace)


def point_to_resumption(plan: RestorePlan, scope: RestoreScope) -> None:
    """Print how the backups go on, if the restore has left them suspended."""
    is_whole = not (scope.namespaces or scope.only)
    if any(
        (
            item.key.resource == backups.SCHEDULES
            and not annotation(item.tree, resumption.WAS_SUSPENDED)
        )
        or (is_whole and item.key.resource == NAMESPACES and annotation(item.tree, backups.OFFER))
        for item in plan.with_action(*WRITES)
    ):
        click.echo(
            "The backups are suspended, because the original may still run. If it does not, resume"
            f" them: {resumption.COMMAND}"
        )


def report_kept_claims(plan: RestorePlan) -> None:
    """Name the claims that keep their data. Raises ApiError if nothing was restored at all (I17).

    It is no error if an earlier run restored them all, because that run may have been interrupted.
    """
    kept = unrestored_claims(plan)
    earlier = [i for i in plan.with_action(RestoreAction.RESTORED) if i.data_bytes is not None]
    complete = [item for item in earlier if not is_being_restored(item.existing or {})]
    if not (listed := kept + complete):
        return
    names = phrases.join_first([f"{i.key.namespace}/{i.key.name}" for i in listed], NAMED_MAX)
    commands = "".join(f"\n  {_replacement_command(plan, item)}" for item in listed[:NAMED_MAX])
    text = f"did not change the data of {names}. To replace it with that of the backup:{commands}"
    if kept and not plan.with_action(*WRITES) and len(complete) == len(earlier):
        raise ApiError(Reason.ALREADY_EXISTS, f"nothing was restored, and this run {text}")
    click.echo(f"This run {text}")


def _replacement_command(plan: RestorePlan, item: RestoreItem) -> str:
    namespace, _, claim = annotation(item.tree, restores.SOURCE_CLAIM).partition("/")
    words = ["holdfast", "restore", item.origin or plan.backup, "-n", namespace, "--claim", claim]
    words += ["--to-namespace", item.key.namespace] if item.key.namespace != namespace else []
    return shell_line(*words, restores.REPLACE_FLAG)


def _replaced(plan: RestorePlan) -> list[PersistentVolumeClaim]:
    trees = (item.replaces for item in plan.items if item.replaces is not None)
    return [codec.from_json(PersistentVolumeClaim, tree)[0] for tree in trees]
