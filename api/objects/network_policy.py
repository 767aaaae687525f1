"""The parts of a NetworkPolicy that need interpretation: built-in peers, ipBlocks and DNS names.

The leader uses these functions to compute each node's rules. `holdfast why` and `holdfast plan` use
them too, so that their explanations agree with those rules.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network, summarize_address_range
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import selectors
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.selectors.labels import Operator
from holdfast.api.values import names, node_addresses

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.networking.v1 import networking_pb2 as networking
    from holdfast.api.selectors.labels import Labels

RESOURCE = "networkpolicies.networking.k8s.io"
INGRESS, EGRESS = "Ingress", "Egress"
"""The values of `spec.policyTypes`."""
PROTOCOLS = ("TCP", "UDP", "SCTP")

DNS_NAMESPACE = "kube-system"
DNS_LABELS: Mapping[str, str] = MappingProxyType({"k8s-app": "kube-dns"})
"""The labels of kubeadm's CoreDNS pods. Policies treat the cluster DNS as such a pod."""
DNS_PORT = 53
DNS_NAMED_PORTS: Mapping[tuple[str, str], int] = MappingProxyType(
    {("dns", "UDP"): DNS_PORT, ("dns-tcp", "TCP"): DNS_PORT}
)
"""The DNS ports of those pods, by name and protocol."""

GATEWAY_LABELS: Mapping[str, str] = MappingProxyType({"app.kubernetes.io/name": "holdfast-gateway"})
"""Ingress rules treat the gateways as pods in kube-system with these labels."""
_NGINX = "ingress-nginx"
_NGINX_RELEASE = {"app.kubernetes.io/name": _NGINX, "app.kubernetes.io/instance": _NGINX}
_NGINX_NAMESPACE_LABELS = _NGINX_RELEASE | {"kubernetes.io/metadata.name": _NGINX, "name": _NGINX}
_NGINX_POD_LABELS = _NGINX_RELEASE | {
    "app.kubernetes.io/component": "controller",
    "app.kubernetes.io/part-of": _NGINX,
}

DOMAINS_ANNOTATION = "holdfast.dev/egress-domains"
"""Adds egress rules by DNS name to a policy, as in "example.com:443, *.example.org".

Entries are separated by commas or whitespace. Each is NAME, NAME:PORT or NAME:FIRST-LAST, and a
port may be followed by /TCP (the default), /UDP or /SCTP.
"""
DOMAINS_MAX = 100
"""The most entries in the annotation of one policy."""

_DOMAIN_ENTRY = re.compile(
    r"(?P<name>[^:/]+)(:(?P<port>[0-9]{1,5})(-(?P<end>[0-9]{1,5}))?(/(?P<protocol>[A-Za-z]+))?)?"
)


class DomainRule(NamedTuple):
    """Allows connections to the addresses that the cluster DNS returns for a name."""

    name: str
    """In lower case, without a final dot. "*.example.com" matches every name below example.com."""
    protocol: str = ""
    """Empty if the rule allows every port and protocol."""
    port: int = 0
    end_port: int = 0
    """The last port of a range, or 0."""

    def matches_name(self, name: str) -> bool:
        """Return whether the rule covers a name, which is in lower case without a final dot."""
        return name.endswith(self.name[1:]) if self.name.startswith("*.") else name == self.name


class WrittenRule(NamedTuple):
    """An ingress or egress rule of a policy's spec, in one shape for both directions."""

    direction: str
    """`INGRESS` or `EGRESS`."""
    path: str
    """The rule's field path, such as "spec.ingress[0]"."""
    peers: Sequence[networking.NetworkPolicyPeer]
    ports: Sequence[networking.NetworkPolicyPort]

    def peer_path(self, index: int) -> str:
        """Return the field path of one of the rule's peers."""
        return f"{self.path}.{'from' if self.direction == INGRESS else 'to'}[{index}]"


