"""Move the ports of a Service to another machine (`api.objects.machine_ports`).

The request stays if the wait ends early, so the move can still complete.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import TYPE_CHECKING

from holdfast.api.objects import machine_ports, port_grants, readiness
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.references import format_labels
from holdfast.system.network import ip_families
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Pod, Service

TIMEOUT_S = 60.0
_POLL_S = 0.25


async def move(client: Client, service: Service, node: str = "") -> Service:
    """Ask for the move of `machine_ports.MOVE`, and return the Service afterwards.

    Without a `node`, that needs a pod elsewhere, so the wait ends if none is on its way. Raises
    ApiError.
    """
    name, namespace = service.metadata.name, service.metadata.namespace
    patch = json.dumps({"metadata": {"annotations": {machine_ports.MOVE: node}}}).encode()
    await client.patch("services", name, namespace, "merge", patch)
    selector = format_labels(dict(service.spec.selector))
    left = machine_ports.lasting_nodes(service)
    with contextlib.suppress(TimeoutError):
        async with concurrency.timeout(TIMEOUT_S):
            while True:
                await asyncio.sleep(_POLL_S)
                service = await client.get("services", name, namespace)
                if machine_ports.MOVE not in service.metadata.annotations:
                    break
                pods = (await client.list("pods", namespace, labels=selector)).objects
                if not (node or any(_is_elsewhere(pod, left) for pod in pods)):
                    break
    return service


def _is_elsewhere(pod: Pod, left: list[str]) -> bool:
    scheduled = condition(pod.status.conditions, "PodScheduled")
    is_stuck = scheduled is not None and scheduled.reason == "Unschedulable"
    return readiness.pod_active(pod) and not is_stuck and pod.spec.nodeName not in left


def describe(service: Service, node: str = "") -> str:
    """Return a Service's ports with their machines, or with one: "192.0.2.7:8080 (node-1)"."""
    ports = ",".join(port_grants.format_ports(machine_ports.wanted(service)))
    machines = (each for each in service.status.loadBalancer.ingress if node in ("", each.hostname))
    return ", ".join(
        f"{ip_families.host_port(each.ip, 0).removesuffix('0')}{ports} ({each.hostname})"
        for each in machines
    )
