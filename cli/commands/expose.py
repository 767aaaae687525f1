"""`holdfast expose`: create a Service for a workload, a pod or another Service."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import ownership_labels, skeletons
from holdfast.cli import creation, session, shared_flags
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.input import generators, targets
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


TYPES = ["ClusterIP", "NodePort", "LoadBalancer"]
EXPOSABLE = ("deployments.apps", "replicasets.apps", "replicationcontrollers", "pods", "services")
PORT_MAX = 65535
PROTOCOLS = ["TCP", "UDP", "SCTP"]
AFFINITIES = ["None", "ClientIP"]


@click.command("expose", cls=ExtensibleCommand)
@shared_flags.objects(metavar="[TYPE NAME... | TYPE/NAME...]")
@targets.flags
@session.flags
@click.option(
    "--port",
    default="",
    help="Comma-separated ports of the Service. Defaults to all ports of the containers.",
)
@click.option(
    "--target-port",
    default="",
    help="Name or number of the container port to send traffic to. Defaults to --port.",
)
@click.option(
    "--name", default="", help="Name of the Service. Defaults to the name of the exposed object."
)
@click.option(
    "--protocol",
    type=click.Choice(PROTOCOLS),
    help="Protocol of the Service's ports. Defaults to that of the container port.",
)
@click.option(
    "--type",
    "type_",
    type=click.Choice(TYPES),
    default="ClusterIP",
    help="The type of the Service.",
)
@click.option(
    "--selector",
    default="",
    help="Selector of the Service, as KEY=VALUE,… Defaults to that of the exposed object.",
)
@click.option(
    "-l",
    "--labels",
    default="",
    help="Labels of the Service, as KEY=VALUE,… Defaults to those of the exposed object.",
)
@click.option(
    "--cluster-ip", default="", help="Cluster IP of the Service. Use None for a headless Service."
)
@click.option(
    "--session-affinity",
    type=click.Choice(AFFINITIES),
    help="Session affinity of the Service. ClientIP sends each client to one pod.",
)
@write_results.flags
def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Expose a workload, pod or Service as a new Service, as in `expose deployment/web
    --port=80`, or under a host name, as in `expose deployment/web --host shop.example`.
    """
    keys = parse_arguments(target, words, opts)

    async def work(client: Client) -> None:
        services = [await service_for(client, key, opts) for key in keys]
        await creation.create_and_print(client, target.namespace, services, opts)

    session.run(target, work, ownership_labels.EXPOSE_MANAGER)


def parse_arguments(
    target: ClusterTarget, words: tuple[str, ...], opts: dict[str, Any]
) -> list[tuple[str, str, str]]:
    """Return the resource, namespace and name of each object to expose."""
    resource_args = targets.resolve(target, words, opts)
    for resource_arg in resource_args:
        if resource_arg.kind.resource not in EXPOSABLE:
            raise ApiError(Reason.BAD_REQUEST, f"{resource_arg.kind.plural} cannot be exposed")
        if not resource_arg.names:
            raise click.UsageError(f"name the {resource_arg.kind.singular} to expose")
    return [
        (item.kind.resource, item.namespace or target.namespace, name)
        for item in resource_args
        for name in item.names
    ]


async def service_for(
    client: Client, key: tuple[str, str, str], opts: dict[str, Any]
) -> creation.NewObject:
    """Fetch an object, and return the Service that would expose it. Raises ApiError."""
    resource, namespace, name = key
    tree = _service(await client.get(resource, name, namespace), resource, opts)
    tree["metadata"]["namespace"] = namespace
    return creation.from_tree(tree)


def _service(exposed: Any, resource: str, opts: dict[str, Any]) -> dict[str, Any]:
    """Return the JSON of the Service for an object."""
    selector = _parse_pairs_flag(opts, "selector") or _selector(resource, exposed)
    ports = _service_ports(exposed, resource, opts)
    tree = skeletons.service(opts["name"] or exposed.metadata.name, selector, ports, opts["type_"])
    inherited = ownership_labels.without_ownership(exposed.metadata.labels)
    labels = _parse_pairs_flag(opts, "labels") or inherited
    if labels:
        tree["metadata"]["labels"] = labels
    for field, value in (
        ("clusterIP", opts["cluster_ip"]),
        ("sessionAffinity", opts["session_affinity"]),
    ):
        if value:
            tree["spec"][field] = value
    return tree


def _parse_pairs_flag(opts: dict[str, Any], flag: str) -> dict[str, str]:
    return generators.parse_pairs([word for word in opts[flag].split(",") if word], f"--{flag}")


def _selector(resource: str, exposed: Any) -> dict[str, str]:
    from holdfast.api import selectors

    if resource == "pods":
        selector = dict(exposed.metadata.labels)
    elif resource == "services":
        selector = dict(exposed.spec.selector)
    else:
        label_selector = selectors.as_message(exposed.spec.selector)
        if label_selector.matchExpressions:
            message = "its selector has expressions, which a Service cannot have: give --selector"
            raise ApiError(Reason.BAD_REQUEST, message)
        selector = dict(label_selector.matchLabels)
    if not selector:
        raise ApiError(Reason.BAD_REQUEST, "it has no labels to select by: give --selector")
    return selector


def _service_ports(exposed: Any, resource: str, opts: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the Service's ports: those of --port, or else all of the object's, with protocols."""
    declared = _declared_ports(exposed, resource)
    wanted = declared
    if opts["port"]:
        numbers = [_parse_port(text) for text in opts["port"].split(",")]
        by_port = {port: (name, port, protocol) for name, port, protocol in declared}
        wanted = [by_port.get(number, ("", number, "")) for number in numbers]
    if not wanted and opts["cluster_ip"] != "None":
        raise ApiError(Reason.BAD_REQUEST, "its containers declare no ports: give --port")
    target_port = opts["target_port"]
    target_field = (
        {"targetPort": int(target_port) if target_port.isdigit() else target_port}
        if target_port
        else {}
    )
    return [
        {
            **({"name": name or f"port-{index}"} if len(wanted) > 1 or not opts["port"] else {}),
            "port": port,
            "protocol": opts["protocol"] or protocol or "TCP",
            **target_field,
        }
        for index, (name, port, protocol) in enumerate(wanted, 1)
    ]


def _declared_ports(exposed: Any, resource: str) -> list[tuple[str, int, str]]:
    """Return the name, number and protocol of each of the object's ports."""
    if resource == "services":
        return [(port.name, port.port, port.protocol) for port in exposed.spec.ports]
    spec = exposed.spec if resource == "pods" else exposed.spec.template.spec
    return [(p.name, p.containerPort, p.protocol) for c in spec.containers for p in c.ports]


def _parse_port(text: str) -> int:
    if not text.isdecimal() or not 1 <= int(text) <= PORT_MAX:
        raise click.UsageError(f'--port: "{text}" is not a port from 1 to {PORT_MAX}')
    return int(text)
