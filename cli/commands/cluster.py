"""`holdfast cluster`: show the cluster's status, and rotate its encryption key."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.describe.table import format_table
from holdfast.cli import session
from holdfast.cli.extensions import ExtensibleGroup
from holdfast.cli.members import role
from holdfast.cli.members import to_json as member_json
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

_ROTATE_KEY_METHOD = "/holdfast.api.rpc.v1.Access/RotateKey"


@click.group("cluster", cls=ExtensibleGroup)
def command() -> None:
    """Show the cluster's status, or rotate its CA and keys."""


@command.command("status")
@session.connected
@reports.flag
async def status(client: Client, _target: ClusterTarget, as_json: bool) -> None:
    """Show the cluster's members, nodes and store."""
    reply = await client.status()
    by_name = sorted(reply.members, key=lambda member: member.name)
    if as_json:
        reports.print_json(reports.of_message(reply) | {"members": [*map(member_json, by_name)]})
        return
    rows = [
        ["Cluster", reply.cluster_id],
        ["Version", f"{reply.version} (format {reply.format or 1})"],
        ["Control node", f"{client.address} (term {reply.term})"],
        ["Nodes", f"{reply.nodes_ready} of {reply.nodes} Ready"],
        ["Objects", str(reply.objects)],
        ["Revision", f"{reply.revision} (history from {reply.floor_revision})"],
        ["Database", f"{reply.database_bytes / 1e6:.1f} MB"],
        ["Secrets", _describe_encryption(reply.encryption_keys)],
    ]
    for line in format_table([], rows):
        click.echo(line)
    members = [
        [
            cluster_member.name,
            cluster_member.endpoint,
            role(cluster_member),
            cluster_member.version or "-",
        ]
        for cluster_member in by_name
    ]
    if members:
        click.echo()
        for line in format_table(["MEMBER", "ENDPOINT", "ROLE", "VERSION"], members):
            click.echo(line)


@command.command("rotate-key")
@session.connected
async def rotate_key(client: Client, _target: ClusterTarget) -> None:
    """Encrypt the secret data in the store with a new key.

    Existing data is re-encrypted in the background. The old key is removed when it is no longer
    needed; `holdfast cluster status` shows the keys in use.
    """
    from holdfast.api.rpc.v1 import cluster_pb2

    parse_reply = cluster_pb2.RotateKeyReply.FromString
    reply = await client.unary(_ROTATE_KEY_METHOD, cluster_pb2.RotateKeyRequest(), parse_reply)
    click.echo(f"secrets are encrypted by key {reply.key} from now on")


def _describe_encryption(keys: Sequence[int]) -> str:
    """Describe the encryption status. `keys` holds the numbers of the keys in use, newest last."""
    if not keys:
        return "not encrypted yet"
    older = f" (still needed: {', '.join(map(str, keys[:-1]))})" if len(keys) > 1 else ""
    return f"encrypted by key {keys[-1]}{older}"
