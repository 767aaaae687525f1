"""Writes the smallest NetworkPolicy that allows one direction of a denied connection.

A proposal allows one port between two workloads. It selects only pods that are already isolated in
its direction, and has the tier of the policy that isolates them, so it cannot deny any connection.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from ipaddress import ip_network
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.api.objects import baseline_policies, intorstring, network_policy
from holdfast.api.objects.network_policy import EGRESS

if TYPE_CHECKING:
    from holdfast.api.features.networkpolicy.connectivity import ConnectionEnd, PolicyConnection

_NAMESPACE_NAME = "kubernetes.io/metadata.name"
_UNSTABLE_LABELS = frozenset(
    (
        "app.kubernetes.io/version",
        "apps.kubernetes.io/pod-index",
        "batch.kubernetes.io/controller-uid",
        "batch.kubernetes.io/job-completion-index",
        "batch.kubernetes.io/job-name",
        "controller-revision-hash",
        "controller-uid",
        "helm.sh/chart",
        "job-name",
        "pod-template-generation",
        "pod-template-hash",
        "statefulset.kubernetes.io/pod-name",
    )
)
"""The labels that differ between the pods of one workload, or change when it is updated."""


def allowing_policy(
    direction: str, connection: PolicyConnection, isolating: networking.NetworkPolicy
) -> networking.NetworkPolicy | None:
    """Return a policy that allows one direction of a connection, which `isolating` restricts.

    Returns None if no rule can name the other end, such as a host-network pod without a node.
    """
    pod, other = connection.destination, connection.source
    if direction == EGRESS:
        pod, other = other, pod
    policy = networking.NetworkPolicy()
    spec = policy.spec
    spec.podSelector.CopyFrom(isolating.spec.podSelector)
    spec.podSelector.matchLabels.update(_stable_labels(pod.labels))
    spec.policyTypes.append(direction)
    if baseline_policies.is_baseline(isolating):
        policy.metadata.annotations[baseline_policies.TIER_ANNOTATION] = baseline_policies.BASELINE
    is_dns = bool(other.namespace) and not other.pod_name
    if other.domain_name:
        entry = f"{other.domain_name}:{connection.port}/{connection.protocol}"
        try:
            network_policy.parse_domain_rule(entry)
        except ValueError:
            return None
        policy.metadata.annotations[network_policy.DOMAINS_ANNOTATION] = entry.removesuffix("/TCP")
    elif other.namespace or other.address is not None:
        # Resolvers repeat a query over TCP if the answer is too large for UDP.
        is_query = is_dns and connection.protocol == "UDP"
        protocols = ("UDP", "TCP") if is_query else (connection.protocol,)
        ports = [networking.NetworkPolicyPort(protocol=protocol) for protocol in protocols]
        for port in ports:
            intorstring.set_number(port.port, connection.port)
        peer = _peer(other, pod.namespace)
        if direction == EGRESS:
            spec.egress.add(to=[peer], ports=ports)
        else:
            getattr(spec.ingress.add(ports=ports), "from").append(peer)
    else:
        return None
    # The name depends on the content, so that applying a proposal does not replace another one.
    digest = hashlib.sha256(policy.SerializeToString(deterministic=True)).hexdigest()[:6]
    subject = "gateway" if other.is_gateway else direction.lower()
    purpose = "dns" if is_dns else f"{subject}-{connection.port}"
    policy.metadata.name, policy.metadata.namespace = f"allow-{purpose}-{digest}", pod.namespace
    return policy


def to_yaml(policy: networking.NetworkPolicy) -> str:
    """Return a policy as a YAML document."""
    header = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
    return codec.dump_yaml(header | codec.to_json(policy))


def _peer(end: ConnectionEnd, policy_namespace: str) -> networking.NetworkPolicyPeer:
    peer = networking.NetworkPolicyPeer()
    if end.is_gateway:
        peer.podSelector.matchLabels.update(network_policy.GATEWAY_LABELS)
        peer.namespaceSelector.matchLabels[_NAMESPACE_NAME] = network_policy.DNS_NAMESPACE
        return peer
    if not end.namespace:
        peer.ipBlock.cidr = str(ip_network(str(end.address)))
        return peer
    peer.podSelector.SetInParent()
    peer.podSelector.matchLabels.update(_stable_labels(end.labels))
    if end.namespace != policy_namespace:
        peer.namespaceSelector.matchLabels[_NAMESPACE_NAME] = end.namespace
    return peer


def _stable_labels(labels: Mapping[str, str]) -> Mapping[str, str]:
    """Return the labels that identify a pod's workload, or all its labels if none is stable."""
    return {key: value for key, value in labels.items() if key not in _UNSTABLE_LABELS} or labels
