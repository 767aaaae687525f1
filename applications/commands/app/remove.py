"""`holdfast app remove`: delete an application, with or without its data."""

from __future__ import annotations

from collections.abc import Sequence

import click

from holdfast.applications.commands.app.selection import changing_application
from holdfast.applications.model import inventory, layouts, names
from holdfast.applications.model.inventory import ApplicationObject
from holdfast.applications.model.names import CLAIM
from holdfast.applications.operations import client as applications
from holdfast.applications.operations import removal
from holdfast.applications.operations.client import ApplicationClient
from holdfast.applications.operations.removal import RemovalScope
from holdfast.cli import confirmation, session
from holdfast.cli.output import deleted_volumes
from holdfast.cli.progress import StatusLine


class _ObjectLines:
    """A `RemovalProgress` that prints a line for each object."""

    def __init__(self, line: StatusLine) -> None:
        self._line = line

    def stopping(self, workloads: Sequence[ApplicationObject]) -> None:
        self._line.text(f"stopping {', '.join(each.service or each.name for each in workloads)}")

    def done(self, kind: str, name: str, verb: str) -> None:
        self._line.echo(f"{kind.lower()}{' ' if kind == 'Image' else '/'}{name} {verb}")


@click.command("remove")
@click.option("--delete-data", is_flag=True, help="Also delete the volumes and the variables.")
@confirmation.yes_flag
@changing_application
async def remove(application: ApplicationClient, *, delete_data: bool, yes: bool) -> None:
    """Delete the application, with its releases, certificates and images, but not its data."""
    await application.check_changeable()
    scope = RemovalScope(with_data=delete_data, is_final=True)
    forecast = deleted_volumes.DeletionForecast()
    if delete_data:
        await _check_no_namesake(application)
        doomed = (await removal.plan(application, scope)).doomed
        claims = [item.name for item in doomed if item.kind == CLAIM]
        forecast = await deleted_volumes.of_claims(
            application.client, {application.namespace: claims}
        )
        data = ", ".join(("the variables", *(f"the volume {name}" for name in claims)))
        confirmation.confirm(
            forecast.question(f"Delete {data}?"), yes=yes, action="delete the data"
        )
    async with StatusLine(f"removing {application.name}") as line:
        result = await removal.remove(application, scope, _ObjectLines(line))
    for text in forecast.lines:
        click.echo(text, err=True)
    reason = f"To delete them: holdfast app remove --delete-data {application.flags}"
    if result.kept_claims:
        reason = "Other workloads mount them." if delete_data else reason
        listed = ", ".join(result.kept_claims)
        session.warn(f"the variables and these volumes were kept: {listed}. {reason}")
    elif any(item.is_variables for item in result.staying):
        session.warn(f"the variables were kept. {reason}")
    if result.unstopped:
        session.warn(removal.describe_unstopped(result.unstopped))


async def _check_no_namesake(application: ApplicationClient) -> None:
    """Refuse to delete data if the user may mean what a removal has left under the same name."""
    name, namespace = application.name, application.namespace
    is_site = application.layout.kind == layouts.SITE
    other = layouts.project(name) if is_site else layouts.site(name)
    namesake = await applications.locate(application.client, namespace, other)
    if not any(
        item.is_variables
        for item in inventory.listed(await namesake.objects(("Secret",)))
        if namesake.is_named_by(item.message.metadata)
    ):
        return
    step = f"holdfast compose -p {name} -n {namespace} down -v"
    message = f"both a site and a project are named {name}. To delete the project: {step}"
    if not is_site:
        step = f"holdfast delete secret {names.variables_secret(name)} -n {namespace}"
        message += f". To delete the site's variables: {step}"
    raise click.ClickException(message)
