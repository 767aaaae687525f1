"""`holdfast network`: close or open the pod network, encrypt it, and rotate its keys."""

from __future__ import annotations

import math
import time
from typing import TYPE_CHECKING

import click

from holdfast.api.features.network import client as networks
from holdfast.api.features.network.cluster_network import MODES, NAME, RESOURCE, access_summary
from holdfast.api.objects.network_access import NetworkAccess
from holdfast.api.values.times import time_text
from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork

QUIET_S = 3.0
"""The least time between two lists of the nodes that are waited for."""

_wait = click.option("--wait/--no-wait", default=True, help="Wait until the nodes have finished.")
_timeout = duration_option(
    "--timeout", default="5m", help="Stop waiting after this time, and fail. 0 means never."
)


@click.group("network")
def command() -> None:
    """Close or encrypt the pod network. To test its paths, use `holdfast check network`."""


@command.command()
@session.flags
@click.argument("mode", type=click.Choice(["closed", "open"], case_sensitive=False), required=False)
@click.option(
    "--allow",
    multiple=True,
    metavar="RANGE",
    help="An address or CIDR range that may connect although the network is closed. Repeat it, or"
    " use commas. It replaces the earlier ranges, and `none` removes them.",
)
@reports.flag
def access(target: ClusterTarget, mode: str | None, allow: tuple[str, ...], as_json: bool) -> None:
    """Show or set whether other machines can reach pods and Services that are not published.

    In a closed network, only nodes, pods and the allowed ranges reach pods, cluster IPs, the
    cluster DNS and the gateway's node ports. Connections that exist are not cut.
    """
    if allow and mode != "closed":
        raise click.UsageError("--allow needs the mode closed")
    words = ",".join(allow).replace(",", " ").split()
    sources = [] if words == ["none"] else words or None
    if allow and sources is None:
        raise click.UsageError("--allow needs an address, a CIDR range or none")

    async def work(client: Client) -> None:
        if mode:
            is_changed = await networks.set_access(client, NetworkAccess(mode.title()), sources)
            click.echo(
                f"clusternetwork/{NAME} {'configured' if is_changed else 'unchanged'}", err=as_json
            )
        network = await networks.get_network(client)
        if as_json:
            reports.print_json(reports.of_object(RESOURCE, network))
        else:
            click.echo(printable(access_summary(network)))

    session.run(target, work)


@command.command()
@session.flags
@click.argument("mode", type=click.Choice(list(MODES), case_sensitive=False), required=False)
@click.option(
    "--force",
    is_flag=True,
    help="Go on although nodes hold up the change or are behind NAT. Their pods may be cut off.",
)
@_wait
@_timeout
@reports.flag
def encryption(
    target: ClusterTarget, mode: str | None, force: bool, wait: bool, timeout: float, as_json: bool
) -> None:
    """Show or set whether nodes encrypt pod traffic with WireGuard.

    `auto` turns it on once nodes talk over public addresses or through NAT, and never turns it off.
    The cluster changes in stages that keep connections open, even if you interrupt this command.
    """
    if force and not mode:
        raise click.UsageError("--force needs a mode: auto, wireguard or none")
    if as_json and mode:
        raise click.UsageError("-o json shows the encryption, so it takes no mode")

    async def work(client: Client) -> None:
        if as_json:
            reports.print_json(reports.of_object(RESOURCE, await networks.get_network(client)))
            return
        if not mode:
            _show(await networks.get_network(client))
            return
        is_changed = await networks.set_encryption(client, MODES[mode], force=force)
        click.echo(f"clusternetwork/{NAME} {'configured' if is_changed else 'unchanged'}")
        if wait:
            await networks.wait_until_settled(client, timeout or math.inf, _Progress().show)

    session.run(target, work)


@command.command("rotate-keys")
@session.connected
@_wait
@_timeout
async def rotate_keys(client: Client, _target: ClusterTarget, wait: bool, timeout: float) -> None:
    """Have every node replace its WireGuard key now. One that is down does so when it returns."""
    await networks.rotate_keys(client)
    click.echo(f"clusternetwork/{NAME} configured")
    if wait:
        show = _Progress().show
        await networks.wait_until_settled(client, timeout or math.inf, show, includes_keys=True)
        click.echo("all nodes that are up have new keys")


def _show(network: ClusterNetwork) -> None:
    spec, status = network.spec, network.status
    rows = [("Encryption", spec.encryption), ("State", status.message)]
    if status.exposure:
        rows.append(("Exposure", status.exposure))
    if status.HasField("keyRotation"):
        rows.append(("Keys from", time_text(status.keyRotation.startTime.seconds)))
        rows.append(("Key rotation", spec.keyRotationInterval))
    for label, text in (*rows, *(("Waiting", text) for text in status.waitingFor)):
        click.echo(f"{label + ':':<14}{printable(text)}")


class _Progress:
    """Prints each stage, and what it waits for if that takes a while."""

    def __init__(self) -> None:
        self._message = ""
        self._waits: list[str] = []
        self._printed_at = 0.0

    def show(self, network: ClusterNetwork) -> None:
        status, now = network.status, time.monotonic()
        if status.message != self._message:
            self._message, self._waits, self._printed_at = status.message, [], now
            click.echo(printable(status.message))
        elif now >= self._printed_at + QUIET_S:
            for text in status.waitingFor:
                if text not in self._waits:
                    click.echo(f"  Waiting: {printable(text)}")
            self._waits, self._printed_at = list(status.waitingFor), now
