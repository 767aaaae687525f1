"""`holdfast app host`: the host names under which an application is served."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.applications.commands.app.selection import (
    changing_application,
    service_flag,
    with_application,
)
from holdfast.applications.commands.projects import completers
from holdfast.applications.commands.releases import release_flags
from holdfast.applications.operations import operations
from holdfast.cli.output import reports

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


@click.group("host")
def host_command() -> None:
    """List, add and remove the host names of an application."""


@host_command.command("list")
@reports.flag
@with_application
async def list_hosts(application: ApplicationClient, *, as_json: bool) -> None:
    """List the hosts, and where they redirect to."""
    served = operations.hosts_in(await application.objects(("Ingress",)))
    if as_json:
        reports.print_items(
            [{"host": host, "redirect": url or None} for host, url in served.items()]
        )
        return
    reports.print_table(
        ["HOST", "REDIRECT"], [[host, url or "<none>"] for host, url in served.items()]
    )


@host_command.command("add")
@click.argument("host")
@click.option(
    "--redirect", is_flag=True, help="Redirect it to the main host instead of serving it."
)
@service_flag
@release_flags.change
@changing_application
async def add_host(
    application: ApplicationClient, host: str, service: str, *, redirect: bool, **flags: Any
) -> None:
    """Serve the application under another HOST, with a certificate if it has HTTPS."""
    from holdfast.applications.commands.releases import following
    from holdfast.applications.commands.releases.following import ChangeOptions

    request = await operations.adding_host(application, host, service, redirects=redirect)
    await following.change(application, request, ChangeOptions(**flags))


@host_command.command("remove")
@click.argument("host", shell_complete=completers.hosts)
@release_flags.change
@changing_application
async def remove_host(application: ApplicationClient, host: str, **flags: Any) -> None:
    """Stop serving or redirecting HOST."""
    from holdfast.applications.commands.releases import following
    from holdfast.applications.commands.releases.following import ChangeOptions

    await following.change(
        application, await operations.removing_host(application, host), ChangeOptions(**flags)
    )
