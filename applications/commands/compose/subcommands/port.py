"""`holdfast compose port`, which prints where a service's port is published."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import invocation, service_selection
from holdfast.applications.commands.projects import completers
from holdfast.applications.operations import container_rows

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


@click.command("port")
@completers.service_argument
@click.argument("number", metavar="PRIVATE_PORT", type=click.IntRange(1, 65535))
@service_selection.index_flag
@click.option(
    "--protocol",
    type=click.Choice(["tcp", "udp"], case_sensitive=False),
    default="tcp",
    help="Protocol of the port.",
)
@invocation.on_project
async def command(
    cluster: ApplicationClient, name: str, number: int, index: int, protocol: str
) -> None:
    """Print the address at which a container's port is published on its node."""
    selection = await service_selection.select(cluster, [name])
    container = selection.find_running(name, index)[0]
    node_ports = container_rows.node_ports(await cluster.labelled("services"))
    ports = container_rows.ports_of(container, selection.chosen[0], node_ports)
    published = [each for each in ports if each.published]
    for port in published:
        if (port.target, port.protocol) == (number, protocol):
            click.echo(f"{port.address}:{port.published}")
            return
    others = ", ".join(f"{each.target}/{each.protocol}" for each in published)
    message = f"no port {number}/{protocol} for container {container.name}: "
    message += others or "it publishes none"
    if protocol == "tcp":
        message += f". To reach it from here: holdfast app forward {name} {number} {cluster.flags}"
    raise click.ClickException(message)
