"""Test the annotation that gives a Service more names in its namespace."""

from __future__ import annotations

from holdfast.api.objects import dns_service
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
