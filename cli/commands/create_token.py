"""`holdfast create token`: request a token for a ServiceAccount."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.cli import session
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.client import Client


@click.command("token")
@click.argument("name", metavar="SERVICE_ACCOUNT")
@session.flags
@click.option(
    "--audience",
    multiple=True,
    help="Audience of the token. May be repeated. Defaults to the cluster's API.",
)
@duration_option("--duration", default="1h", help="Requested lifetime of the token, at least 10m.")
@click.option(
    "--bound-object-kind",
    type=click.Choice(["Pod", "Secret", "Node"]),
    help="Kind of an object to bind the token to. The token expires with that object.",
)
@click.option("--bound-object-name", default="", help="Name of the object to bind the token to.")
@click.option(
    "--bound-object-uid",
    default="",
    help="UID of the object to bind the token to. Defaults to its current UID.",
)
def command(
    target: ClusterTarget,
    name: str,
    audience: tuple[str, ...],
    duration: float,
    bound_object_kind: str | None,
    bound_object_name: str,
    bound_object_uid: str,
) -> None:
    """Request a token for the ServiceAccount named SERVICE_ACCOUNT, and print it."""
    from holdfast.api.authentication.v1 import authentication_pb2

    if bool(bound_object_kind) != bool(bound_object_name) or (
        bound_object_uid and not bound_object_kind
    ):
        raise click.UsageError("--bound-object-kind and --bound-object-name must be used together")
    spec = authentication_pb2.TokenRequestSpec(audiences=audience, expirationSeconds=int(duration))
    if bound_object_kind:
        spec.boundObjectRef.kind, spec.boundObjectRef.apiVersion = bound_object_kind, "v1"
        spec.boundObjectRef.name, spec.boundObjectRef.uID = bound_object_name, bound_object_uid

    async def work(client: Client) -> None:
        click.echo((await client.account_token(name, target.namespace, spec)).token)

    session.run(target, work)
