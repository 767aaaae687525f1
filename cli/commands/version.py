"""`holdfast version`: print the client and server versions."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.api import build_info, release
from holdfast.cli import session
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
def command(target: ClusterTarget, only_client: bool) -> None:
    """Print the client and server versions."""
    click.echo(f"Client Version: {build_info.version()}")
    if only_client:
        return

    async def work(client: Client) -> None:
        server_version = (await client.status()).version
        click.echo(f"Server Version: {server_version}")
        if release.exceeds_skew(build_info.version(), server_version):
            text = "warning: the client supports only servers of the same or an adjacent release"
            click.echo(text, err=True)

    session.run(target, work)
