"""`holdfast app list`: the applications of a namespace, or of several."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.api import phrases
from holdfast.api.features.applications import client as applications
from holdfast.api.features.applications import (
    operations,
)
from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


_NAMED_MAX = 5


@click.command("list")
@click.option("-A", "--all-namespaces", is_flag=True, help="List those of all namespaces.")
@session.connected
async def list_applications(client: Client, target: ClusterTarget, *, all_namespaces: bool) -> None:
    """List the applications, with their releases and hosts."""
    rows = []
    for application in await applications.find_all(
        client, "" if all_namespaces else target.namespace
    ):
        found = await application.objects(("Deployment", "Ingress"))
        deployments = [message for (kind, _), message in found.items() if kind == "Deployment"]
        ready = sum(each.status.readyReplicas for each in deployments)
        wanted = sum(each.spec.replicas for each in deployments)
        served, latest = operations.hosts_in(found), "<none>"
        if history := application.stored and await application.history():
            latest = f"{history[-1].status.number} ({history[-1].status.phase})"
        listed = phrases.join_first([*served], _NAMED_MAX) or "<none>"
        rows.append([application.namespace, application.name, f"{ready}/{wanted}", latest, listed])
    if not rows:
        click.echo("No applications found. Make one with `holdfast deploy`.", err=True)
        return
    first = 0 if all_namespaces else 1
    reports.print_table(
        ["NAMESPACE", "NAME", "READY", "RELEASE", "HOSTS"][first:], [row[first:] for row in rows]
    )
