"""`holdfast app move-ports`, which gives the published ports of a service another address."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.api.bulk import port_moves
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import machine_ports, readiness
from holdfast.applications.commands.app.selection import changing_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.model import names
from holdfast.applications.operations import services
from holdfast.cli import completers as cluster_completers

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Service
    from holdfast.applications.operations.client import ApplicationClient


@click.command("move-ports")
@completers.service_argument
@click.option(
    "--node",
    default="",
    shell_complete=cluster_completers.names_of("nodes"),
    help="Machine that gets the ports. Defaults to one that runs the service.",
)
@changing_application
async def move_ports(application: ApplicationClient, name: str, node: str) -> None:
    """Move the published ports of SERVICE to another machine, which changes their address.

    Without --node, they leave the machines that are down or cordoned.
    """
    service = await services.find(application, name)
    label = names.label_value(service.name)
    found: list[Service] = [
        each
        for each in await application.labelled("services")
        if each.spec.loadBalancerClass == machine_ports.ONE_MACHINE
        if each.metadata.labels.get(names.SERVICE_LABEL) == label
    ]
    if not found:
        raise ApiError(
            Reason.BAD_REQUEST,
            f"{name} has no port that stays on one machine. `holdfast app status"
            f" {application.flags}` shows its ports, and those that a pod binds move with that pod",
        )
    moved = await port_moves.move(application.client, found[0], node)
    before, after = map(machine_ports.lasting_nodes, (found[0], moved))
    if before == after and after != [node]:
        raise ApiError(Reason.CONFLICT, _obstacle(application, moved, name, node))
    click.echo(f"{name} is published at {port_moves.describe(moved)}")
    pods = filter(readiness.pod_active, service.pods_among(await services.list_pods(application)))
    if (running := {pod.spec.nodeName for pod in pods}) and running.isdisjoint(after):
        click.echo(f"Its next pod starts on {after[0]}, which forwards until then.", err=True)


def _obstacle(application: ApplicationClient, stayed: Service, name: str, node: str) -> str:
    error = stayed.metadata.annotations.get(machine_ports.MOVE_ERROR)
    if node:
        return f"the ports of {name} were not moved: {error or 'the cluster has not answered'}"
    if machine_ports.MOVE in stayed.metadata.annotations:
        return (
            f"no other machine runs {name} and has its ports free, so they move as soon as one"
            f" does. See why: holdfast app status {application.flags}"
        )
    return f"the machine of {name} is neither down nor cordoned: name another one with --node"
