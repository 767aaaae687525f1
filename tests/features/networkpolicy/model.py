"""A cluster whose policy rules are computed incrementally, and a model of the proxies' state."""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from typing import Any

from google.protobuf.json_format import ParseDict

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.objects.network_policy import GATEWAY_LABELS, RESOURCE
from holdfast.api.rpc.v1 import policies_pb2 as wire
from holdfast.control.cache import CacheEntry
from holdfast.control.features.networkpolicy.feeds import PolicyFeeds
from holdfast.control.features.networkpolicy.index import PolicyIndex
from holdfast.control.store.commands import Key

RESOURCE_OF = {
    core.Pod: "pods",
    core.Node: "nodes",
    core.Namespace: "namespaces",
    networking.NetworkPolicy: RESOURCE,
}

POD_RANGES = (ip_network("10.0.0.0/29"), ip_network("fd00::/64"))
GATEWAY_PEER = {"namespaceSelector": {}, "podSelector": {"matchLabels": dict(GATEWAY_LABELS)}}


def pod(name: str, node: str, address: str, namespace: str = "default", **labels: str) -> core.Pod:
    message = core.Pod(metadata={"name": name, "namespace": namespace, "labels": labels})
    message.spec.nodeName = node
    message.spec.containers.add(name="main", image="image:1")
    if address:
        message.status.podIP = address
    return message


def policy(name: str, namespace: str = "default", **spec: Any) -> networking.NetworkPolicy:
    spec = {"podSelector": {}, "policyTypes": ["Ingress"], **spec}
    document = {"metadata": {"name": name, "namespace": namespace}, "spec": spec}
    return ParseDict(document, networking.NetworkPolicy())


def gateway_node(name: str, address: str, pod_range: str) -> core.Node:
    node = core.Node(metadata={"name": name, "labels": {GATEWAY_NODE_LABEL: "true"}})
    node.spec.podCIDR = pod_range
    node.status.addresses.add(type="InternalIP", address=address)
    return node


class ProxyModel:
    """Applies updates as policies.proto describes, and rejects inconsistent ones."""

    def __init__(self) -> None:
        self.pods: dict[str, wire.PolicyPod] = {}
        self.policies: dict[str, wire.NodePolicy] = {}
        self.groups: dict[str, set[tuple[str, str, int]]] = {}

    def apply(self, messages: list[wire.PolicyUpdate]) -> None:
        assert [part.continued for part in messages] == [True] * (len(messages) - 1) + [False]
        if messages[0].complete:
            self.pods, self.policies, self.groups = {}, {}, {}
        for part in messages:
            for uid in part.removed_pods:
                del self.pods[uid]
            for name in part.removed_policies:
                del self.policies[name]
            for group_id in part.removed_groups:
                del self.groups[group_id]
            self.pods.update((local_pod.uid, local_pod) for local_pod in part.pods)
            self.policies.update((node_policy.name, node_policy) for node_policy in part.policies)
            for change in part.groups:
                members = self.groups.setdefault(change.id, set())
                for member in change.removed:
                    members.remove((member.address, member.protocol, member.port))
                added = {(member.address, member.protocol, member.port) for member in change.added}
                assert not added & members
                members |= added
        selecting = {name for local_pod in self.pods.values() for name in local_pod.policies}
        assert selecting == set(self.policies), "a node has exactly the policies of its pods"
        assert set(self.groups) == {
            group_id
            for node_policy in self.policies.values()
            for rule in (*node_policy.ingress, *node_policy.egress)
            for group_id in (*rule.groups, *rule.endpoint_groups)
        }

    def allows(self, uid: str, direction: str, peer: str, port: int) -> bool:
        """Return whether a local pod may have a TCP connection with a peer's address."""
        local_pod = self.pods[uid]
        policies = [self.policies[name] for name in local_pod.policies]
        isolating = [
            node_policy for node_policy in policies if getattr(node_policy, f"isolates_{direction}")
        ]
        return not isolating or any(
            self._matches(rule, local_pod, peer, port)
            for node_policy in isolating
            for rule in getattr(node_policy, direction)
        )

    def _matches(
        self, rule: wire.NodePolicyRule, local_pod: wire.PolicyPod, peer: str, port: int
    ) -> bool:
        if any((peer, "TCP", port) in self.groups[group] for group in rule.endpoint_groups):
            return True
        is_peer = (
            rule.any_peer
            or any((peer, "", 0) in self.groups[group] for group in rule.groups)
            or any(ip_address(peer) in ip_network(cidr) for cidr in rule.cidrs)
        )
        names = {named.name for named in local_pod.named_ports if named.port == port}
        return is_peer and (
            not rule.ports
            or any(
                allowed.name in names
                if allowed.name
                else not allowed.port or allowed.port <= port <= (allowed.end_port or allowed.port)
                for allowed in rule.ports
                if allowed.protocol == "TCP"
            )
        )


class IncrementalCluster:
    """Feeds objects to the index, and the resulting updates to a `ProxyModel` for each node."""

    def __init__(self, *nodes: str) -> None:
        self.index = PolicyIndex(POD_RANGES)
        self.feeds = PolicyFeeds(self.index)
        self.entries: dict[Key, CacheEntry] = {}
        self.proxies = {node: ProxyModel() for node in nodes}
        self.unsent = set(nodes)  # The nodes that have an update waiting.
        self._revision = 0
        for node in nodes:
            self.feeds.open(node)

    def put(self, message: Any) -> None:
        """Create or replace a pod, node, namespace or policy. This sets the message's UID."""
        self._revision += 1
        key = Key(RESOURCE_OF[type(message)], message.metadata.namespace, message.metadata.name)
        created = self.entries[key].created if key in self.entries else self._revision
        message.metadata.uid = f"{key.name}-{created}"
        self.entries[key] = CacheEntry(key, self._revision, created, message, b"")
        list(self.index.apply(key, self.entries[key]))

    def delete(self, key: Key) -> None:
        self._revision += 1
        del self.entries[key]
        list(self.index.apply(key, None))

    def update(self, node: str) -> list[wire.PolicyUpdate]:
        """Bring a node's proxy up to date, and return the messages that it received."""
        list(self.feeds.distribute(self.unsent))
        if node not in self.unsent:
            return []
        self.unsent.remove(node)
        messages = [part for part in self.feeds.update(node, self._revision) if part is not None]
        self.proxies[node].apply(messages)
        return messages
