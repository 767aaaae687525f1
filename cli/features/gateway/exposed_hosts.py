"""The part of `holdfast expose` that puts a Service behind a host name, with an Ingress."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import codec
from holdfast.api.bulk.calls import write_together
from holdfast.api.bulk.pending_references import PendingObject, correct_warnings
from holdfast.api.client.events import Write, WriteVerb
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.gateway import exposure, gateway, policies
from holdfast.api.features.gateway.exposure import HTTP_PORT
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.cli import creation
from holdfast.cli.output import write_results

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Service, ServicePort

POLLS_MAX = 20
"""How often the new Ingress is read while its status is empty."""
POLL_S = 0.1


async def expose_host(
    client: Client,
    wanted: creation.NewObject,
    opts: dict[str, Any],
    isolated: Mapping[str, str] | None = None,
) -> None:
    """Create the Ingress, and in the same transaction the Service unless a fitting one exists.

    The pods with the labels `isolated` also get a NetworkPolicy that admits the gateway.
    """
    namespace, name = wanted.message.metadata.namespace, wanted.message.metadata.name
    existing = None
    with tolerating(Reason.NOT_FOUND):
        existing = await client.get("services", name, namespace)
    service = wanted if existing is None else wanted._replace(message=existing)
    port = _backend_port(wanted.message, existing, opts)
    ingress = creation.from_tree(
        exposure.ingress_for(wanted.message, port, opts["host"], opts["path"], opts["issuer"])
    )
    if await exposure.needs_built_in_class(client):
        ingress.message.spec.ingressClassName = gateway.CLASS_NAME
    new_objects = [service, ingress] if existing is None else [ingress]
    admitting = await _missing_policy(client, service.message, port, isolated) if isolated else []
    new_objects += admitting
    dry_run, output_format = opts["dry_run"], opts["output"]
    if dry_run != "client":
        correct_warnings(
            client, [PendingObject(new.kind, namespace, new.message) for new in new_objects]
        )
        new_objects = await _create_together(client, new_objects, opts)
    if not output_format.table:
        reused = [] if existing is None else [service]
        write_results.show([new[:2] for new in reused + new_objects], output_format)
        return
    verb = "created" if existing is None else "unchanged"
    click.echo(write_results.format_line(service.kind, name, verb, dry_run))
    for new in (ingress, *admitting):
        click.echo(write_results.format_line(new.kind, name, "created", dry_run))
    if dry_run == "none":
        click.echo(await directions(client, namespace, name))


async def _missing_policy(
    client: Client, service: Service, port: int, selector: Mapping[str, str]
) -> list[creation.NewObject]:
    (entry,) = (each for each in service.spec.ports if (each.port, each.protocol) == (port, "TCP"))
    name, namespace = service.metadata.name, service.metadata.namespace
    policy = creation.from_tree(
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": name, "namespace": namespace},
            "spec": policies.admitting(selector, [codec.to_json(entry).get("targetPort") or port]),
        }
    )
    with tolerating(Reason.NOT_FOUND):
        await client.get(policy.kind.resource, name, namespace)
        return []
    return [policy]


def _backend_port(wanted: Service, existing: Service | None, opts: dict[str, Any]) -> int:
    """Return the Service's port for the Ingress. Raises ApiError if the Service does not fit."""
    wanted_ports = [port for port in wanted.spec.ports if port.protocol == "TCP"]
    if not wanted_ports:
        raise ApiError(Reason.BAD_REQUEST, "--host needs a TCP port: give --port")
    if existing is None:
        return _http_port(wanted_ports)
    ports = [port for port in existing.spec.ports if port.protocol == "TCP"]
    if opts["port"]:
        ports = [port for port in ports if any(port.port == new.port for new in wanted_ports)]
    if opts["target_port"]:
        target = codec.to_json(wanted_ports[0])["targetPort"]
        ports = [port for port in ports if codec.to_json(port).get("targetPort") == target]
    differences = {
        "selects other pods": dict(existing.spec.selector) != dict(wanted.spec.selector),
        "has other ports": not ports,
        "has another type": wanted.spec.type not in ("ClusterIP", existing.spec.type),
        "has another cluster IP": wanted.spec.clusterIP not in ("", existing.spec.clusterIP),
        "has another session affinity": (
            wanted.spec.sessionAffinity not in ("", existing.spec.sessionAffinity)
        ),
    }
    for difference, applies in differences.items():
        if applies:
            message = f'the Service "{existing.metadata.name}" exists and {difference}: give --name'
            raise ApiError(Reason.ALREADY_EXISTS, message)
    return _http_port(ports)


def _http_port(ports: list[ServicePort]) -> int:
    """Return the only port, or else the one that is named "http" or has the number 80."""
    likely = ports
    if len(ports) > 1:
        likely = [port for port in ports if port.name == "http" or port.port == HTTP_PORT]
    if len(likely) != 1:
        numbers = ", ".join(str(port.port) for port in ports)
        raise ApiError(Reason.BAD_REQUEST, f"--host needs one of the ports {numbers}: give --port")
    return likely[0].port


async def _create_together(
    client: Client, new_objects: list[creation.NewObject], opts: dict[str, Any]
) -> list[creation.NewObject]:
    """Create all objects or none, and return them as stored. Raises ApiError."""
    writes = [Write(WriteVerb.CREATE, new.kind.resource, new.message) for new in new_objects]
    if opts["dry_run"] == "server":
        stored = [
            await client.create(write.resource, write.message, dry_run=True) for write in writes
        ]
    else:
        await write_together(client, writes)
        metadata = new_objects[0].message.metadata
        stored = [
            await client.get(write.resource, metadata.name, metadata.namespace) for write in writes
        ]
    return [new._replace(message=message) for new, message in zip(new_objects, stored, strict=True)]


async def directions(client: Client, namespace: str, name: str, host: str = "") -> str:
    """Wait briefly for the Ingress's status, and return how to reach it or to get an address."""
    for _ in range(POLLS_MAX):
        ingress = await client.get(INGRESSES, name, namespace)
        if ingress.status.loadBalancer.ingress:
            break
        await asyncio.sleep(POLL_S)
    return exposure.directions(
        ingress, host, has_host_ports=await exposure.are_host_ports_allowed(client)
    )