def written_rules(policy: networking.NetworkPolicy) -> Iterator[WrittenRule]:
    """Yield the rules of a policy's spec, including those that its `policyTypes` leave unused."""
    for index, ingress in enumerate(policy.spec.ingress):
        yield WrittenRule(
            INGRESS, f"spec.ingress[{index}]", getattr(ingress, "from"), ingress.ports
        )
    for index, egress in enumerate(policy.spec.egress):
        yield WrittenRule(EGRESS, f"spec.egress[{index}]", egress.to, egress.ports)


def dns_egress_rule() -> dict[str, list[object]]:
    """Return the egress rule that allows the cluster DNS, as it is written in a manifest."""
    peer = {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": DNS_NAMESPACE}},
        "podSelector": {"matchLabels": dict(DNS_LABELS)},
    }
    ports = [{"port": DNS_PORT, "protocol": protocol} for protocol in ("UDP", "TCP")]
    return {"to": [peer], "ports": [*ports]}


def selects_cluster_dns(
    peer: networking.NetworkPolicyPeer, policy_namespace: str, kube_system_labels: Labels
) -> bool:
    """Return whether a peer's selectors match the cluster DNS.

    The cluster DNS is a local address on each node. It matches if a pod in kube-system with
    `DNS_LABELS` would. An ipBlock has no selectors, and matches by address instead.
    """
    return _selects_system_pod(peer, policy_namespace, kube_system_labels, DNS_LABELS)


def selects_gateways(
    peer: networking.NetworkPolicyPeer, policy_namespace: str, kube_system_labels: Labels
) -> bool:
    """Return whether a peer of an ingress rule admits the addresses of the gateway nodes.

    It must match a pod in kube-system with `GATEWAY_LABELS`, and must require that label's value.
    A wider selector does not count, because the nodes' other traffic has the same addresses.
    See `includes_gateways` for those.
    """
    names_label = any(
        requirement.operator is Operator.IN and requirement.key in GATEWAY_LABELS
        for requirement in selectors.from_message(peer.podSelector).requirements
    )
    return names_label and _selects_system_pod(
        peer, policy_namespace, kube_system_labels, GATEWAY_LABELS
    )


def includes_gateways(
    peer: networking.NetworkPolicyPeer, policy_namespace: str, kube_system_labels: Labels
) -> bool:
    """Return whether a peer of an ingress rule admits the `gateway_bridge_addresses`.

    It does if it matches a pod in kube-system with `GATEWAY_LABELS`, or if it asks for
    ingress-nginx by name and matches that controller, in its own namespace or in kube-system.
    """
    if _selects_system_pod(peer, policy_namespace, kube_system_labels, GATEWAY_LABELS):
        return True
    names_nginx = any(
        requirement.operator is Operator.IN and _NGINX in requirement.values
        for selector in (peer.namespaceSelector, peer.podSelector)
        for requirement in selectors.from_message(selector).requirements
    )
    return names_nginx and any(
        _selects_system_pod(peer, policy_namespace, namespace_labels, _NGINX_POD_LABELS)
        for namespace_labels in (_NGINX_NAMESPACE_LABELS, kube_system_labels)
    )


def gateway_bridge_addresses(node: core.Node) -> list[str]:
    """Return the second address of each pod range of a node, or none without the node label.

    The node's bridge has them. The kernel never chooses one as the source of a connection to
    another node, nor masquerades to it, so there it identifies the gateway, which binds to it.
    """
    if node.metadata.labels.get(GATEWAY_NODE_LABEL) != "true":
        return []
    addresses = []
    for cidr in node.spec.podCIDRs or [node.spec.podCIDR]:
        with contextlib.suppress(ValueError, IndexError):
            addresses.append(str(ip_network(cidr)[1]))
    return addresses


