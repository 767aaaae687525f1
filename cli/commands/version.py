"""`holdfast version`: print the client and server versions."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.api import build_info, release
from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


@click.command("version")
@session.flags
@click.option(
    "--client",
    "only_client",
    is_flag=True,
    help="Print only the client version, without contacting the cluster.",
)
@reports.flag
def command(target: ClusterTarget, only_client: bool, as_json: bool) -> None:
    """Print the client and server versions."""
    versions = {"clientVersion": build_info.version()}
    if not as_json:
        click.echo(f"Client Version: {build_info.version()}")

    async def work(client: Client) -> None:
        server_version = versions["serverVersion"] = (await client.status()).version
        if not as_json:
            click.echo(f"Server Version: {server_version}")
        if release.exceeds_skew(build_info.version(), server_version):
            text = "warning: the client supports only servers of the same or an adjacent release"
            click.echo(text, err=True)

    if not only_client:
        session.run(target, work)
    if as_json:
        reports.print_json(versions)
