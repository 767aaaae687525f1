"""Say where each service's ports are published once a release is done.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.core.v1.core_pb2 import Service
from holdfast.api.objects import machine_ports
from holdfast.applications.model import descriptions, objects, port_addresses
from holdfast.applications.model.port_addresses import PortAddress, PortReach
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.model.records import ReleaseRecord

PORTS_MAX = 10
"""The most ports of one service that are named."""


def find(record: ReleaseRecord, observed: ObservedApplication) -> dict[str, list[str]]:
    """Return a phrase for each port, such as "8080/tcp at 192.0.2.7:8080 (node-1)", by service."""
    spec, found = record.description.spec, dict[str, list[str]]()
    workloads = {each.name: descriptions.workload_of(spec, each)[1] for each in spec.services}
    for key, each in record.objects.items():
        present = observed.port_addresses.get(workloads.get(each.service, ""), ())
        if isinstance(live := observed.own.get(key), Service):
            machines = live.status.loadBalancer.ingress
            present = tuple(PortAddress(item.hostname, item.ip) for item in machines) or present
        for number, protocol, reach, host_ip in _ports_in(each.tree):
            addresses = [item._replace(ip=host_ip or item.ip) for item in present]
            where = port_addresses.describe(number, reach, addresses)
            found.setdefault(each.service, []).append(f"{number}/{protocol.lower()} {where}")
    return {name: phrases.list_first(texts, PORTS_MAX) for name, texts in found.items()}


def _ports_in(tree: Tree) -> Iterator[tuple[int, str, PortReach, str]]:
    """Yield the number, the protocol, the reach and the only address or "" of each port."""
    reaches = {
        machine_ports.ONE_MACHINE: PortReach.FIXED,
        machine_ports.ALL_MACHINES: PortReach.EVERYWHERE,
    }
    if tree["kind"] == "Service" and (reach := reaches.get(tree["spec"].get("loadBalancerClass"))):
        for port in tree["spec"]["ports"]:
            yield port["port"], port.get("protocol", "TCP"), reach, ""
    elif tree["kind"] == "Deployment":
        for port in (p for each in objects.containers_of(tree) for p in each.get("ports", ())):
            if number := port.get("hostPort"):
                yield (
                    number,
                    port.get("protocol", "TCP"),
                    PortReach.WITH_PODS,
                    port.get("hostIP", ""),
                )
