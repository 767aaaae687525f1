"""Test that each node's incrementally updated rules make the same decisions as the policies.

Random changes are applied to an `IncrementalCluster`, and `NaiveCluster` computes the expected
decisions from scratch.
"""

from __future__ import annotations

import random
from ipaddress import ip_address, ip_network
from itertools import product

import pytest

from holdfast.api import selectors
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.baseline_policies import BASELINE, TIER_ANNOTATION
from holdfast.api.objects.network_policy import RESOURCE
from holdfast.control.features.networkpolicy import feeds
from tests.features.networkpolicy.model import POD_RANGES, IncrementalCluster, pod, policy

NODES = ("n1", "n2")
NAMESPACES = ("a", "b", "kube-system")
ADDRESSES = ("10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.9", "fd00::1")
PORTS = (80, 81)


def random_labels(rng):
    return {key: rng.choice("xy") for key in ("app", "tier") if rng.random() < 0.7}


def random_selector(rng):
    key = rng.choice(("app", "tier"))
    return rng.choice(
        [
            {},
            {"matchLabels": random_labels(rng)},
            {"matchExpressions": [{"key": key, "operator": "In", "values": ["x", "y"]}]},
            {"matchExpressions": [{"key": key, "operator": "NotIn", "values": ["x"]}]},
            {"matchExpressions": [{"key": key, "operator": "DoesNotExist"}]},
        ]
    )


def random_rules(rng, peers_field):
    peers = [
        {"podSelector": random_selector(rng)},
        {"namespaceSelector": random_selector(rng)},
        {"namespaceSelector": random_selector(rng), "podSelector": random_selector(rng)},
        {"ipBlock": {"cidr": "10.0.0.0/29", "except": ["10.0.0.2/32"]}},
    ]
    ports = [
        {"protocol": "TCP", "port": {"intVal": 80}},
        {"protocol": "TCP", "port": {"intVal": 81}, "endPort": 90},
        {"protocol": "TCP", "port": {"type": 1, "strVal": "http"}},
        {"protocol": "UDP"},
    ]
    return [
        {
            peers_field: rng.sample(peers, rng.choice((0, 1, 1, 2))),
            "ports": rng.sample(ports, rng.randrange(3)),
        }
        for _ in range(rng.randrange(3))
    ]


def random_object(rng):
    namespace, roll = rng.choice(NAMESPACES), rng.random()
    if roll < 0.15:
        return core.Namespace(metadata={"name": namespace, "labels": random_labels(rng)})
    if roll < 0.45:
        message = policy(
            f"policy{rng.randrange(2)}",
            namespace,
            podSelector=random_selector(rng),
            policyTypes=rng.sample(["Ingress", "Egress"], rng.randint(1, 2)),
            ingress=random_rules(rng, "from"),
            egress=random_rules(rng, "to"),
        )
        if message.spec.policyTypes == ["Ingress"] and rng.random() < 0.6:
            message.metadata.annotations[TIER_ANNOTATION] = BASELINE
        return message
    name, address = f"pod{rng.randrange(3)}", rng.choice(("", *ADDRESSES))
    message = pod(name, rng.choice(NODES), address, namespace, **random_labels(rng))
    if address and rng.random() < 0.2:
        message.status.podIPs.add(ip="fd00::1")
    message.spec.containers[0].ports.add(name="http", containerPort=rng.choice(PORTS))
    message.spec.hostNetwork = rng.random() < 0.1
    message.status.phase = "Succeeded" if rng.random() < 0.1 else "Running"
    if rng.random() < 0.1:
        message.metadata.deletionTimestamp.seconds = 1
    return message


