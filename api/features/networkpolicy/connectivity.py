"""Decides whether NetworkPolicies allow a connection, and by which rule.

The nodes' packet rules implement the same semantics. `holdfast why connection` and `holdfast plan`
use this module. A connection must pass the egress rules of its source and the ingress rules of its
destination, after a Service's address has been translated to that of an endpoint.

- A pod always reaches itself, and its own node always reaches it, except for the gateway.
- A pod on the host network counts as its node's address. No selector matches it.
- An ipBlock matches the addresses of pods too.
- An ingress peer that names the gateway matches the gateway nodes' addresses, whoever uses them.
- A wider peer that includes the gateway matches only the gateway itself.
- A baseline policy keeps out only pods, and only where no other policy restricts ingress.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from ipaddress import IPv4Address, IPv4Network, IPv6Address
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import selectors
from holdfast.api.objects import baseline_policies, intorstring, network_policy
from holdfast.api.objects.network_policy import EGRESS, INGRESS
from holdfast.system.network.ip_families import parse_address

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.networking.v1 import networking_pb2 as networking

_WHOLE_INTERNET = IPv4Network("0.0.0.0/0")


@dataclass(frozen=True, slots=True)
class ConnectionEnd:
    """The source or destination of a connection: a pod, an address, a DNS name or cluster DNS."""

    address: IPv4Address | IPv6Address | None = None
    """None if it is not known, as for a DNS name or for a pod that has not started."""
    domain_name: str = ""
    """The name that the source has resolved, in lower case and without a final dot."""
    namespace: str = ""
    """Set if selectors can match this end: for a pod on the pod network, and for cluster DNS."""
    pod_name: str = ""
    """Set if policies can isolate this end: for a pod on the pod network."""
    labels: Mapping[str, str] = field(default_factory=dict)
    namespace_labels: Mapping[str, str] = field(default_factory=dict)
    named_ports: frozenset[tuple[str, str, int]] = frozenset()
    """The name, protocol and number of each named container port."""
    node_addresses: frozenset[IPv4Address | IPv6Address] = frozenset()
    """The addresses of a pod's node."""
    is_gateway: bool = False
    """Whether it is the gateway of the node with this address, or any gateway if it has none."""


class GatewayPeers(NamedTuple):
    """What decides whether an ingress rule admits a source as a gateway."""

    addresses: frozenset[str] = frozenset()
    """The `network_policy.gateway_addresses` of all nodes."""
    kube_system_labels: Mapping[str, str] = MappingProxyType({})


_NO_GATEWAYS = GatewayPeers()


class GatewayAccess(StrEnum):
    """From which address the gateways must connect to a pod, for its policies to admit them."""

    FROM_NODE = "FromNode"
    FROM_BRIDGE = "FromBridge"
    """See `network_policy.gateway_bridge_addresses`."""
    DENIED = "Denied"


def gateway_peers(
    nodes: Iterable[core.Node], kube_system_labels: Mapping[str, str]
) -> GatewayPeers:
    """Return the gateways of a cluster with these nodes."""
    addresses = (address for node in nodes for address in network_policy.gateway_addresses(node))
    return GatewayPeers(frozenset(addresses), kube_system_labels)


def pod_end(
    pod: core.Pod, namespace_labels: Mapping[str, str], ip_version: int | None = None
) -> ConnectionEnd:
    """Return the end for a pod, with its address of `ip_version` (4 or 6) or its primary one."""
    status = pod.status
    node_addresses = _parse_addresses(status.hostIP, *(entry.ip for entry in status.hostIPs))
    addresses = _parse_addresses(status.podIP, *(entry.ip for entry in status.podIPs))
    if pod.spec.hostNetwork:
        addresses = node_addresses or addresses
    address = next((ip for ip in addresses if ip_version in (None, ip.version)), None)
    if pod.spec.hostNetwork:
        return ConnectionEnd(address)
    return ConnectionEnd(
        address,
        namespace=pod.metadata.namespace,
        pod_name=pod.metadata.name,
        labels=dict(pod.metadata.labels),
        namespace_labels=namespace_labels,
        named_ports=frozenset(
            (port.name, port.protocol or "TCP", port.containerPort)
            for port in container_ports(pod)
            if port.name
        ),
        node_addresses=frozenset(node_addresses),
    )


