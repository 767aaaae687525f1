"""`holdfast cluster restore-builtins`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.builtin_objects import SERVICE
from holdfast.cli import session
from holdfast.cli.session import ClusterTarget
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.client import Client


@click.command("restore-builtins")
@click.argument("groups", nargs=-1)
@session.connected
async def restore_builtins(client: Client, _target: ClusterTarget, groups: tuple[str, ...]) -> None:
    """Create the built-in CRDs and classes that were deleted.

    GROUPS limits it to some API groups, such as gateway.networking.k8s.io or storage.k8s.io. It
    changes nothing that exists. The other built-in objects return by themselves.
    """
    from holdfast.api.rpc.v1.builtin_objects_pb2 import RestoreBuiltinsReply, RestoreBuiltinsRequest

    request = RestoreBuiltinsRequest(groups=map(printable, groups))
    reply = await client.unary(f"/{SERVICE}/Restore", request, RestoreBuiltinsReply.FromString)
    for name in reply.created:
        click.echo(f"{name} created")
    if reply.failures:
        raise ApiError(Reason.NOT_READY, "; ".join(reply.failures))
    if not reply.created:
        click.echo("Nothing is missing.")


def register(cluster: click.Group) -> None:
    """Add the subcommand."""
    cluster.add_command(restore_builtins)
