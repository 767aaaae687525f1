"""`holdfast app variables`, `set` and `unset`."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from typing import Any

import click

from holdfast.api.features.applications import (
    operations,
)
from holdfast.api.features.applications.client import ApplicationClient
from holdfast.api.features.compose import env_files, variables
from holdfast.api.features.compose.errors import located
from holdfast.cli import session
from holdfast.cli.features.applications import following, release_flags
from holdfast.cli.features.applications.following import ChangeOptions
from holdfast.cli.features.applications.selection import (
    changing_application,
    service_flag,
    services_flag,
    with_application,
)
from holdfast.cli.features.compose.files import LocalFiles


@click.command("variables")
@service_flag
@click.option("--show-values", is_flag=True, help="Print the values too, as an env file.")
@with_application
async def list_variables(
    application: ApplicationClient, service: str, *, show_values: bool
) -> None:
    """List the names of the application's variables."""
    spec, live = (await application.running()).status.spec, await application.objects()
    for name, value in sorted(operations.variables_in(spec, live, service).items()):
        click.echo(env_files.format_line(name, value) if show_values else name)


@click.command("set")
@click.argument("assignments", metavar="[KEY[=VALUE]...]", nargs=-1)
@click.option(
    "--env-file",
    type=click.Path(allow_dash=True),
    help="File of KEY=VALUE lines, or - for standard input.",
)
@services_flag
@release_flags.change
@changing_application
async def set_variables(
    application: ApplicationClient,
    assignments: Sequence[str],
    env_file: str | None,
    services: Sequence[str],
    **flags: Any,
) -> None:
    """Set variables, and release the application with them.

    For a KEY without a value, it asks for one, which keeps a secret out of your shell's history.
    """
    values: dict[str, bytes | None] = {}
    if env_file:
        data = LocalFiles().read(env_file)
        with located(env_file):
            values |= env_files.parse(variables.decode(data), os.environ, {}, session.warn)
    for name, equals, value in (text.partition("=") for text in assignments):
        if not equals and not sys.stdin.isatty():
            raise click.UsageError(
                "write KEY=VALUE, or give --env-file: there is no terminal to ask on"
            )
        values[name] = os.fsencode(
            value if equals else click.prompt(name, hide_input=True, err=True)
        )
    if not values:
        raise click.UsageError("name a variable, such as DEBUG=0, or give --env-file")
    request = await operations.changing_variables(application, values, services)
    await following.change(application, request, ChangeOptions(**flags))


@click.command("unset")
@click.argument("keys", metavar="KEY...", nargs=-1, required=True)
@services_flag
@release_flags.change
@changing_application
async def unset_variables(
    application: ApplicationClient, keys: Sequence[str], services: Sequence[str], **flags: Any
) -> None:
    """Remove variables, and release the application without them."""
    request = await operations.changing_variables(application, dict.fromkeys(keys), services)
    await following.change(application, request, ChangeOptions(**flags))