def cluster_dns_end(address: str, kube_system_labels: Mapping[str, str]) -> ConnectionEnd:
    """Return the end for the cluster DNS, which selectors match like a CoreDNS pod.

    No policy isolates it.
    """
    ports = network_policy.DNS_NAMED_PORTS
    return ConnectionEnd(
        next(iter(_parse_addresses(address)), None),
        namespace=network_policy.DNS_NAMESPACE,
        labels=network_policy.DNS_LABELS,
        namespace_labels=kube_system_labels,
        named_ports=frozenset((name, protocol, port) for (name, protocol), port in ports.items()),
    )


def target_port(end: ConnectionEnd, port: core.ServicePort) -> int:
    """Return the port of a pod to which a Service's TCP port leads, or 0 if it has no such name."""
    if not intorstring.is_text(port.targetPort):
        return port.targetPort.intVal
    wanted = port.targetPort.strVal, "TCP"
    return next((named[2] for named in end.named_ports if named[:2] == wanted), 0)


def container_ports(pod: core.Pod) -> list[core.ContainerPort]:
    """Return the ports of a pod's containers and sidecars."""
    sidecars = [c for c in pod.spec.initContainers if c.restartPolicy == "Always"]
    return [port for container in (*pod.spec.containers, *sidecars) for port in container.ports]


def _parse_addresses(*texts: str) -> list[IPv4Address | IPv6Address]:
    """Return the valid addresses among the texts. A status can lack them or hold anything."""
    return list(filter(None, map(parse_address, texts)))


class PolicyConnection(NamedTuple):
    """A connection to decide."""

    source: ConnectionEnd
    destination: ConnectionEnd
    protocol: str
    """TCP, UDP or SCTP."""
    port: int


class DecisionBasis(StrEnum):
    """Why one direction allows or denies a connection."""

    NOT_A_POD = "NotAPod"
    NOT_ISOLATED = "NotIsolated"
    SAME_POD = "SamePod"
    OWN_NODE = "OwnNode"
    RULE = "Rule"
    NO_RULE = "NoRule"
    """The only basis of a denial."""


class DirectionDecision(NamedTuple):
    """The decision of the source's egress rules, or of the destination's ingress rules."""

    basis: DecisionBasis
    policies: tuple[str, ...] = ()
    """Policies as namespace/name: for RULE the rule's own, for NO_RULE all that isolate the pod."""
    rule: str = ""
    """For RULE, the rule's field path, or the annotation's key and the DNS name that matched."""
    needs_address: bool = False
    """For NO_RULE, whether an ipBlock might match if the other end's address were known."""

    @property
    def allowed(self) -> bool:
        """Whether this direction lets the connection pass."""
        return self.basis is not DecisionBasis.NO_RULE


class ConnectionDecision(NamedTuple):
    """The decisions of both directions."""

    egress: DirectionDecision
    ingress: DirectionDecision

    @property
    def allowed(self) -> bool:
        """Whether both directions let the connection pass."""
        return self.egress.allowed and self.ingress.allowed


