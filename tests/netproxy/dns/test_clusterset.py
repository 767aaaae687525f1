"""Test the names of multi-cluster Services."""

from __future__ import annotations

import dns.message
import dns.rcode
import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.federation import multicluster
from holdfast.api.objects import topology
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, SERVICES, ProxyState
from holdfast.netproxy.dns.answers import DnsAnswer, handle_query
from tests.netproxy.builders import endpoints, service
from tests.netproxy.dns.zones import example_state

DOMAIN = "default.svc.clusterset.local"
LONG_NAME = "n" * 63


def derived(name: str, address: str) -> core.Service:
    message = service(multicluster.derived_name(name), address, ports=[("sql", 5432)])
    message.metadata.labels[multicluster.SERVICE_NAME_LABEL] = name
    return message


def state_with_imports() -> ProxyState:
    state = example_state()
    for name, address in (("web", "10.96.2.1"), ("db", "None"), (LONG_NAME, "10.96.2.2")):
        state.put(SERVICES, derived(name, address))
        for cluster, pod in (("east", "10.244.1.5"), ("west", "10.2.0.5")):
            owner = multicluster.derived_name(name)
            imported = endpoints(owner, pod, ports=[("sql", 5432)], suffix=cluster)
            imported.metadata.labels[topology.SOURCE_CLUSTER_LABEL] = cluster
            imported.endpoints[0].hostname = "db-0"
            state.put(ENDPOINT_SLICES, imported)
    return state


@pytest.mark.parametrize(
    ("name", "record_type", "expected"),
    [
        (f"web.{DOMAIN}", "A", ["10.96.2.1"]),
        (f"{LONG_NAME}.{DOMAIN}", "A", ["10.96.2.2"]),
        (f"_sql._tcp.web.{DOMAIN}", "SRV", [f"0 100 5432 web.{DOMAIN}."]),
        (f"db-0.east.web.{DOMAIN}", "A", None),
        (f"db.{DOMAIN}", "A", ["10.2.0.5", "10.244.1.5"]),
        (f"db-0.west.db.{DOMAIN}", "A", ["10.2.0.5"]),
        (f"db.{DOMAIN}", "SRV", [f"0 50 5432 db-0.{c}.db.{DOMAIN}." for c in ("east", "west")]),
        (f"west.db.{DOMAIN}", "A", []),
        (f"db-0.db.{DOMAIN}", "A", None),
        (f"dual.{DOMAIN}", "A", None),
        (DOMAIN, "A", []),
        ("other.svc.clusterset.local", "A", None),
        ("dns-version.clusterset.local", "TXT", ['"1.0.0"']),
        ("web.default.svc.cluster.local", "A", ["10.96.1.1"]),
        ("5.1.244.10.in-addr.arpa", "PTR", ["db-0.db.default.svc.cluster.local."]),
    ],
)
def test_answers(name: str, record_type: str, expected: list[str] | None) -> None:
    query = dns.message.make_query(name, record_type).to_wire()
    answer = handle_query(query, state_with_imports().zone, tcp=False)
    assert isinstance(answer, DnsAnswer)
    reply = dns.message.from_wire(answer.rotations[0])
    assert (reply.rcode() == dns.rcode.NXDOMAIN) == (expected is None)
    assert sorted(str(data) for rrset in reply.answer for data in rrset) == (expected or [])
    authorities = [str(rrset.name) for rrset in reply.authority]
    assert authorities == ([] if expected else ["clusterset.local."])


def test_the_domain_is_forwarded_while_nothing_is_imported() -> None:
    state, name = example_state(), f"web.{DOMAIN}"
    assert not state.zone.owns(name)
    assert state.put(SERVICES, derived("web", "None"))
    assert state.zone.owns(name)
    assert state.drop(SERVICES, derived("web", "None"))
    assert not state.zone.owns(name)
