"""Generate small clusters with NetworkPolicies ("worlds"), and connections to probe them with.

A seed always gives the same world. The worlds use few labels, ports and ranges, so that rules often
match. Every object is valid and defaulted, so tests can also load a world into real components.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from ipaddress import ip_address, ip_network
from typing import Any, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.features.networkpolicy.connectivity import ConnectionEnd, PolicyConnection
from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.api.objects.network_policy import DOMAINS_ANNOTATION
from holdfast.api.objects.rules import network_policies
from holdfast.api.values.network_defaults import CLUSTER_DNS_IP
from tests.support.objects import decoded

NAMESPACES = ("shop", "data", "kube-system")
PORTS = (53, 80, 81, 82, 443)
PROTOCOLS = ("TCP", "TCP", "UDP")
PORT_NAMES = ("http", "dns", "dns-tcp")
DOMAIN_NAMES = ("example.com", "api.example.com", "a.b.example.com", "notexample.com")
_POD_LABELS = {"app": ("web", "db"), "tier": ("front", "back"), "k8s-app": ("kube-dns",)}
_NAMESPACE_LABELS = {"team": ("red", "blue"), "kubernetes.io/metadata.name": NAMESPACES}
_DOMAIN_ENTRIES = ("example.com", "*.example.com:443", "api.example.com:80-81/UDP", "*.com:80")


class AddressPlan(NamedTuple):
    """The addresses of a world in one IP family."""

    nodes: Sequence[str]
    pod_ranges: Sequence[str]
    """One range for each node. Pods get the addresses from offset 2 on."""
    outside: Sequence[str]
    """One address outside the cluster for each of `DOMAIN_NAMES`."""
    dns: str


IPV4 = AddressPlan(
    ("192.0.2.1", "192.0.2.2"),
    ("10.244.0.0/24", "10.244.1.0/24"),
    ("198.51.100.1", "198.51.100.2", "198.51.100.130", "203.0.113.9"),
    CLUSTER_DNS_IP,
)
IPV6 = AddressPlan(
    ("2001:db8::1", "2001:db8::2"),
    ("fd00:244::/64", "fd00:244:0:1::/64"),
    ("2001:db8:1::1", "2001:db8:1::2", "2001:db8:1::82", "2001:db8:2::9"),
    "fd00:96::a",
)


class Probe(NamedTuple):
    """A connection between two addresses of a world."""

    source: str
    destination: str
    protocol: str
    port: int
    domain_name: str = ""
    """The name that the source has resolved to the destination, if any."""


class PolicyWorld(NamedTuple):
    """A generated cluster. Its nodes are named node-0 and node-1."""

    addresses: AddressPlan
    namespaces: dict[str, dict[str, str]]
    """The labels of each namespace."""
    pods: list[core.Pod]
    policies: list[networking.NetworkPolicy]
    probes: list[Probe]

    def pod_at(self, address: str) -> core.Pod | None:
        """Return the pod on the pod network that has an address."""
        pods = (pod for pod in self.pods if not pod.spec.hostNetwork)
        return next((pod for pod in pods if pod.status.podIP == address), None)

    def connection(self, probe: Probe) -> PolicyConnection:
        """Return a probe as the `PolicyConnection` that the module `connectivity` evaluates."""
        destination = self._end(probe.destination, probe.domain_name)
        return PolicyConnection(self._end(probe.source), destination, probe.protocol, probe.port)

    def _end(self, address: str, domain_name: str = "") -> ConnectionEnd:
        if address == self.addresses.dns:
            return connectivity.cluster_dns_end(address, self.namespaces["kube-system"])
        for pod in self.pods:
            if pod.status.podIP == address:
                return connectivity.pod_end(pod, self.namespaces[pod.metadata.namespace])
        return ConnectionEnd(ip_address(address), domain_name)


def generate(seed: int, addresses: AddressPlan = IPV4, probes: int = 20) -> PolicyWorld:
    """Return the world of a seed, with six pods, up to five policies and `probes` probes."""
    rng = random.Random(seed)
    namespaces = {
        name: _labels(rng, _NAMESPACE_LABELS) | {"kubernetes.io/metadata.name": name}
        for name in NAMESPACES
    }
    pods = [_pod(rng, index, addresses) for index in range(6)]
    pod_addresses = [pod.status.podIP for pod in pods]
    known_addresses = [*pod_addresses, *addresses.nodes, *addresses.outside, addresses.dns]
    policies = [_policy(rng, index, known_addresses) for index in range(rng.randint(1, 5))]
    connections = [_probe(rng, pod_addresses, addresses) for _ in range(probes)]
    return PolicyWorld(addresses, namespaces, pods, policies, connections)


def _labels(rng: random.Random, choices: dict[str, Any]) -> dict[str, str]:
    return {key: rng.choice(values) for key, values in choices.items() if rng.random() < 0.6}


def _pod(rng: random.Random, index: int, addresses: AddressPlan) -> core.Pod:
    node, on_host = rng.randrange(len(addresses.nodes)), rng.random() < 0.1
    pod = core.Pod()
    pod.metadata.name, pod.metadata.uid = f"pod-{index}", f"uid-{index}"
    pod.metadata.namespace = rng.choice(NAMESPACES)
    pod.metadata.labels.update(_labels(rng, _POD_LABELS))
    pod.spec.nodeName, pod.spec.hostNetwork = f"node-{node}", on_host
    container = pod.spec.containers.add(name="main", image="server")
    count = rng.randint(0, 2)
    for name, port in zip(rng.sample(PORT_NAMES, count), rng.sample(PORTS, count), strict=True):
        container.ports.add(name=name, containerPort=port, protocol=rng.choice(PROTOCOLS))
    own_address = str(ip_network(addresses.pod_ranges[node])[index + 2])
    status = pod.status
    status.phase, status.hostIP = "Running", addresses.nodes[node]
    status.podIP = status.hostIP if on_host else own_address
    status.podIPs.add(ip=status.podIP)
    return pod


def _selector(rng: random.Random, choices: dict[str, Any]) -> dict[str, Any]:
    key, form = rng.choice([*choices]), rng.random()
    if form < 0.45:
        return {}
    if form < 0.7:
        return {"matchLabels": {key: rng.choice(choices[key])}}
    operator = rng.choice(("In", "NotIn", "Exists", "DoesNotExist"))
    values = rng.sample(choices[key], rng.randint(1, len(choices[key])))
    expression = {"key": key, "operator": operator, "values": values if "In" in operator else []}
    return {"matchExpressions": [expression]}


def _ip_block(rng: random.Random, anchors: Sequence[str]) -> dict[str, Any]:
    """Return an ipBlock whose range and exceptions each contain one of the addresses `anchors`."""
    anchor = ip_address(rng.choice(anchors))
    bits = anchor.max_prefixlen
    block = ip_network((anchor, bits - rng.choice((0, 2, 8, 16, bits))), strict=False)
    exceptions = [
        ip_network((rng.choice(anchors), bits - rng.choice((0, 1, 7))), strict=False)
        for _ in range(rng.randint(0, 5))
    ]
    valid_exceptions = [
        exception
        for exception in exceptions
        if exception[0] in block and exception.prefixlen > block.prefixlen
    ]
    return {"cidr": str(block), "except": [*map(str, valid_exceptions)]}


def _peer(rng: random.Random, anchors: Sequence[str]) -> dict[str, Any]:
    form = rng.randrange(4)
    if form == 0:
        return {"ipBlock": _ip_block(rng, anchors)}
    pods = {"podSelector": _selector(rng, _POD_LABELS)}
    namespaces = {"namespaceSelector": _selector(rng, _NAMESPACE_LABELS)}
    return (pods, namespaces, pods | namespaces)[form - 1]


def _port(rng: random.Random) -> dict[str, Any]:
    number = rng.choice(PORTS)
    forms: list[dict[str, Any]] = [
        {},
        {"port": number},
        {"port": number, "endPort": number + rng.choice((0, 1, 400))},
        {"port": rng.choice(PORT_NAMES)},
    ]
    return {"protocol": rng.choice(PROTOCOLS), **rng.choice(forms)}


def _policy(rng: random.Random, index: int, anchors: Sequence[str]) -> networking.NetworkPolicy:
    spec: dict[str, Any] = {
        "podSelector": _selector(rng, _POD_LABELS),
        "policyTypes": rng.choice(([], ["Ingress"], ["Egress"], ["Ingress", "Egress"])),
    }
    for direction, peers_field in (("ingress", "from"), ("egress", "to")):
        spec[direction] = [
            {
                peers_field: [_peer(rng, anchors) for _ in range(rng.choice((0, 1, 1, 2)))],
                "ports": [_port(rng) for _ in range(rng.randint(0, 2))],
            }
            for _ in range(rng.randint(0, 2))
        ]
    metadata = {"name": f"policy-{index}", "namespace": rng.choice(NAMESPACES)}
    policy = decoded(networking.NetworkPolicy, {"metadata": metadata, "spec": spec})
    network_policies.default(policy)
    if "Egress" in policy.spec.policyTypes and rng.random() < 0.4:
        policy.metadata.annotations[DOMAINS_ANNOTATION] = ", ".join(rng.sample(_DOMAIN_ENTRIES, 2))
    return policy


def _probe(rng: random.Random, pod_addresses: Sequence[str], addresses: AddressPlan) -> Probe:
    protocol, port, form = rng.choice(PROTOCOLS), rng.choice(PORTS), rng.random()
    pod, host = rng.choice(pod_addresses), rng.choice((*addresses.nodes, *addresses.outside))
    if form < 0.1:
        return Probe(pod, addresses.dns, protocol, 53)
    if form < 0.2:
        address, name = rng.choice([*zip(addresses.outside, DOMAIN_NAMES, strict=True)])
        return Probe(pod, address, protocol, port, name)
    if form < 0.3:
        return Probe(pod, host, protocol, port)
    if form < 0.45:
        return Probe(host, pod, protocol, port)
    return Probe(pod, rng.choice(pod_addresses), protocol, port)
