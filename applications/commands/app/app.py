"""`holdfast app`: everything that a team does with an application after `deploy`."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import click

from holdfast.applications.commands.app import (
    containers,
    hosts,
    lifecycle,
    listing,
    logs,
    maintenance,
    promote,
    releases,
    remove,
    status,
    tasks,
    undo,
    variables,
    wait,
)
from holdfast.applications.commands.app.selection import with_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.commands.releases import release_flags
from holdfast.applications.operations.client import ApplicationClient
from holdfast.cli import session


@click.group("app")
def command() -> None:
    """Manage an application that `deploy` or `compose up` has made.

    Later deploys keep what you change here. A change of variables or hosts is a release, which is
    rolled back if it fails.
    """


@command.command("copy")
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
async def copy(application: ApplicationClient, destination: str, **flags: Any) -> None:
    """Copy the application with its data into NAMESPACE, for example for staging.

    The copy reaches only its namespace and DNS, its scheduled tasks are suspended, and it never
    serves the original's hosts. If the command is interrupted, run it again.
    """
    from holdfast.applications.commands.app.copy import CopyOptions, make_copy

    target = session.target_of(click.get_current_context())
    target = replace(target, context=application.context or None)
    session.announce(target, destination, f"a copy of {application.namespace}/{application.name}")
    await make_copy(application, destination, CopyOptions(**flags))


command.add_command(listing.list_applications)
command.add_command(status.command)
command.add_command(logs.command)
command.add_command(containers.execute)
command.add_command(containers.copy_files)
command.add_command(containers.forward)
command.add_command(lifecycle.restart)
command.add_command(lifecycle.stop)
command.add_command(lifecycle.start)
command.add_command(lifecycle.scale)
command.add_command(maintenance.command)
command.add_command(releases.list_releases)
command.add_command(wait.wait)
command.add_command(promote.promote)
command.add_command(undo.undo)
command.add_command(variables.list_variables)
command.add_command(variables.set_variables)
command.add_command(variables.unset_variables)
command.add_command(hosts.host_command)
command.add_command(tasks.run)
command.add_command(tasks.run_task)
command.add_command(remove.remove)