class PeerMatcher:
    """Matches the ends of connections against one peer of a rule."""

    def __init__(self, peer: networking.NetworkPolicyPeer, policy_namespace: str) -> None:
        is_block = peer.HasField("ipBlock")
        self.ranges = network_policy.allowed_ranges(peer.ipBlock) if is_block else []
        self._pods = selectors.from_message(None if is_block else peer.podSelector)
        self._policy_namespace = policy_namespace
        self._namespaces = (
            selectors.from_message(peer.namespaceSelector)
            if peer.HasField("namespaceSelector")
            else None
        )

    def matches(self, end: ConnectionEnd) -> bool:
        """Return whether the peer includes this end.

        Among ipBlocks, only 0.0.0.0/0 without exceptions includes an end whose address is unknown.
        """
        if self.ranges:
            if end.address is None:
                return _WHOLE_INTERNET in self.ranges
            return any(end.address in allowed for allowed in self.ranges)
        return (
            bool(end.namespace)
            and self.matches_namespace(end.namespace, end.namespace_labels)
            and self.matches_labels(end.labels)
        )

    def matches_namespace(self, name: str, labels: Mapping[str, str]) -> bool:
        """Return whether the peer's selectors look for pods in a namespace."""
        if self._namespaces is None:
            return name == self._policy_namespace
        return self._namespaces.matches(labels)

    def matches_labels(self, labels: Mapping[str, str]) -> bool:
        """Return whether the peer's podSelector matches the labels, whatever the namespace."""
        return self._pods.matches(labels)


class _CompiledRule(NamedTuple):
    path: str
    peers: Sequence[PeerMatcher]
    ports: Sequence[networking.NetworkPolicyPort]
    gateway_addresses: frozenset[str]
    """The sources that it admits as gateways."""
    includes_gateways: bool

    def matches_peer(self, end: ConnectionEnd) -> bool:
        if end.is_gateway and self.includes_gateways:
            return True
        if self.gateway_addresses and str(end.address) in self.gateway_addresses:
            return True
        return not self.peers or any(matcher.matches(end) for matcher in self.peers)


class _CompiledPolicy:
    """A policy with parsed selectors, ranges and DNS names."""

    def __init__(self, policy: networking.NetworkPolicy, gateways: GatewayPeers) -> None:
        namespace = policy.metadata.namespace
        self.name = f"{namespace}/{policy.metadata.name}"
        self.selector = selectors.from_message(policy.spec.podSelector)
        self.domains = network_policy.domain_rules(policy)
        self.is_baseline = baseline_policies.is_baseline(policy)
        self.rules: dict[str, list[_CompiledRule]] = {key: [] for key in policy.spec.policyTypes}
        """The rules of each direction in which the policy isolates."""
        for rule in network_policy.written_rules(policy):
            if rule.direction in self.rules:
                peers = [PeerMatcher(peer, namespace) for peer in rule.peers]
                admits_gateways = rule.direction == INGRESS and any(
                    network_policy.selects_gateways(peer, namespace, gateways.kube_system_labels)
                    for peer in rule.peers
                )
                addresses = gateways.addresses if admits_gateways else frozenset()
                includes_gateways = rule.direction == INGRESS and any(
                    network_policy.includes_gateways(peer, namespace, gateways.kube_system_labels)
                    for peer in rule.peers
                )
                compiled = _CompiledRule(rule.path, peers, rule.ports, addresses, includes_gateways)
                self.rules[rule.direction].append(compiled)


