"""`holdfast dashboard`: print a link that signs a browser in to the web dashboard."""

from __future__ import annotations

import io
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import click

from holdfast.api.users import login_links
from holdfast.cli import session
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.client import Client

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
@click.option("--qr", is_flag=True, help="Also show the link as a QR code, for a phone to scan.")
@click.option(
    "--url",
    default="",
    help="The address at which the browser reaches the dashboard. Defaults to the kubeconfig's.",
)
@duration_option(
    "--duration",
    default="12h",
    help="How long the browser stays signed in, up to 720h.",
)
def command(
    target: ClusterTarget,
    proxy: bool,
    port: int | None,
    qr: bool = False,
    url: str = "",
    duration: float = 43200,
) -> None:
    """Print a link that signs a browser in to the web dashboard, with your permissions.

    The link works once, within five minutes. With -n, it opens that namespace.
    """
    from holdfast.api import kubeconfig
    from holdfast.cli.tls_relay import relay_to

    if port is not None and not proxy:
        raise click.UsageError("--port needs --proxy")
    if proxy and (qr or url):
        raise click.UsageError("--proxy serves only this machine, so it excludes --qr and --url")
    if (origin := login_links.parse_origin(url)) is None and url:
        raise click.UsageError(f"--url {login_links.ORIGIN_RULE}")
    if not 60 <= duration <= login_links.SESSION_S_MAX:
        raise click.UsageError("--duration must be from 1m to 720h")

    async def work(client: Client) -> None:
        config = target.config
        server = kubeconfig.server_url(config, target.context)
        if not proxy:
            if qr and urlsplit(origin or server).hostname in ("127.0.0.1", "::1", "localhost"):
                raise click.UsageError(f"a phone cannot reach {origin or server}: give --url")
            link = await _login_link(client, origin or server, target.namespace_flag, duration)
            click.echo(link)
            click.echo(_VALIDITY, err=True)
            advice = "If the browser does not trust the certificate, add --proxy."
            click.echo(_qr_code(link) if qr else advice, err=True)
            return
        endpoint, local_port = target.endpoint, _PORT if port is None else port
        async with await relay_to(server, endpoint.ca_pem, local_port, endpoint.route) as listener:
            local = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
            click.echo(await _login_link(client, local, target.namespace_flag, duration))
            click.echo(f"{_VALIDITY}\nForwarding to {server}. Press Ctrl-C to stop.", err=True)
            await listener.serve_forever()

    session.run(target, work)


async def _login_link(client: Client, origin: str, namespace: str | None, session_s: float) -> str:
    from holdfast.api.rpc.v1 import dashboard_pb2 as wire

    request = wire.CreateLoginRequest(session_s=int(session_s))
    login = await session.call(
        client, login_links.CREATE_LOGIN, request, wire.DashboardLogin, "dashboard"
    )
    return login_links.login_link(origin, login.code, namespace)


def _qr_code(text: str) -> str:
    """Return a QR code in block characters, with its own colors, so that any theme works."""
    import segno

    drawing = io.StringIO()
    segno.make_qr(text).terminal(drawing, compact=True)
    lines = drawing.getvalue().splitlines()
    return "\n".join(click.style(line, fg="bright_white", bg="black") for line in lines)
