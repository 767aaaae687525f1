"""Test the annotation that gives a Service more names in its namespace."""

from __future__ import annotations

from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice
from holdfast.api.objects import dns_service
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.netproxy.dns.zone import DnsZone
from tests.netproxy.builders import service

SUFFIX = ".default.svc.cluster.local"


def test_aliases_resolve_in_their_namespace_and_hide_no_service() -> None:
    zone = DnsZone("cluster.local", (), "")
    db = service("my-db", "10.96.1.1")
    db.metadata.annotations[dns_service.ALIASES_ANNOTATION] = "my_db, db.example,web"
    zone.put(("default", "my-db"), db, ())
    zone.put(("default", "web"), service("web", "10.96.1.2"), ())
    own = zone.find("my-db" + SUFFIX)
    assert own.records
    assert zone.find("my_db" + SUFFIX) == zone.find("db.example" + SUFFIX) == own
    assert zone.find("web" + SUFFIX) != own
    assert not zone.find("my_db.other.svc.cluster.local").exists

    version = zone.version
    zone.put(("default", "my-db"), service("my-db", "10.96.1.1"), ())
    assert not zone.find("my_db" + SUFFIX).exists
    assert zone.version > version


def test_tasks_and_host_names_lead_to_the_pods_of_a_projects_service() -> None:
    zone, web = DnsZone("cluster.local", (), ""), service("web", "None")
    web.metadata.annotations[dns_service.ALIASES_ANNOTATION] = "shop_web"
    endpoints = EndpointSlice(addressType="IPv4")
    for number in 1, 2:
        endpoints.endpoints.add(addresses=[f"10.244.0.{number}"], hostname=f"shop-web-{number}")

    def addresses(name: str) -> list[str]:
        return [record.data for record in zone.find(name + SUFFIX).records if record.type == "A"]

    zone.put(("default", "web"), web, [endpoints], ("10.96.1.2",))
    assert addresses("tasks.web") == addresses("shop_web-2") == []
    web.metadata.labels[COMPOSE_PROJECT] = "shop"
    web.metadata.annotations[dns_service.HOSTNAMES_ANNOTATION] = "true"
    zone.put(("default", "web"), web, [endpoints], ("10.96.1.2",))
    assert addresses("tasks.web") == addresses("tasks.shop_web") == ["10.244.0.1", "10.244.0.2"]
    assert addresses("shop_web") == ["10.96.1.2"] and addresses("shop_web-2") == ["10.244.0.2"]
    assert addresses("example.com") == addresses("_") == []

    version = zone.version
    endpoints.endpoints.add(addresses=["10.244.0.3"], hostname="shop-web-3")
    zone.put(("default", "web"), web, [endpoints], ("10.96.1.2",))
    assert zone.version > version  # A cached denial of the new name has ended.
