"""Tests that the nodes' rules and the pure decision agree on which peers admit the gateways."""

from __future__ import annotations

from ipaddress import ip_address
from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.objects import network_policy
from holdfast.control.features.networkpolicy.inputs import GATEWAYS_ID
from holdfast.control.store.commands import Key
from tests.features.networkpolicy.model import (
    GATEWAY_PEER,
    IncrementalCluster,
    gateway_node,
    pod,
    policy,
)

LABEL = "app.kubernetes.io/name"
SYSTEM = {"kubernetes.io/metadata.name": "kube-system"}


def expression(operator: str, *values: str) -> dict[str, Any]:
    requirement = {"key": LABEL, "operator": operator, "values": values}
    return {"namespaceSelector": {}, "podSelector": {"matchExpressions": [requirement]}}


def admitted(cluster: IncrementalCluster) -> set[str]:
    cluster.update("n1")
    return {member[0] for member in cluster.proxies["n1"].groups.get(GATEWAYS_ID, ())}


@pytest.mark.parametrize(
    ("peer", "admits"),
    [
        (GATEWAY_PEER, True),
        (GATEWAY_PEER | {"namespaceSelector": {"matchLabels": SYSTEM}}, True),
        (expression("In", "traefik", "holdfast-gateway"), True),
        (GATEWAY_PEER | {"namespaceSelector": {"matchLabels": {"team": "a"}}}, False),
        ({"podSelector": GATEWAY_PEER["podSelector"]}, False),
        ({"namespaceSelector": {}}, False),
        ({"namespaceSelector": {"matchLabels": SYSTEM}, "podSelector": {}}, False),
        (expression("In", "traefik"), False),
        (expression("NotIn", "traefik"), False),
        (expression("Exists"), False),
    ],
)
def test_only_a_peer_that_names_the_label_admits_the_nodes_addresses(
    peer: dict[str, Any], admits: bool
) -> None:
    node, web = gateway_node("n2", "192.0.2.2", "10.244.2.0/24"), pod("web", "n1", "10.244.1.2")
    rules = policy("web", ingress=[{"from": [peer]}])
    cluster = IncrementalCluster("n1")
    for message in (core.Namespace(metadata={"name": "kube-system", "labels": SYSTEM}), web):
        cluster.put(message)
    cluster.put(node)
    cluster.put(rules)
    gateways = connectivity.GatewayPeers(frozenset(network_policy.gateway_addresses(node)), SYSTEM)
    evaluator = connectivity.PolicyEvaluator([rules], gateways)
    destination = connectivity.pod_end(web, {})
    allowed = {
        address
        for address in ("192.0.2.2", "10.244.2.0", "192.0.2.3")
        if evaluator.decide(
            connectivity.PolicyConnection(
                connectivity.ConnectionEnd(ip_address(address)), destination, "TCP", 80
            )
        ).allowed
    }
    assert admitted(cluster) == allowed == ({"192.0.2.2", "10.244.2.0"} if admits else set())


def test_the_group_follows_the_nodes_and_is_only_for_ingress() -> None:
    cluster = IncrementalCluster("n1")
    cluster.put(pod("web", "n1", "10.244.1.2"))
    cluster.put(policy("web", ingress=[{"from": [GATEWAY_PEER]}]))
    assert admitted(cluster) == set()
    cluster.put(gateway_node("n2", "192.0.2.2", "10.244.2.0/24"))
    cluster.put(gateway_node("n3", "192.0.2.3", ""))
    assert admitted(cluster) == {"192.0.2.2", "10.244.2.0", "192.0.2.3"}
    cluster.put(gateway_node("n2", "192.0.2.9", "10.244.2.0/24"))
    cluster.put(core.Node(metadata={"name": "n3"}))
    assert admitted(cluster) == {"192.0.2.9", "10.244.2.0"}
    cluster.put(gateway_node("n3", "192.0.2.3", ""))
    cluster.delete(Key("nodes", "", "n2"))
    assert admitted(cluster) == {"192.0.2.3"}
    cluster.put(policy("web", policyTypes=["Egress"], egress=[{"to": [GATEWAY_PEER]}]))
    assert admitted(cluster) == set()
