"""`holdfast dashboard`: print a link that signs a browser in to the web dashboard."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlencode

import click

from holdfast.cli import session
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

_CREATE_LOGIN = "/holdfast.api.rpc.v1.Dashboard/CreateLogin"
_PORT = 6480
"""Not 8001, where `kubectl proxy` serves applications' pages: they could read the page's token."""
_VALIDITY = "The link works once, within 5 minutes, and gives the browser your permissions."


@click.command("dashboard")
@session.flags
@click.option(
    "--proxy",
    is_flag=True,
    help="Forward a local port to the dashboard until interrupted, so that the browser need not"
    " trust the cluster's CA.",
)
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    help=f"The local port for --proxy. 0 picks a free one. Default: {_PORT}.",
)
def command(target: ClusterTarget, proxy: bool, port: int | None) -> None:
    """Print a link that signs a browser in to the web dashboard, with your permissions.

    The link works once, within five minutes. With -n, it opens that namespace.
    """
    from holdfast.api import kubeconfig
    from holdfast.cli.tls_relay import relay_to

    if port is not None and not proxy:
        raise click.UsageError("--port needs --proxy")

    async def work(client: Client) -> None:
        config = kubeconfig.read(target.files)
        server = kubeconfig.server_url(config, target.context)
        if not proxy:
            click.echo(await _login_link(client, server, target.namespace_flag))
            click.echo(_VALIDITY, err=True)
            click.echo("If the browser does not trust the certificate, add --proxy.", err=True)
            return
        ca_pem = kubeconfig.endpoint(config, target.context).ca_pem
        async with await relay_to(server, ca_pem, _PORT if port is None else port) as listener:
            local = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
            click.echo(await _login_link(client, local, target.namespace_flag))
            click.echo(f"{_VALIDITY}\nForwarding to {server}. Press Ctrl-C to stop.", err=True)
            await listener.serve_forever()

    session.run(target, work)


async def _login_link(client: Client, origin: str, namespace: str | None) -> str:
    from holdfast.api.rpc.v1 import dashboard_pb2 as wire

    request = wire.CreateLoginRequest()
    login = await session.call(client, _CREATE_LOGIN, request, wire.DashboardLogin, "dashboard")
    parameters = {"code": login.code}
    if namespace:
        parameters["next"] = f"/?{urlencode({'ns': namespace})}"
    # A browser does not send the fragment, so the code appears in no access log.
    return f"{origin}/dashboard/#/login?{urlencode(parameters)}"
