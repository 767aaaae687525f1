"""`holdfast app maintenance`: show visitors a page that says that the application is down."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.features.gateway.maintenance import effect
from holdfast.api.rpc.v1.gateways_pb2 import Maintenance
from holdfast.applications.commands.app.selection import changing_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.operations import maintenance
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ReportedHost
    from holdfast.applications.operations.client import ApplicationClient


@click.group("maintenance")
def command() -> None:
    """Answer visitors with a maintenance page, while the services keep running.

    `app status` shows whether it is on.
    """


@command.command("on")
@completers.services_argument
@click.option(
    "--allow",
    "allowed",
    multiple=True,
    metavar="ADDRESS",
    help="Address or CIDR range that is served as usual. May be repeated.",
)
@changing_application
async def begin(
    application: ApplicationClient, wanted: Sequence[str], allowed: Sequence[str]
) -> None:
    """Answer the visitors of the services, or of all, with status 503 and a maintenance page.

    That lasts until `app maintenance off`, also across releases, and for hosts that they add.
    """
    for host in await maintenance.switch(application, wanted, is_on=True, allowed=allowed):
        click.echo(describe(host))
    advice = " ".join(("holdfast app maintenance off", *wanted, application.flags))
    click.echo(f"To end that: {advice}", err=True)


@command.command("off")
@completers.services_argument
@changing_application
async def end(application: ApplicationClient, wanted: Sequence[str]) -> None:
    """Serve the visitors of the services, or of all, again."""
    for host in await maintenance.switch(application, wanted, is_on=False):
        click.echo(f"{describe(host)} is out of maintenance")


def describe(host: ReportedHost) -> str:
    """Return the URL of a host, and its maintenance if it has one."""
    visitors = effect(Maintenance(exempt_sources=host.allowed))
    state = f" is in maintenance: {visitors}" if host.is_in_maintenance else ""
    return escapes.printable(host.url + state)
