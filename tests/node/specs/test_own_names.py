"""Test the lines of /etc/hosts that let a server bind to the name of its Service."""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import dns_service, stable_addresses
from holdfast.node.specs.pod_dns import own_service_entries

IPS = ("10.244.1.2", "fd44::2")


def stable(name: str, app: str = "db", aliases: str = "") -> core.Service:
    annotations = {
        stable_addresses.ANNOTATION: "true",
        stable_addresses.ALLOCATED_ANNOTATION: "10.96.1.1",
        dns_service.ALIASES_ANNOTATION: aliases,
    }
    spec = {"clusterIP": "None", "selector": {"app": app}, "ipFamilies": ["IPv4"]}
    return core.Service(metadata={"name": name, "annotations": annotations}, spec=spec)


def test_only_the_pods_own_names_lead_to_it() -> None:
    pod = core.Pod(metadata={"labels": {"app": "db"}})
    pod.spec.hostAliases.add(ip="192.0.2.1", hostnames=["overridden"])
    plain = stable("plain")
    plain.metadata.annotations.clear()
    services = [
        stable("db", aliases="shop_db,web"),
        stable("web", "web"),
        stable("overridden"),
        plain,
    ]
    assert own_service_entries(pod, IPS, services) == ["10.244.1.2\tdb", "10.244.1.2\tshop_db"]
