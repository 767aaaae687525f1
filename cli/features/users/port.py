"""`holdfast port`: let a confined namespace publish single ports of the nodes."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects import machine_ports, port_grants, readiness
from holdfast.api.podsecurity.namespace_policy import NamespacePolicy
from holdfast.cli import confirmation, session
from holdfast.cli.output import reports
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.api.objects.port_grants import HostPortKey
    from holdfast.cli.session import ClusterTarget

_NAMED_MAX = 5


def _parse(
    _context: click.Context, _parameter: click.Parameter, words: Sequence[str]
) -> frozenset[HostPortKey]:
    try:
        ports = port_grants.parse(",".join(words))
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    if not ports:
        raise click.UsageError("name a port, such as 222 or 7359/udp")
    return ports


_ports = click.argument("ports", metavar="PORT...", nargs=-1, callback=_parse)


@click.group("port")
def command() -> None:
    """Grant, list or revoke the ports of the nodes that a team may publish."""


@command.command("grant")
@_ports
@session.flags
def grant(target: ClusterTarget, ports: frozenset[HostPortKey]) -> None:
    """Let the pods of the namespace of -n publish each PORT on their node.

    A PORT is written like 222, 7359/udp or 50000-50100/udp. It is refused if Holdfast or another
    namespace has it. Holdfast does not know of other programs on the machines: a pod with their
    port would get their connections, even those to 127.0.0.1.
    """
    name = _named_namespace(target)

    async def work(client: Client) -> None:
        namespace = await client.get("namespaces", name)
        await _store(client, namespace, port_grants.granted(namespace) | ports)
        click.echo(f"the namespace {name} may publish {_text(ports)}")

    session.run(target, work)


@command.command("revoke")
@_ports
@confirmation.yes_flag
@session.flags
def revoke(target: ClusterTarget, ports: frozenset[HostPortKey], *, yes: bool) -> None:
    """Take each PORT away from the namespace of -n, which closes it.

    The pods that bind it themselves are deleted. Their workloads get no new pods until the port is
    removed from them, or granted again.
    """
    name = _named_namespace(target)

    async def publishers(client: Client, namespace: Namespace) -> list[str]:
        if not NamespacePolicy.of(namespace).is_confined:
            return []
        pods = filter(readiness.pod_active, (await client.list("pods", name)).objects)
        return [pod.metadata.name for pod in pods if ports & port_grants.used_by(pod.spec)]

    async def closed(client: Client, namespace: Namespace) -> list[str]:
        if not NamespacePolicy.of(namespace).is_confined:
            return []
        services = (await client.list("services", name)).objects
        published = filter(machine_ports.is_published, services)
        return [f"service/{s.metadata.name}" for s in published if ports & machine_ports.wanted(s)]

    async def work(client: Client) -> None:
        namespace = await client.get("namespaces", name)
        granted, pods = port_grants.granted(namespace), await publishers(client, namespace)
        if (missing := ports - granted) and not pods:  # An interrupted run leaves the pods.
            message = f'the namespace "{name}" has no grant for {_text(missing)}'
            raise ApiError(Reason.NOT_FOUND, f"{message}: see `holdfast port list`")
        actions = {
            "delete the pods that publish it": pods,
            "close it for": await closed(client, namespace),
        }
        if any(actions.values()):
            named = (
                (verb, phrases.join_first(names, _NAMED_MAX)) for verb, names in actions.items()
            )
            action = ", and ".join(f"{verb}: {listed}" for verb, listed in named if listed)
            confirmation.confirm(f"Revoke {_text(ports)}, and {action}?", yes=yes, action=action)
        await _store(client, namespace, granted - ports)
        for pod in await publishers(client, namespace):
            with tolerating(Reason.NOT_FOUND):
                await client.delete("pods", pod, name)
                click.echo(f"pod/{pod} deleted")
        click.echo(f"the namespace {name} no longer has {_text(ports)}")

    session.run(target, work)


@command.command("list")
@reports.flag
@session.connected
async def list_grants(client: Client, target: ClusterTarget, *, as_json: bool) -> None:
    """List the granted ports of all namespaces that you may list, or of the one of -n."""
    namespaces = []
    if not target.namespace_flag:
        with tolerating(Reason.FORBIDDEN):
            namespaces = (await client.list("namespaces")).objects
    namespaces = namespaces or [await client.get("namespaces", target.namespace)]
    found = {
        each.metadata.name: ports for each in namespaces if (ports := port_grants.granted(each))
    }
    if as_json:
        reports.print_items(
            [{"namespace": name, "ports": port_grants.format_ports(found[name])} for name in found]
        )
    elif found:
        reports.print_table(["NAMESPACE", "PORTS"], [[name, _text(found[name])] for name in found])
    else:
        click.echo("No ports are granted. Grant one with `holdfast port grant`.", err=True)


def _named_namespace(target: ClusterTarget) -> str:
    if not target.namespace_flag:
        raise click.UsageError("give -n NAMESPACE")
    return target.namespace_flag


def _text(ports: frozenset[HostPortKey]) -> str:
    return ",".join(port_grants.format_ports(ports))


async def _store(client: Client, namespace: Namespace, ports: frozenset[HostPortKey]) -> None:
    """Replace a namespace's ports, unless it has changed since it was read."""
    metadata = {
        "resourceVersion": namespace.metadata.resourceVersion,
        "annotations": {port_grants.ANNOTATION: _text(ports) or None},
    }
    patch = json.dumps({"metadata": metadata}).encode()
    try:
        await client.patch("namespaces", namespace.metadata.name, "", "merge", patch)
    except ApiError as error:
        if error.reason != Reason.FORBIDDEN:
            raise
        message = f"only an administrator can grant or revoke a port: {error.message}"
        raise ApiError(Reason.FORBIDDEN, message) from None