class PolicyEvaluator:
    """Decides connections under a set of valid, defaulted NetworkPolicies.

    It parses the policies of a namespace when the first connection involves that namespace.
    """

    def __init__(
        self, policies: Iterable[networking.NetworkPolicy], gateways: GatewayPeers = _NO_GATEWAYS
    ) -> None:
        self._gateways = gateways
        self._policies: dict[str, list[networking.NetworkPolicy]] = {}
        for policy in policies:
            self._policies.setdefault(policy.metadata.namespace, []).append(policy)
        self._compiled: dict[str, list[_CompiledPolicy]] = {}

    def decide(self, connection: PolicyConnection) -> ConnectionDecision:
        """Return whether the connection is allowed, and why, in each direction."""
        source, destination = connection.source, connection.destination
        if source.pod_name and source == destination:
            same_pod = DirectionDecision(DecisionBasis.SAME_POD)
            return ConnectionDecision(same_pod, same_pod)
        is_host = not source.pod_name and not source.is_gateway
        if is_host and source.address in destination.node_addresses:
            ingress = DirectionDecision(DecisionBasis.OWN_NODE)
        else:
            ingress = self._decide(INGRESS, destination, source, connection)
        return ConnectionDecision(self._decide(EGRESS, source, destination, connection), ingress)

    def gateway_access(
        self, pod: ConnectionEnd, port: int, node_addresses: Sequence[IPv4Address | IPv6Address]
    ) -> GatewayAccess:
        """Decide how the gateways reach a TCP port of a pod, whichever node it is on.

        `node_addresses` are the gateway nodes' InternalIPs. They are preferred, because backends
        may trust them as their proxies. An ipBlock can admit only some of them.
        """

        def admits(source: ConnectionEnd) -> bool:
            connection = PolicyConnection(source, pod, "TCP", port)
            return self._decide(INGRESS, pod, source, connection).allowed

        if admits(ConnectionEnd()):  # any source at all
            return GatewayAccess.FROM_NODE
        nodes = [
            admits(ConnectionEnd(address))
            for address in node_addresses
            if pod.address is None or address.version == pod.address.version
        ]
        if not (nodes and all(nodes)) and admits(ConnectionEnd(is_gateway=True)):
            return GatewayAccess.FROM_BRIDGE
        return GatewayAccess.FROM_NODE if any(nodes) else GatewayAccess.DENIED

    def _decide(
        self, direction: str, pod: ConnectionEnd, peer: ConnectionEnd, connection: PolicyConnection
    ) -> DirectionDecision:
        if not pod.pod_name:
            return DirectionDecision(DecisionBasis.NOT_A_POD)
        isolating = [
            policy
            for policy in self._in_namespace(pod.namespace)
            if direction in policy.rules and policy.selector.matches(pod.labels)
        ]
        ordinary = [policy for policy in isolating if not policy.is_baseline]
        if ordinary or not peer.pod_name:
            isolating = ordinary
        if not isolating:
            return DirectionDecision(DecisionBasis.NOT_ISOLATED)
        needs_address = False
        for policy in isolating:
            for rule in policy.rules[direction]:
                if rule.ports and not any(_port_matches(port, connection) for port in rule.ports):
                    continue
                if rule.matches_peer(peer):
                    return DirectionDecision(DecisionBasis.RULE, (policy.name,), rule.path)
                if peer.address is None and any(matcher.ranges for matcher in rule.peers):
                    needs_address = True
            if direction != EGRESS:
                continue
            for domain in policy.domains:
                if _domain_matches(domain, connection):
                    path = f"{network_policy.DOMAINS_ANNOTATION} ({domain.name})"
                    return DirectionDecision(DecisionBasis.RULE, (policy.name,), path)
        names = tuple(policy.name for policy in isolating)
        return DirectionDecision(DecisionBasis.NO_RULE, names, needs_address=needs_address)

    def _in_namespace(self, namespace: str) -> list[_CompiledPolicy]:
        if namespace not in self._compiled:
            self._compiled[namespace] = [
                _CompiledPolicy(policy, self._gateways)
                for policy in self._policies.get(namespace, ())
            ]
        return self._compiled[namespace]


def _port_matches(port: networking.NetworkPolicyPort, connection: PolicyConnection) -> bool:
    if port.protocol != connection.protocol:
        return False
    if not port.HasField("port"):
        return True
    if intorstring.is_text(port.port):
        named_port = (port.port.strVal, port.protocol, connection.port)
        return named_port in connection.destination.named_ports
    return port.port.intVal <= connection.port <= (port.endPort or port.port.intVal)


def _domain_matches(rule: network_policy.DomainRule, connection: PolicyConnection) -> bool:
    if not rule.matches_name(connection.destination.domain_name):
        return False
    in_range = rule.port <= connection.port <= (rule.end_port or rule.port)
    return not rule.port or (rule.protocol == connection.protocol and in_range)
