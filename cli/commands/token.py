"""`holdfast token`: create, list and revoke the tokens with which machines join the cluster."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import click

from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.cluster_pb2 import TokenInfo


@click.group("token")
def command() -> None:
    """Manage join tokens. To add a machine, run `holdfast join TOKEN@HOST` on it."""


@command.command("create")
@session.connected
@duration_option("--ttl", default="24h", help="How long the token is valid.")
@click.option(
    "--uses",
    type=click.IntRange(min=0),
    default=0,
    help="How many times the token can be used. 0 means no limit.",
)
@click.option("--description", default="", help="Description to show in `token list`.")
@click.option("--print-join-command", is_flag=True, help="Print the whole `holdfast join` command.")
async def create(
    client: Client,
    _target: ClusterTarget,
    ttl: float,
    uses: int,
    description: str,
    print_join_command: bool = False,
) -> None:
    """Create a join token and print it. It contains the cluster's certificate and is shown once."""
    from holdfast.cli import access

    token = await access.create_token(client, description, int(ttl), uses)
    click.echo(await access.join_command(client, token) if print_join_command else token)


@command.command("list")
@session.connected
@reports.flag
async def list_(client: Client, _target: ClusterTarget, as_json: bool) -> None:
    """List the valid join tokens."""
    from holdfast.api.describe.table import format_table
    from holdfast.api.kinds import cells
    from holdfast.cli import access

    tokens, now = await access.list_tokens(client), time.time()
    if as_json:
        reports.print_items([*map(_to_json, tokens)])
        return
    rows = [
        [
            token.id,
            cells.duration(token.expires_at_s - now),
            "unlimited" if token.uses_left < 0 else str(token.uses_left),
            _audience(token),
            token.description,
        ]
        for token in tokens
    ]
    click.echo(
        "\n".join(format_table(["ID", "EXPIRES IN", "USES LEFT", "FOR", "DESCRIPTION"], rows))
    )


def _audience(token: TokenInfo) -> str:
    return "clusters" if token.federation else "control nodes" if token.control else "nodes"


def _to_json(token: TokenInfo) -> dict[str, object]:
    return {
        "id": token.id,
        "expiresAt": reports.time_of(token.expires_at_s),
        "usesLeft": None if token.uses_left < 0 else token.uses_left,
        "for": _audience(token),
        "description": token.description,
    }


@command.command("revoke")
@click.argument("identifier", metavar="[ID]", default="")
@session.flags
@click.option("--all", "every", is_flag=True, help="Revoke all valid tokens.")
def revoke(target: ClusterTarget, identifier: str, every: bool) -> None:
    """Revoke the join token with this ID, which `token list` shows.

    Nodes that have joined with it are not affected.
    """
    from holdfast.cli import access

    if bool(identifier) == every:
        raise click.UsageError("name a token or give --all (exactly one)")

    async def work(client: Client) -> None:
        token_ids = (
            [token.id for token in await access.list_tokens(client)] if every else [identifier]
        )
        for token_id in token_ids:
            await access.revoke_token(client, token_id)
            click.echo(f"token {token_id} revoked")

    session.run(target, work)
