"""`holdfast certificate renew`: bring your own kubeconfig up to date."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.rotation import rotations
from holdfast.cli import session
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


@click.command("renew")
@session.connected
async def renew(client: Client, target: ClusterTarget) -> None:
    """Renew the certificate in your kubeconfig, and update the CAs that it trusts.

    An administrator's new certificate lasts a year. Other users need this command only when the
    cluster's CA is rotated, and their certificate keeps its expiry.
    """
    await update_kubeconfig(client, target)


async def update_kubeconfig(client: Client, target: ClusterTarget) -> None:
    """Renew the current context's credentials, as far as its user may. Raises ApiError."""
    from holdfast.api import kubeconfig
    from holdfast.api.client import Client
    from holdfast.api.kubeconfig import edits
    from holdfast.api.rpc.v1.rotation_pb2 import TrustBundleReply, TrustBundleRequest

    config = kubeconfig.read(target.files)
    before = target.endpoint
    bundle = await session.call(
        client, rotations.TRUST_BUNDLE, TrustBundleRequest(), TrustBundleReply, "certificate renew"
    )
    after = replace(before, ca_pem=bundle.ca_pem)
    try:
        if before.certificate_pem is not None:
            from holdfast.api.tls import bootstrap  # The client-only wheel lacks cryptography.

            after = replace(await bootstrap.renew(before), addresses=before.addresses)
    except ApiError as error:
        if error.reason is not Reason.FORBIDDEN or after == before:
            raise
    try:
        paths = edits.set_credentials(config, target.context or config.current, after)
    except OSError as error:
        message = f"cannot write the kubeconfig: {error.strerror}"
        raise ApiError(Reason.BAD_REQUEST, message) from None
    click.echo(f"updated {' and '.join(map(str, paths))}")
    async with Client.connect(after) as renewed:
        await renewed.status()  # A rotation waits until it has seen the new certificate in use.


def register(certificate: click.Group) -> None:
    """Add the subcommand."""
    certificate.add_command(renew)
