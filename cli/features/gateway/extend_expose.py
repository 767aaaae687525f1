"""Adds --host to `holdfast expose`, which then also creates an Ingress."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.objects.ownership_labels import EXPOSE_MANAGER
from holdfast.cli import session
from holdfast.cli.commands import expose
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

preparations: list[Callable[[Any, dict[str, Any]], dict[str, str]]] = []
"""Each may complete the options for an object that its feature has created.

It returns the labels of the object's pods if the feature has isolated them from the gateway.
"""


def register(command: ExtensibleCommand) -> None:
    """Add the options."""
    command.add_options(
        click.Option(
            ["--host"],
            default="",
            help="Also create an Ingress for this host name. An existing Service is "
            "reused if it fits.",
        ),
        click.Option(["--path"], default="", help="Path prefix of the Ingress. Defaults to /."),
        click.Option(
            ["--issuer"],
            default="",
            help="Serve the host with HTTPS, with a certificate from this issuer, such "
            "as letsencrypt, letsencrypt-staging or cluster-ca.",
        ),
        after="session_affinity",
    )
    command.variants.append(_expose_host)


def _expose_host(target: ClusterTarget, opts: dict[str, Any]) -> bool:
    if not (opts["host"] or opts["path"] or opts["issuer"]):
        return False
    from holdfast.cli.features.gateway.exposed_hosts import expose_host

    keys = expose.parse_arguments(target, opts["words"], opts)
    _check_host_flags(opts, len(keys))

    async def work(client: Client) -> None:
        resource, namespace, name = keys[0]
        exposed, isolated = await client.get(resource, name, namespace), dict[str, str]()
        for prepare in preparations:
            isolated |= prepare(exposed, opts)
        await expose_host(client, await expose.service_for(client, keys[0], opts), opts, isolated)

    session.run(target, work, EXPOSE_MANAGER)
    return True


def _check_host_flags(opts: dict[str, Any], object_count: int) -> None:
    from holdfast.api.features.gateway.exposure import is_host

    if not opts["host"]:
        raise click.UsageError("--path and --issuer need --host")
    if object_count != 1:
        raise click.UsageError("--host needs exactly one object to expose")
    if not is_host(opts["host"]):
        raise click.UsageError(f'--host: "{opts["host"]}" is not a lowercase DNS name')
    if opts["path"] and not opts["path"].startswith("/"):
        raise click.UsageError(f'--path: "{opts["path"]}" does not start with "/"')