def gateway_addresses(node: core.Node) -> list[str]:
    """Return the canonical source addresses of a node's gateway, or none without the node label.

    They are the InternalIPs, and then the first address of each pod range, which the node uses
    through the tunnel and which no pod gets.
    """
    if node.metadata.labels.get(GATEWAY_NODE_LABEL) != "true":
        return []
    texts = node_addresses.internal_ips(node)
    texts += [cidr.partition("/")[0] for cidr in node.spec.podCIDRs or [node.spec.podCIDR]]
    addresses = []
    for text in texts:
        with contextlib.suppress(ValueError):
            if "%" not in text:
                addresses.append(str(ip_address(text)))
    return [*dict.fromkeys(addresses)]


def _selects_system_pod(
    peer: networking.NetworkPolicyPeer,
    policy_namespace: str,
    kube_system_labels: Labels,
    pod_labels: Labels,
) -> bool:
    if peer.HasField("ipBlock"):
        return False
    if peer.HasField("namespaceSelector"):
        in_namespace = selectors.from_message(peer.namespaceSelector).matches(kube_system_labels)
    else:
        in_namespace = policy_namespace == DNS_NAMESPACE
    return in_namespace and selectors.from_message(peer.podSelector).matches(pod_labels)


def allowed_ranges(ip_block: networking.IPBlock) -> list[IPv4Network | IPv6Network]:
    """Return the addresses of a valid ipBlock without its exceptions, as sorted, disjoint CIDRs."""
    block = ip_network(ip_block.cidr, strict=False)
    address_type = type(block.network_address)
    exceptions = (ip_network(text, strict=False) for text in getattr(ip_block, "except"))
    gaps = sorted((int(gap.network_address), int(gap.broadcast_address)) for gap in exceptions)
    start, end = int(block.network_address), int(block.broadcast_address) + 1
    ranges: list[IPv4Network | IPv6Network] = []
    for gap_first, gap_last in (*gaps, (end, end)):
        if start < gap_first:
            ranges += summarize_address_range(address_type(start), address_type(gap_first - 1))
        start = max(start, gap_last + 1)
    return ranges


def domain_rules(policy: networking.NetworkPolicy) -> list[DomainRule]:
    """Return the egress rules that a valid policy's annotation adds, without duplicates."""
    return [*dict.fromkeys(map(parse_domain_rule, domain_entries(policy)))]


def domain_entries(policy: networking.NetworkPolicy) -> list[str]:
    """Return the entries of a policy's `DOMAINS_ANNOTATION`, as the user wrote them."""
    text: str = policy.metadata.annotations.get(DOMAINS_ANNOTATION, "")
    return text.replace(",", " ").split()


def parse_domain_rule(entry: str) -> DomainRule:
    """Parse one entry of `DOMAINS_ANNOTATION`. Raises ValueError with the rule that it violates."""
    parts = _DOMAIN_ENTRY.fullmatch(entry)
    if parts is None:
        raise ValueError(
            "must be a DNS name with an optional port "
            "(e.g. 'example.com', '*.example.com:443' or 'example.com:5000-5010/UDP')"
        )
    name = parts["name"].lower().removesuffix(".")
    # The checks in `names` return the violated rule, or "" for a valid value.
    if not names.ip(name):
        raise ValueError("must be a DNS name; use an ipBlock for an address")
    if names.subdomain(name.removeprefix("*.")):
        raise ValueError("must be a DNS name, which may begin with '*.' and has no other wildcard")
    if parts["port"] is None:
        return DomainRule(name)
    port, end_port = int(parts["port"]), int(parts["end"] or parts["port"])
    if violation := names.port(port) or names.port(end_port):
        raise ValueError(f"the port {violation}")
    if end_port < port:
        raise ValueError("the last port of a range must not be less than the first")
    protocol = (parts["protocol"] or "TCP").upper()
    if protocol not in PROTOCOLS:
        raise ValueError("the protocol must be TCP, UDP or SCTP")
    return DomainRule(name, protocol, port, end_port if end_port > port else 0)
