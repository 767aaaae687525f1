"""`holdfast compose stop`, `start` and `restart`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import invocation, service_selection
from holdfast.applications.model import names
from holdfast.cli import session, waits
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient

_NAMED_MAX = 5


@click.command("stop")
@invocation.services_argument
@invocation.timeout_flag
@invocation.changing_project
async def stop(cluster: ApplicationClient, services: Sequence[str], grace_s: int | None) -> None:
    """Stop services, each before those that it depends on. Their volumes stay."""
    from holdfast.applications.commands.compose import service_lifecycle

    await service_lifecycle.stop(await service_selection.select_active(cluster, services), grace_s)


@click.command("start")
@invocation.services_argument
@click.option("--wait", is_flag=True, help="Return once the services are healthy or complete.")
@waits.duration_option(
    "--wait-timeout",
    "timeout_s",
    default="5m",
    help="How long to wait for each service, or 0 for no limit. Defaults to 5m.",
)
@invocation.changing_project
async def start(
    cluster: ApplicationClient, services: Sequence[str], timeout_s: float, *, wait: bool
) -> None:
    """Start services that have been stopped or created, with those that they depend on."""
    from holdfast.applications.commands.compose import service_lifecycle

    selection = await service_selection.select_active(cluster, services)
    chosen = [each for each in selection.chosen if service_lifecycle.is_created(selection, each)]
    found = {names.label_value(each.name) for each in chosen}
    missing = [name for name in services if names.label_value(name) not in found]
    if missing or not chosen:
        subject = f'service "{missing[0]}"' if missing else f'project "{cluster.name}"'
        raise click.ClickException(f"{subject} has no container to start: use `compose up`")
    await service_lifecycle.start(selection._replace(chosen=chosen), wait=wait, timeout_s=timeout_s)


@click.command("restart")
@invocation.services_argument
@invocation.timeout_flag
@click.option("--no-deps", is_flag=True, help="Do not restart the services that depend on SERVICE.")
@invocation.changing_project
async def restart(
    cluster: ApplicationClient, services: Sequence[str], grace_s: int | None, *, no_deps: bool
) -> None:
    """Restart the containers of services, and start stopped ones. It applies no changes."""
    from holdfast.applications.commands.compose import service_lifecycle

    selection = await service_selection.select_active(cluster, services)
    chosen = [
        each
        for each in selection.chosen
        if service_lifecycle.is_created(selection, each)
        if services or each.workload.kind != "CronJob"
    ]
    for service in chosen:
        mounts = service.described.mounts if service.described else ()
        if copies := [f"./{each.folder}" for each in mounts if each.folder]:
            listed = phrases.join_first(copies, _NAMED_MAX)
            session.warn(f"{service.name} has a copy of {listed}: only `up` and `deploy` renew it")
    if chosen:
        await service_lifecycle.restart(selection._replace(chosen=chosen), grace_s, no_deps=no_deps)
