"""`holdfast compose rm`, which removes the services that are stopped."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import invocation, service_selection
from holdfast.applications.commands.images import progress
from holdfast.applications.model import inventory, names
from holdfast.applications.operations import containers
from holdfast.cli import confirmation
from holdfast.cli.output import deleted_volumes

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


@click.command("rm")
@invocation.services_argument
@click.option("-f", "--force", is_flag=True, help="Do not ask for confirmation.")
@click.option("-s", "--stop", is_flag=True, help="Stop the services first.")
@click.option("-v", "--volumes", is_flag=True, help="Also delete their anonymous volumes.")
@invocation.changing_project
async def command(
    cluster: ApplicationClient, services: Sequence[str], *, force: bool, stop: bool, volumes: bool
) -> None:
    """Remove stopped services, so that only `up` starts them again. Their named volumes stay."""
    from holdfast.applications.commands.compose import service_lifecycle
    from holdfast.applications.operations import removal

    selection = await service_selection.select_active(cluster, services)
    chosen = [
        each
        for each in selection.chosen
        if service_lifecycle.is_created(selection, each)
        if stop or each.is_idle
    ]
    if not chosen:
        click.echo("No stopped containers", err=True)
        return
    owners = {each.key: each.name for each in chosen}
    for mate in (each for each in selection.deployed if each.key in owners and each not in chosen):
        raise click.UsageError(f"{owners[mate.key]} and {mate.name} share a pod: name both")
    removed = [
        containers.name_of(cluster.name, service, number)
        for service in chosen
        for number in range(1, max(1, len(selection.replicas(service))) + 1)
    ]
    announcement = f"Going to remove {', '.join(removed)}"
    if force:
        click.echo(announcement)
    else:
        confirmation.confirm(announcement, yes=False, action="remove them", flag="--force")
    if stop:
        await service_lifecycle.stop(selection._replace(chosen=chosen), None)
    live = inventory.listed(await cluster.objects((names.CLAIM, "Secret")))
    scope = removal.RemovalScope(
        services={each.workload.service for each in chosen},
        with_data=volumes,
        is_partial=True,
        spared={
            (each.kind, each.name)
            for each in live
            if each.is_variables or (each.kind == names.CLAIM and not each.service)
        },
    )
    doomed = (await removal.plan(cluster, scope)).doomed if volumes else ()
    claims = [each.name for each in doomed if each.kind == names.CLAIM]
    forecast = await deleted_volumes.of_claims(cluster.client, {cluster.namespace: claims})
    result = await removal.remove(cluster, scope)
    if result.unstopped:
        raise click.ClickException(removal.describe_unstopped(result.unstopped))
    for name in removed:
        progress.report("Container", name, "Removed")
    for line in forecast.lines:
        click.echo(line, err=True)
