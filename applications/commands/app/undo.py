"""`holdfast app undo`: return to an earlier release."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.applications.commands.app.selection import changing_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.commands.releases import release_flags
from holdfast.applications.operations import operations
from holdfast.cli import confirmation

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


@click.command("undo")
@click.argument(
    "number", type=click.IntRange(1), required=False, shell_complete=completers.undo_targets
)
@click.option(
    "--restore-data",
    is_flag=True,
    help="Also return volumes to the backup from before the undone release command.",
)
@click.option(
    "--volume",
    multiple=True,
    help="Volume to restore. Defaults to those of the services that the release command depends"
    " on. May be repeated.",
)
@click.option(
    "--backup",
    default="",
    help="Backup to restore instead. Without NUMBER, the code that ran then returns too.",
)
@click.option(
    "--allow-host-removal", is_flag=True, help="Stop serving the hosts that were added since."
)
@click.option(
    "--variables",
    "secret_variables",
    type=click.Choice(["keep", "restore"]),
    help="With restore, what `set` and `unset` have changed since goes back too. With keep, even a"
    " secret that .env has changed stays.",
)
@confirmation.yes_flag
@release_flags.change
@changing_application
async def undo(
    application: ApplicationClient,
    number: int | None,
    secret_variables: str | None,
    *,
    restore_data: bool,
    **flags: Any,
) -> None:
    """Return to the images and configuration of the previous release, or of NUMBER.

    It keeps the variables that were set since, unless it takes back a single `set` that replaced no
    secret, and the hosts that were added. It runs no release command, and changes no data unless
    you give --restore-data. After a release that has failed, that flag keeps the code that runs. If
    it is interrupted, run it again.
    """
    from holdfast.applications.commands.app import data
    from holdfast.applications.commands.releases import following
    from holdfast.applications.commands.releases.following import ChangeOptions

    change, variables = ChangeOptions.take(flags), (secret_variables or "").capitalize()
    flags |= {"allow_detach": change.allow_detach, "timeout": change.timeout}
    options = data.UndoOptions(number or 0, variables, **flags)
    if restore_data and change != ChangeOptions(change.timeout, change.allow_detach):
        raise click.UsageError("--restore-data takes none of --detach, --dry-run, --message and -o")
    if not restore_data and (options.volume or options.backup):
        raise click.UsageError("--volume and --backup need --restore-data")
    await application.running()
    if restore_data:
        await data.restore(application, options)
        return
    history = await application.history()
    request = operations.undoing(
        history,
        options.number,
        variables=options.variables,
        allows_host_removal=options.allow_host_removal,
    )
    await following.change(application, request, change)
    for line in await data.describe_offer(application, history, request.spec.undo.target):
        click.echo(line, err=True)
