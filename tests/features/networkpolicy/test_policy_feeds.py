"""Test what nodes receive for particular policies, and the Events for denied connections."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import events, fault_events
from holdfast.api.objects.network_policy import DOMAINS_ANNOTATION
from holdfast.api.rpc.v1 import policies_pb2 as wire
from holdfast.control.features.networkpolicy import denials
from tests.features.networkpolicy.model import IncrementalCluster, pod, policy

FROM_WEB = [{"from": [{"podSelector": {"matchLabels": {"app": "web"}}}]}]


def test_a_new_pod_reaches_only_the_nodes_whose_rules_change():
    cluster = IncrementalCluster("n1", "n2", "n3")
    for name in ("first", "second"):
        cluster.put(policy(name, podSelector={"matchLabels": {"app": "db"}}, ingress=FROM_WEB))
    cluster.put(pod("db", "n1", "10.0.1.1", app="db"))
    for node in cluster.proxies:
        cluster.update(node)
    cluster.put(pod("web", "n2", "10.0.2.1", app="web"))
    [update] = cluster.update("n1")
    assert [[member.address for member in group.added] for group in update.groups] == [["10.0.2.1"]]
    assert not update.pods
    assert not update.policies
    assert len(cluster.update("n2")[0].pods) == 1
    assert not cluster.update("n3")
    cluster.put(pod("web", "n2", "10.0.2.1", app="web"))
    assert not cluster.update("n2"), "a status update that changes no rule is not sent"


def test_cluster_dns_follows_the_labels_of_kube_system():
    cluster = IncrementalCluster("n1")
    peer = {"namespaceSelector": {"matchLabels": {"role": "dns"}}}
    port = {"protocol": "UDP", "port": {"type": 1, "strVal": "dns"}}
    cluster.put(policy("dns", policyTypes=["Egress"], egress=[{"to": [peer], "ports": [port]}]))
    cluster.put(pod("web", "n1", "10.0.1.1"))
    assert not any(rule.cluster_dns for rule in cluster.update("n1")[0].policies[0].egress)
    cluster.put(core.Namespace(metadata={"name": "kube-system", "labels": {"role": "dns"}}))
    expected = wire.NodePolicyRule(cluster_dns=True, ports=[{"protocol": "UDP", "port": 53}])
    assert expected in cluster.update("n1")[0].policies[0].egress


def test_domain_names_become_egress_rules():
    cluster, domains = IncrementalCluster("n1"), policy("domains", policyTypes=["Egress"])
    domains.metadata.annotations[DOMAINS_ANNOTATION] = "example.com:443, *.example.org"
    cluster.put(domains)
    cluster.put(pod("web", "n1", "10.0.1.1"))
    assert list(cluster.update("n1")[0].policies[0].egress) == [
        wire.NodePolicyRule(domain_names=["example.com"], ports=[{"protocol": "TCP", "port": 443}]),
        wire.NodePolicyRule(domain_names=["*.example.org"]),
    ]


@pytest.mark.parametrize(
    ("node", "source", "destination", "egress", "expected_endpoints"),
    [
        ("n1", "10.0.2.1", "10.0.1.1", False, "pod other/scan to pod default/db"),
        ("n1", "192.0.2.1", "10.0.1.1", False, "192.0.2.1 to pod default/db"),
        ("n1", "10.0.1.1", "10.0.2.2", True, "pod default/db to pod default/web"),
        ("n1", "10.0.1.1", "10.0.2.1", True, "pod default/db to 10.0.2.1"),
        ("n2", "10.0.2.1", "10.0.1.1", False, None),
        ("n2", "10.0.1.1", "10.0.2.1", False, None),
        ("n1", "not an address", "10.0.1.1", False, None),
    ],
)
def test_events_for_denied_connections(node, source, destination, egress, expected_endpoints):
    cluster = IncrementalCluster()
    cluster.put(policy("in"))
    cluster.put(policy("out", policyTypes=["Egress"]))
    cluster.put(pod("db", "n1", "10.0.1.1"))
    cluster.put(pod("scan", "n2", "10.0.2.1", "other"))
    cluster.put(pod("web", "n2", "10.0.2.2"))
    denied = wire.DeniedConnection(
        source=source, destination=destination, protocol="TCP", port=80, egress=egress
    )
    event = denials.denial_event(cluster.index, node, denied)
    if expected_endpoints is None:
        assert event is None
        return
    direction, name = ("egress", "out") if egress else ("ingress", "in")
    assert (event.about.namespace, event.about.name) == ("default", "db")
    assert event.info.message == (
        f"Denied a connection from {expected_endpoints} on TCP port 80: "
        f"no {direction} rule of NetworkPolicy default/{name} allows it"
    )
    stored = events.build(*event, now=0, suffix="a")
    assert fault_events.reported_denial(stored) == (80, egress, (name,))
    client, server = expected_endpoints.replace("pod ", "").split(" to ")
    assert fault_events.denied_ends(stored) == (client, server, "TCP")
    assert fault_events.denied_client(stored) == ("" if client == source else client)
    assert fault_events.is_between_pods(stored) == (expected_endpoints.count("pod ") == 2)


def test_a_user_may_have_written_anything_into_a_denial():
    event = core.Event(reason=fault_events.DENIED)
    for key in ("client", "server", "port", "direction"):
        event.metadata.annotations[f"holdfast.dev/denied-{key}"] = "\N{SUPERSCRIPT TWO}"
    assert fault_events.reported_denial(event) == fault_events.ReportedDenial()
    assert not fault_events.denied_client(event)


def test_denied_connections_are_rate_limited():
    limiter = denials.DenialLimiter()
    assert limiter.take(1000, 1.0) == denials.REPORTS_MAX
    assert limiter.take(1, 2.0) == 0
    assert limiter.take(1, 1.0 + denials.WINDOW_S) == 1
