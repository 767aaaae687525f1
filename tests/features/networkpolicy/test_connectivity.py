"""Compares the NetworkPolicy decision with a naive reference on generated clusters.

The reference works on JSON trees and addresses, and shares no code with the decision.
"""

from __future__ import annotations

import re
from collections import Counter
from fnmatch import fnmatchcase
from ipaddress import ip_address, ip_network
from itertools import pairwise
from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.features.networkpolicy.connectivity import DecisionBasis, PolicyEvaluator
from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.api.objects import network_policy
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules import network_policies
from tests.api.objects import policy_worlds
from tests.api.objects.policy_worlds import PolicyWorld, Probe

Tree = dict[str, Any]
COREDNS = {
    "metadata": {"namespace": "kube-system", "labels": {"k8s-app": "kube-dns"}},
    "spec": {
        "containers": [
            {
                "ports": [
                    {"name": "dns", "protocol": "UDP", "containerPort": 53},
                    {"name": "dns-tcp", "protocol": "TCP", "containerPort": 53},
                ]
            }
        ]
    },
}


def selects(selector: Tree, labels: dict[str, str]) -> bool:
    results = [labels.get(key) == value for key, value in selector.get("matchLabels", {}).items()]
    for term in selector.get("matchExpressions", ()):
        exists, is_in = term["key"] in labels, labels.get(term["key"]) in term.get("values", ())
        answers = {"In": is_in, "NotIn": not is_in, "Exists": exists, "DoesNotExist": not exists}
        results.append(answers[term["operator"]])
    return all(results)


class NaiveReference:
    def __init__(self, world: PolicyWorld) -> None:
        self.world = world
        self.policies = [codec.to_json(policy) for policy in world.policies]
        self.pods = {p.status.podIP: codec.to_json(p) for p in world.pods if not p.spec.hostNetwork}
        self.selectable: dict[str, Any] = {**self.pods, world.addresses.dns: COREDNS}

    def allows(self, direction: str, probe: Probe) -> bool:
        own, other = probe.source, probe.destination
        if direction == "ingress":
            own, other = other, own
        pod = self.pods.get(own)
        if pod is None or own == other:
            return True
        if direction == "ingress" and other == pod["status"]["hostIP"]:
            return True
        results = [
            self.policy_allows(policy, direction, other, probe)
            for policy in self.policies
            if policy["metadata"]["namespace"] == pod["metadata"]["namespace"]
            and selects(policy["spec"]["podSelector"], pod["metadata"].get("labels", {}))
            and direction.title() in policy["spec"]["policyTypes"]
        ]
        return not results or any(results)

    def policy_allows(self, policy: Tree, direction: str, other: str, probe: Probe) -> bool:
        namespace = policy["metadata"]["namespace"]
        for rule in policy["spec"].get(direction, ()):
            peers = [
                self.is_peer(p, namespace, other) for p in rule.get("to", rule.get("from", ()))
            ]
            ports = [self.is_port(port, probe) for port in rule.get("ports", ())]
            if any(peers or [True]) and any(ports or [True]):
                return True
        text = policy["metadata"].get("annotations", {}).get("holdfast.dev/egress-domains", "")
        for name, first, last, protocol in re.findall(r"([*a-z.]+):?(\d*)-?(\d*)/?(UDP)?", text):
            on_port = not first or (
                int(first) <= probe.port <= int(last or first)
                and probe.protocol == (protocol or "TCP")
            )
            if direction == "egress" and fnmatchcase(probe.domain_name, name) and on_port:
                return True
        return False

    def is_peer(self, peer: Tree, policy_namespace: str, address: str) -> bool:
        if block := peer.get("ipBlock"):
            ranges = [block["cidr"], *block.get("except", ())]
            inside, *excepted = (ip_address(address) in ip_network(cidr) for cidr in ranges)
            return inside and not any(excepted)
        if address not in self.selectable:
            return False
        metadata = self.selectable[address]["metadata"]
        own_namespace = {"matchLabels": {"kubernetes.io/metadata.name": policy_namespace}}
        return selects(
            peer.get("namespaceSelector", own_namespace),
            self.world.namespaces[metadata["namespace"]],
        ) and selects(peer.get("podSelector", {}), metadata.get("labels", {}))

    def is_port(self, port: Tree, probe: Probe) -> bool:
        if port["protocol"] != probe.protocol:
            return False
        first = port.get("port", probe.port)
        if isinstance(first, int):
            return probe.port in range(first, port.get("endPort", first) + 1)
        pod = self.selectable.get(probe.destination)
        wanted = {"name": first, "protocol": probe.protocol, "containerPort": probe.port}
        return pod is not None and wanted in pod["spec"]["containers"][0].get("ports", ())


@pytest.mark.parametrize("first_seed", range(0, 1000, 50))
def test_decision_agrees_with_the_naive_reference(first_seed: int) -> None:
    bases: Counter[DecisionBasis] = Counter()
    for seed in range(first_seed, first_seed + 50):
        world = policy_worlds.generate(seed, policy_worlds.IPV4 if seed % 4 else policy_worlds.IPV6)
        errors = FieldErrors()
        for policy in world.policies:
            network_policies.validate(policy, errors)
        assert not errors, seed
        evaluator, reference = PolicyEvaluator(world.policies), NaiveReference(world)
        for probe in world.probes:
            egress, ingress = evaluator.decide(world.connection(probe))
            expected = reference.allows("egress", probe), reference.allows("ingress", probe)
            assert (egress.allowed, ingress.allowed) == expected, (seed, probe)
            bases.update((egress.basis, ingress.basis))
    assert set(bases) == set(DecisionBasis)
    assert min(bases[DecisionBasis.RULE], bases[DecisionBasis.NO_RULE]) > 40


@pytest.mark.parametrize(
    ("cidr", "exceptions", "expected"),
    [
        ("0.0.0.0/0", [], ["0.0.0.0/0"]),
        ("10.0.0.0/24", ["10.0.0.64/26"], ["10.0.0.0/26", "10.0.0.128/25"]),
        ("10.0.0.0/24", ["10.0.0.8/32", "10.0.0.0/25", "10.0.0.0/25"], ["10.0.0.128/25"]),
        ("10.0.0.0/24", ["10.0.0.128/25", "10.0.0.0/25"], []),
        ("::/0", ["8000::/1"], ["::/1"]),
        ("2001:DB8:0::/126", ["2001:db8::/128"], ["2001:db8::1/128", "2001:db8::2/127"]),
    ],
)
def test_allowed_ranges_are_disjoint(cidr: str, exceptions: list[str], expected: list[str]) -> None:
    ranges = network_policy.allowed_ranges(networking.IPBlock(cidr=cidr, **{"except": exceptions}))
    assert [*map(str, ranges)] == expected
    assert all(low[-1] < high[0] for low, high in pairwise(ranges))


def test_cluster_dns_is_selected_like_a_coredns_pod() -> None:
    results = set()
    for world in map(policy_worlds.generate, range(30)):
        reference, labels = NaiveReference(world), world.namespaces["kube-system"]
        for policy in world.policies:
            namespace = policy.metadata.namespace
            for peer in (peer for rule in policy.spec.egress for peer in rule.to):
                is_peer = reference.is_peer(codec.to_json(peer), namespace, world.addresses.dns)
                selected = network_policy.selects_cluster_dns(peer, namespace, labels)
                assert selected == (is_peer and not peer.HasField("ipBlock"))
                results.add(selected)
    assert results == {True, False}
