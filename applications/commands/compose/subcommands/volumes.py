"""`holdfast compose volumes`, which lists the claims of a project."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import invocation, service_selection, tables
from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


_COLUMNS = {"Driver": "DRIVER", "Name": "VOLUME NAME"}


@click.command("volumes")
@invocation.services_argument
@click.option("-q", "--quiet", is_flag=True, help="Print only the names.")
@tables.flags(_COLUMNS)
@invocation.on_project
async def command(
    cluster: ApplicationClient,
    services: Sequence[str],
    template: str,
    *,
    quiet: bool,
    as_json: bool,
) -> None:
    """List the project's claims, or those that services mount, with their storage classes."""
    claims = await cluster.objects((names.CLAIM,))
    chosen = (await service_selection.select(cluster, services)).chosen if services else ()
    mounted = {name for each in chosen for name in each.claims}
    rows = [
        {"Name": name, "Driver": claim.spec.storageClassName}
        for (_, name), claim in sorted(claims.items())
        if name in mounted or not services
    ]
    if quiet:
        for row in rows:
            click.echo(row["Name"])
    else:
        tables.print_rows(_COLUMNS, rows, template, as_json=as_json)
