"""Decides from the stored objects whether NetworkPolicies admit the gateway to a pod.

The routing table, the request metrics and the warnings about a write all use it, so they agree.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import TYPE_CHECKING

from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.features.networkpolicy.connectivity import (
    GatewayAccess,
    GatewayPeers,
    PolicyEvaluator,
)
from holdfast.api.objects import network_policy
from holdfast.api.values import node_addresses

if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable

    from holdfast.api.networking.v1.networking_pb2 import NetworkPolicy
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ClusterView

DECISIONS_MAX = 1024
"""How many decisions for different labels and ports are remembered in one namespace."""


class ClusterGateways:
    """The gateways as NetworkPolicies see them at one moment."""

    def __init__(self, view: ClusterView, only_node: CacheEntry | None = None) -> None:
        nodes = [entry.message for entry in ([only_node] if only_node else view.list("nodes"))]
        system = view.get("namespaces", "", network_policy.DNS_NAMESPACE)
        self.peers: GatewayPeers = connectivity.gateway_peers(
            nodes, dict(system.message.metadata.labels) if system else {}
        )
        self.internal_ips = [
            ip_address(text)
            for node in nodes
            for text in node_addresses.internal_ips(node)
            if text in self.peers.addresses
        ]


class NamespaceAccess:
    """The gateways' access to the pods of one namespace, under fixed policies."""

    def __init__(self, policies: Iterable[NetworkPolicy], gateways: ClusterGateways) -> None:
        self._evaluator = PolicyEvaluator(policies, gateways.peers)
        self._sources = gateways.internal_ips
        self._decisions: dict[Hashable, GatewayAccess] = {}

    def decide(self, pod: connectivity.ConnectionEnd, port: int) -> GatewayAccess:
        """Decide for a TCP port. The replicas of a workload share one evaluation."""
        version = pod.address.version if pod.address else None
        key = pod.namespace, frozenset(pod.labels.items()), pod.named_ports, version, port
        if key not in self._decisions:
            if len(self._decisions) == DECISIONS_MAX:
                self._decisions.clear()
            self._decisions[key] = self._evaluator.gateway_access(pod, port, self._sources)
        return self._decisions[key]


@dataclass(slots=True)
class _CheckedNamespace:
    access: NamespaceAccess | None
    """None if the namespace has no policies."""
    pods: dict[str, dict[tuple[str, int], GatewayAccess]] = field(default_factory=dict)
    """The decisions by pod, address and port, which save decoding the pods again."""


class GatewayAccessChecker:
    """Remembers the decisions for endpoints. Its owner reports the changes that outdate them."""

    def __init__(self, view: ClusterView) -> None:
        self._view = view
        self._gateways: ClusterGateways | None = None
        self._namespaces: dict[str, _CheckedNamespace] = {}

    @property
    def has_read_gateways(self) -> bool:
        """Whether any decision depends on the nodes or on kube-system."""
        return self._gateways is not None

    def to_endpoint(self, namespace: str, pod: str, address: str, port: int) -> GatewayAccess:
        """Decide for an endpoint. `pod` is "" for a machine outside the cluster."""
        checked = self._namespaces.get(namespace) or self._load(namespace)
        if checked.access is None or (entry := self._view.get("pods", namespace, pod)) is None:
            return GatewayAccess.FROM_NODE
        decisions = checked.pods.setdefault(pod, {})
        if (address, port) not in decisions:
            end = connectivity.pod_end(entry.message, {}, ip_address(address).version)
            decisions[address, port] = checked.access.decide(end, port)
        return decisions[address, port]

    def observe_pod(self, entry: CacheEntry, update: CacheUpdate) -> bool:
        """Forget the decisions for a deleted or relabelled pod, and return whether it had any."""
        checked = self._namespaces.get(entry.key.namespace)
        if checked is None or entry.key.name not in checked.pods or not _changes_labels(update):
            return False
        del checked.pods[entry.key.name]
        return True

    def forget_namespace(self, namespace: str) -> None:
        """Forget the policies of a namespace."""
        self._namespaces.pop(namespace, None)

    def reset(self) -> list[str]:
        """Forget everything, and return the namespaces that had policies."""
        namespaces, self._namespaces, self._gateways = self._namespaces, {}, None
        return [name for name, checked in namespaces.items() if checked.access]

    def _load(self, namespace: str) -> _CheckedNamespace:
        checked = self._namespaces[namespace] = _CheckedNamespace(None)
        if entries := self._view.list(network_policy.RESOURCE, namespace):
            self._gateways = self._gateways or ClusterGateways(self._view)
            checked.access = NamespaceAccess((entry.message for entry in entries), self._gateways)
        return checked


def changes_gateways(resource: str, update: CacheUpdate) -> bool:
    """Return whether an update outdates `ClusterGateways`."""
    versions = update.old, update.new
    if resource == "nodes":
        old, new = (network_policy.gateway_addresses(v.message) if v else [] for v in versions)
        return old != new
    is_system = any(v and v.key.name == network_policy.DNS_NAMESPACE for v in versions)
    return resource == "namespaces" and is_system and _changes_labels(update)


def _changes_labels(update: CacheUpdate) -> bool:
    return update.old is None or update.new is None or update.old.labels != update.new.labels
