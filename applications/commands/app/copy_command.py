"""`holdfast app copy`: its flags. The module `copy` makes the copy."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import click

from holdfast.applications.commands.app.selection import with_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.commands.releases import release_flags
from holdfast.applications.operations.client import ApplicationClient
from holdfast.cli import session


@click.command("copy")
@click.argument("destination", metavar="NAMESPACE")
@click.option("--host", default="", help="Host name under which to serve the copy.")
@click.option(
    "--service",
    default="",
    shell_complete=completers.service_names,
    help="Service that gets --host, if several have hosts.",
)
@click.option(
    "--allow-egress",
    is_flag=True,
    help="Let the copy reach outside services, for which it has the original's credentials.",
)
@release_flags.timeout
@with_application
async def command(application: ApplicationClient, destination: str, **flags: Any) -> None:
    """Copy the application with its data into NAMESPACE, for example for staging.

    The copy reaches only its namespace and DNS, its scheduled tasks are suspended, and it never
    serves the original's hosts. If the command is interrupted, run it again.
    """
    from holdfast.applications.commands.app.copy import CopyOptions, make_copy

    target = session.target_of(click.get_current_context())
    target = replace(target, context=application.context or None)
    session.announce(target, destination, f"a copy of {application.namespace}/{application.name}")
    await make_copy(application, destination, CopyOptions(**flags))
