"""`holdfast compose version`, which prints Holdfast's version in Compose's forms."""

from __future__ import annotations

import click

from holdfast.api import build_info
from holdfast.applications.commands.compose import formats
from holdfast.cli.output import reports


@click.command("version")
@click.option(
    "-f",
    "--format",
    "output",
    type=click.Choice(["pretty", "json"]),
    default="pretty",
    help="Output format.",
)
@click.option("--short", is_flag=True, help="Print only the number.")
@reports.flag
def command(output: str, *, short: bool, as_json: bool) -> None:
    """Print the version of this program."""
    version = build_info.version()
    if short:
        click.echo(version)
    elif as_json or output == "json":
        click.echo(formats.compact_json({"version": f"v{version}"}))
    else:
        click.echo(f"Holdfast Compose version v{version}")