class NaiveCluster:
    """The reference model, which evaluates each connection directly against the API objects."""

    def __init__(self, entries):
        def messages(resource):
            return [entry.message for entry in entries if entry.key.resource == resource]

        entries = sorted(entries, key=lambda entry: entry.created)
        self.policies = messages(RESOURCE)
        self.labels = {ns.metadata.name: ns.metadata.labels for ns in messages("namespaces")}
        pods = sorted(messages("pods"), key=lambda p: not p.metadata.HasField("deletionTimestamp"))
        # The pod for each (node, address). If pods share one, those that are not terminating take
        # precedence, and then the newest.
        self.owners = {
            (candidate.spec.nodeName, address): candidate
            for candidate in pods
            if not candidate.spec.hostNetwork and candidate.status.phase == "Running"
            for address in (candidate.status.podIP, *(ip.ip for ip in candidate.status.podIPs))
            if address
        }

    def allows(self, local, direction, address, port):
        """Return whether the policies let the pod `local` connect to or accept from `address`."""
        isolating = [
            candidate
            for candidate in self.policies
            if candidate.metadata.namespace == local.metadata.namespace
            and direction.title() in candidate.spec.policyTypes
            and selectors.from_message(candidate.spec.podSelector).matches(local.metadata.labels)
        ]
        ordinary = [each for each in isolating if TIER_ANNOTATION not in each.metadata.annotations]
        if ordinary or not any(ip_address(address) in cidr for cidr in POD_RANGES):
            isolating = ordinary
        remotes = [owner for (_, owned), owner in self.owners.items() if owned == address]
        for candidate, remote in product(isolating, remotes or [None]):
            for rule in getattr(candidate.spec, direction):
                peers = rule.to if direction == "egress" else getattr(rule, "from")
                server = remote if direction == "egress" else local
                if (
                    not peers or any(self.is_peer(peer, local, remote, address) for peer in peers)
                ) and (not rule.ports or any(has_port(p, server, port) for p in rule.ports)):
                    return True
        return not isolating

    def is_peer(self, peer, local, remote, address):
        if peer.HasField("ipBlock"):
            cidrs = (peer.ipBlock.cidr, *getattr(peer.ipBlock, "except"))
            inside, *excepted = (ip_address(address) in ip_network(cidr) for cidr in cidrs)
            return inside and not any(excepted)
        if remote is None:
            return False
        namespace = remote.metadata.namespace
        if peer.HasField("namespaceSelector"):
            labels = self.labels.get(namespace, {})
            in_namespace = selectors.from_message(peer.namespaceSelector).matches(labels)
        else:
            in_namespace = namespace == local.metadata.namespace
        pods = selectors.from_message(peer.podSelector)
        return in_namespace and pods.matches(remote.metadata.labels)


def has_port(allowed, server, port):
    """Return whether the policy port `allowed` matches TCP `port` of the destination pod.

    `server` is that pod, or None if the destination is not a pod.
    """
    if allowed.protocol != "TCP":
        return False
    if allowed.port.strVal:
        return server is not None and server.spec.containers[0].ports[0].containerPort == port
    return allowed.port.intVal <= port <= (allowed.endPort or allowed.port.intVal)


def check_node(cluster, node):
    """Assert that the node's proxy has the same pods and decisions as `NaiveCluster`."""
    naive, proxy = NaiveCluster(cluster.entries.values()), cluster.proxies[node]
    owners = {
        address: owner
        for (owner_node, address), owner in naive.owners.items()
        if owner_node == node
    }
    received = [(ip, local.uid) for local in proxy.pods.values() for ip in local.addresses]
    assert sorted(received) == sorted((ip, owner.metadata.uid) for ip, owner in owners.items())
    for local, *connection in product(owners.values(), ("ingress", "egress"), ADDRESSES, PORTS):
        assert proxy.allows(local.metadata.uid, *connection) == naive.allows(local, *connection)


@pytest.mark.parametrize("seed", range(25))
def test_incremental_rules_agree_with_the_policies(seed, monkeypatch):
    if seed % 2:
        monkeypatch.setattr(feeds, "MESSAGE_BYTES", 100)
        monkeypatch.setattr(feeds, "MEMBERS_PER_STEP", 2)
    rng, cluster = random.Random(seed), IncrementalCluster(*NODES)
    for _ in range(150):
        if cluster.entries and rng.random() < 0.2:
            cluster.delete(rng.choice(list(cluster.entries)))
        else:
            cluster.put(random_object(rng))
        # The second node is slow, so many changes merge into one update.
        for node, chance in zip(NODES, (0.4, 0.1), strict=True):
            if rng.random() < 0.02:
                cluster.feeds.open(node)
                cluster.unsent.add(node)
            if rng.random() < chance:
                cluster.update(node)
                check_node(cluster, node)
    for key in list(cluster.entries):
        cluster.delete(key)
    for node in NODES:
        cluster.update(node)
        assert not any(vars(cluster.proxies[node]).values())
    leftovers = {
        name for name, value in vars(cluster.index).items() if value and isinstance(value, dict)
    }
    assert not leftovers
