"""Reduces pods and NetworkPolicies to the values on which the nodes' rules depend.

The results compare equal unless a rule could differ, so most updates of a pod cause no further
work. A policy's peers become references to address groups, and equal selectors share one group.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from base64 import b32encode
from collections.abc import Iterable, Sequence
from hashlib import sha256
from ipaddress import IPv4Network, IPv6Network, ip_address
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import baseline_policies, intorstring, network_policy, readiness
from holdfast.api.rpc.v1 import policies_pb2 as wire
from holdfast.api.selectors.labels import EVERYTHING, Labels, LabelSelector, from_message
from holdfast.system.network.ip_families import IpRange, canonical_address

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.networking.v1 import networking_pb2 as networking

GROUP_ID_CHARACTERS = 16

GroupMember = tuple[str, str, int]
"""An address, a protocol and a port. The last two are "" and 0 unless the group names a port."""


class NetworkPod(NamedTuple):
    """A pod that has an address on the pod network."""

    uid: str
    namespace: str
    name: str
    node: str
    labels: frozenset[tuple[str, str]]
    addresses: tuple[str, ...]
    named_ports: tuple[tuple[str, str, int], ...]
    """The name, protocol and number of each named container port."""
    precedence: tuple[bool, int]
    """Of the pods that report one address on one node, the one with the highest value has it.

    It is whether the pod is not terminating, and then the revision of its creation. A terminating
    pod ranks lowest, because a finalizer can keep its old status in the store.
    """


class GroupSelector(NamedTuple):
    """Defines an address group."""

    namespaces: str | LabelSelector
    """The name of one namespace, or a selector."""
    pods: LabelSelector
    named_port: tuple[str, str] | None = None
    """A port's name and protocol. If it is set, the members are the endpoints of that port."""
    ranges: tuple[IPv4Network | IPv6Network, ...] | None = None
    """If it is set, only the addresses in these ranges are members."""

    def group_id(self) -> str:
        """Return the group's ID, which is the same on every leader."""
        text = repr((isinstance(self.namespaces, str), *map(str, self)))
        return b32encode(sha256(text.encode()).digest()).decode()[:GROUP_ID_CHARACTERS].lower()

    def members(self, pod: NetworkPod, address: str) -> list[GroupMember]:
        """Return the members that one address of a matching pod contributes."""
        if self.ranges is not None:
            parsed = ip_address(address)
            if not any(parsed in cidr for cidr in self.ranges):
                return []
        if self.named_port is None:
            return [(address, "", 0)]
        return [
            (address, protocol, port)
            for name, protocol, port in pod.named_ports
            if (name, protocol) == self.named_port
        ]


GATEWAYS = GroupSelector("", EVERYTHING)
"""The group of the gateway nodes' addresses. It selects no pod, because it has no namespace."""
GATEWAYS_ID = GATEWAYS.group_id()
GATEWAY_BRIDGES = GroupSelector("~bridges", EVERYTHING)
"""The group of the gateway nodes' bridge addresses. No namespace can have this name."""
NODE_GROUPS = {
    GATEWAYS_ID: network_policy.gateway_addresses,
    GATEWAY_BRIDGES.group_id(): network_policy.gateway_bridge_addresses,
}
"""By group ID, the function that returns the members that a node contributes."""


class CompiledPolicy(NamedTuple):
    """A NetworkPolicy in the form in which nodes receive it."""

    pods: LabelSelector
    """Selects the pods that it isolates."""
    message: wire.NodePolicy
    groups: dict[str, GroupSelector]
    """The address groups that `message` refers to, by ID."""
    is_baseline: bool


def network_pod(pod: core.Pod, created: int) -> NetworkPod | None:
    """Reduce a pod, or return None if it is finished, on the host network or without an address.

    `created` is the revision at which it was created.
    """
    spec, status, meta = pod.spec, pod.status, pod.metadata
    if not status.podIP or not spec.nodeName or spec.hostNetwork or readiness.pod_finished(pod):
        return None
    reported = dict.fromkeys((status.podIP, *(pod_ip.ip for pod_ip in status.podIPs)))
    addresses = tuple(dict.fromkeys(filter(None, map(canonical_address, reported))))
    sidecars = (init for init in spec.initContainers if init.restartPolicy == "Always")
    named_ports = tuple(
        (port.name, port.protocol or "TCP", port.containerPort)
        for container in (*spec.containers, *sidecars)
        for port in container.ports
        if port.name
    )
    return NetworkPod(
        uid=meta.uid,
        namespace=meta.namespace,
        name=meta.name,
        node=spec.nodeName,
        labels=frozenset(meta.labels.items()),
        addresses=addresses,
        named_ports=named_ports,
        precedence=(not meta.HasField("deletionTimestamp"), created),
    )


