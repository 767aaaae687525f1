"""`holdfast wait`: watch objects until they meet conditions such as `--for=condition=Ready`."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.cli import session, shared_flags
from holdfast.cli.input import selection, wait_conditions
from holdfast.cli.input.selection import SelectedObject
from holdfast.cli.input.wait_conditions import WaitCondition
from holdfast.cli.output import printer
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import parse_timeout
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client

EXPLAINED_MAX = 3
"""The maximum number of objects that are diagnosed after a timeout."""


@click.command("wait")
@shared_flags.objects(metavar="[TYPE [NAME...] | TYPE/NAME...]")
@selection.flags
@session.flags
@click.option(
    "--for",
    "texts",
    multiple=True,
    required=True,
    help=f"Condition to wait for: {wait_conditions.FORMS}. May be repeated.",
)
@click.option(
    "--timeout",
    type=parse_timeout,
    metavar="DURATION",
    default="30s",
    help="How long to wait before giving up. 0s checks once, and a negative value means no limit.",
)
def command(
    target: ClusterTarget, words: tuple[str, ...], texts: tuple[str, ...], **opts: Any
) -> None:
    """Wait for a condition on resources, given as TYPE/NAME…, TYPE -l SELECTOR or -f FILE."""
    conditions = wait_conditions.parse(texts)
    object_selection = selection.parse(target, words, opts)

    async def work(client: Client) -> None:
        selected = await object_selection.items(client)
        if not selected and not any(condition.is_deletion for condition in conditions):
            raise ApiError(Reason.NOT_FOUND, "no matching resources found")
        if opts["timeout"] == 0:
            await _check_once(client, selected, conditions)
        else:
            await _await_all(client, selected, conditions, opts["timeout"])

    session.run(target, work)


async def _await_all(
    client: Client,
    selected: list[SelectedObject],
    conditions: list[WaitCondition],
    timeout_s: float | None,
) -> None:
    """Wait until every object has met the conditions in order, printing each object that has.

    Raises ApiError: Timeout naming the remaining objects, or NotFound if one is deleted.
    """
    from holdfast.api.bulk import object_watch

    pending = dict.fromkeys(selected, 0)  # How many conditions each object has met.

    items = {item.key: item for item in selected}

    async def watch_group(keys: list[BulkKey]) -> None:
        """Wait until all of these objects have met the conditions."""
        unfinished = dict.fromkeys(keys)
        async for object_key, message in object_watch.watch_objects(client, unfinished):
            item = items[object_key]
            tree = None if message is None else printer.to_json(item.kind, message)
            pending[item] += wait_conditions.count_met(conditions[pending[item] :], tree)
            if pending[item] == len(conditions):
                del pending[item], unfinished[object_key]
                progress.echo(f"{item.full_name} condition met")
                progress.text(_waiting_for(pending, conditions))
                if not unfinished:
                    return
            elif tree is None and not conditions[pending[item]].allows_absence:
                raise ApiError(Reason.NOT_FOUND, f'{item.kind.resource} "{item.name}" not found')

    async with StatusLine(_waiting_for(pending, conditions)) as progress:
        try:
            async with concurrency.timeout(timeout_s):
                await asyncio.gather(*map(watch_group, object_watch.group_by_watch(items)))
        except TimeoutError:
            names = ", ".join(
                f"{conditions[met_count].text} of {item.full_name}"
                for item, met_count in pending.items()
            )
            message = f"timed out after {timeout_s:g} s waiting for {names}"
            raise await _timeout_error(client, message, [*pending]) from None


async def _timeout_error(client: Client, message: str, pending: list[SelectedObject]) -> ApiError:
    """Return a timeout error with a diagnosis of each of the first few objects in `pending`."""
    from holdfast.cli.output import diagnosis

    diagnoses = await asyncio.gather(
        *(
            diagnosis.explain(client, each.kind, each.namespace, each.name)
            for each in pending[:EXPLAINED_MAX]
        )
    )
    return ApiError(
        Reason.TIMEOUT, "\n".join((message, *(line for each in diagnoses for line in each)))
    )


async def _check_once(
    client: Client, selected: list[SelectedObject], conditions: list[WaitCondition]
) -> None:
    """Evaluate the conditions once, for --timeout=0s."""
    from holdfast.api.bulk import lookups

    existing = await lookups.get_existing(client, (item.key for item in selected))
    for item in selected:
        message = existing.get(item.key)
        if message is None and not conditions[0].allows_absence:
            raise not_found(item.kind.resource, item.name)
        tree = None if message is None else printer.to_json(item.kind, message)
        met_count = wait_conditions.count_met(conditions, tree)
        if met_count < len(conditions):
            text = f"{conditions[met_count].text} does not hold for {item.full_name}"
            raise await _timeout_error(client, text, [item])
        click.echo(f"{item.full_name} condition met")


def _waiting_for(pending: dict[SelectedObject, int], conditions: list[WaitCondition]) -> str:
    return (
        f"waiting for {', '.join(condition.text for condition in conditions)}: {len(pending)} left"
    )
