"""`holdfast scale`: set the number of replicas through the scale subresource."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.bulk import batching, calls
from holdfast.api.errors import ApiError, Reason
from holdfast.cli import session, shared_flags
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import selection
from holdfast.cli.input.selection import SelectedObject
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


@click.command("scale")
@shared_flags.objects(metavar="[TYPE [NAME...] | TYPE/NAME...]")
@selection.flags
@session.flags
@click.option(
    "--replicas", type=click.IntRange(min=0), required=True, help="The new number of replicas."
)
@click.option(
    "--current-replicas",
    type=int,
    help="Scale only if the current number of replicas equals this value.",
)
@write_results.dry_run_flag
def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Set the number of replicas of workloads, given as TYPE/NAME…, TYPE -l SELECTOR or -f FILE."""
    object_selection = selection.parse(target, words, opts)
    for resource_arg in object_selection.named:
        if "scale" not in resource_arg.kind.subresources:
            raise ApiError(Reason.BAD_REQUEST, f"{resource_arg.kind.plural} cannot be scaled")
    failures = ErrorCollector()
    dry_run = opts["dry_run"]
    body = json.dumps({"spec": {"replicas": opts["replicas"]}}).encode()

    async def work(client: Client) -> None:
        async def scale_object(item: SelectedObject) -> None:
            await _check_current_replicas(client, item, opts["current_replicas"])
            if dry_run != "client":
                server_dry_run = dry_run == "server"
                await client.patch(
                    *item.where, "merge", body, subresource="scale", dry_run=server_dry_run
                )

        selected = await object_selection.items(client)
        for chunk in batching.split_batches(selected, lambda item: item.key):
            results = await calls.gather_results(map(scale_object, chunk))
            for item, result in zip(chunk, results, strict=True):
                if result is None:
                    click.echo(write_results.format_line(item.kind, item.name, "scaled", dry_run))
                else:
                    failures.record(result)

    session.run(target, work, "kubectl-scale")
    failures.exit_if_failed()


async def _check_current_replicas(
    client: Client, item: SelectedObject, expected_replicas: int | None
) -> None:
    """Raise ApiError (Conflict) if the precondition --current-replicas does not hold."""
    if expected_replicas is None:
        return
    scale = await client.get(*item.where, subresource="scale")
    if scale.spec.replicas != expected_replicas:
        current = scale.spec.replicas
        message = (
            f"{item.full_name} has {current} replicas, not --current-replicas={expected_replicas}"
        )
        raise ApiError(Reason.CONFLICT, message)