def compile_policy(
    policy: networking.NetworkPolicy, dns_namespace: Labels, pod_ranges: Sequence[IpRange]
) -> CompiledPolicy:
    """Compile a valid, defaulted policy. `dns_namespace` holds the labels of kube-system."""
    meta, spec = policy.metadata, policy.spec
    message = wire.NodePolicy(
        name=f"{meta.namespace}/{meta.name}",
        isolates_ingress=network_policy.INGRESS in spec.policyTypes,
        isolates_egress=network_policy.EGRESS in spec.policyTypes,
    )
    compiler = _RuleCompiler(meta.namespace, dns_namespace)
    if message.isolates_ingress:
        message.ingress.extend(map(compiler.ingress_rule, spec.ingress))
    if is_baseline := baseline_policies.is_baseline(policy):
        message.ingress.add(cidrs=[cidr for pods in pod_ranges for cidr in _all_except(pods)])
    if message.isolates_egress:
        for rule in spec.egress:
            message.egress.extend(compiler.egress_rules(rule))
        for name, protocol, port, end_port in network_policy.domain_rules(policy):
            domain_rule = message.egress.add(domain_names=[name])
            if protocol:
                domain_rule.ports.add(protocol=protocol, port=port, end_port=end_port)
    return CompiledPolicy(from_message(spec.podSelector), message, compiler.groups, is_baseline)


def _all_except(cidr: IpRange) -> list[str]:
    """Return the other addresses of a range's IP family: the other half of each wider range."""
    wider = (cidr.supernet(new_prefix=length) for length in range(cidr.prefixlen))
    halves = (half for network in wider for half in network.subnets())
    return [str(half) for half in halves if cidr.network_address not in half]


class _RuleCompiler:
    """Compiles the rules of one policy, and collects the groups that they refer to."""

    def __init__(self, namespace: str, dns_namespace: Labels) -> None:
        self.groups: dict[str, GroupSelector] = {}
        self._namespace = namespace
        self._dns_namespace = dns_namespace

    def rule(
        self, peers: Sequence[networking.NetworkPolicyPeer], ports: Iterable[wire.PolicyPort]
    ) -> wire.NodePolicyRule:
        """Return the rule that allows these peers on these ports."""
        rule = wire.NodePolicyRule(any_peer=not peers, ports=ports)
        for selector in map(self._selector, peers):
            if selector.ranges is None:
                rule.groups.append(self._refer_to(selector))
            else:
                rule.cidrs.extend(map(str, selector.ranges))
        return rule

    def ingress_rule(self, ingress: networking.NetworkPolicyIngressRule) -> wire.NodePolicyRule:
        """Return the rule for the peers, which includes the gateways if a peer matches them."""
        peers = getattr(ingress, "from")
        rule = self.rule(peers, map(_port, ingress.ports))
        for group, admits in (
            (GATEWAYS, network_policy.selects_gateways),
            (GATEWAY_BRIDGES, network_policy.includes_gateways),
        ):
            if any(admits(peer, self._namespace, self._dns_namespace) for peer in peers):
                rule.groups.append(self._refer_to(group))
        return rule

    def egress_rules(self, egress: networking.NetworkPolicyEgressRule) -> list[wire.NodePolicyRule]:
        """Return a rule for the numbered ports, one for the named ports, and one for DNS if needed.

        Only the destination pod knows the number of a named port, so the leader resolves it.
        """
        ports = [_port(port) for port in egress.ports]
        named = [(port.name, port.protocol) for port in ports if port.name]
        cluster_dns = any(
            network_policy.selects_cluster_dns(peer, self._namespace, self._dns_namespace)
            for peer in egress.to
        )
        rules = []
        if not named or len(named) < len(ports):
            rules.append(self.rule(egress.to, (port for port in ports if not port.name)))
            rules[-1].cluster_dns = cluster_dns
        if not named:
            return rules
        selectors = [*map(self._selector, egress.to)] or [GroupSelector(EVERYTHING, EVERYTHING)]
        group_ids = [
            self._refer_to(selector._replace(named_port=named_port))
            for selector in selectors
            for named_port in named
        ]
        rules.append(wire.NodePolicyRule(endpoint_groups=group_ids))
        dns_ports = [
            wire.PolicyPort(protocol=protocol, port=number)
            for (name, protocol), number in network_policy.DNS_NAMED_PORTS.items()
            if (name, protocol) in named
        ]
        if dns_ports and (cluster_dns or not egress.to):
            rules.append(wire.NodePolicyRule(cluster_dns=True, ports=dns_ports))
        return rules

    def _selector(self, peer: networking.NetworkPolicyPeer) -> GroupSelector:
        if peer.HasField("ipBlock"):
            ranges = tuple(network_policy.allowed_ranges(peer.ipBlock))
            return GroupSelector(EVERYTHING, EVERYTHING, ranges=ranges)
        pods = from_message(peer.podSelector)
        if peer.HasField("namespaceSelector"):
            return GroupSelector(from_message(peer.namespaceSelector), pods)
        return GroupSelector(self._namespace, pods)

    def _refer_to(self, selector: GroupSelector) -> str:
        group_id = selector.group_id()
        self.groups[group_id] = selector
        return group_id


def _port(port: networking.NetworkPolicyPort) -> wire.PolicyPort:
    protocol = port.protocol or "TCP"
    if intorstring.is_text(port.port):
        return wire.PolicyPort(protocol=protocol, name=port.port.strVal)
    return wire.PolicyPort(protocol=protocol, port=port.port.intVal, end_port=port.endPort)
