"""Translate a node's site, policies and pods into nftables chains, sets and elements.

The site (`PolicySite`) holds the addresses of the node and of its cluster. There are two tables.

The table of the `inet` family allows or denies new connections. Its hooks come after DNAT and
before masquerading, so it sees a Service's client and endpoint, whichever backend forwards the
Service and whichever device the packet arrived on. br_netfilter passes it the traffic within a
bridge. The node's own traffic passes neither the input nor the forward hook on its way to a pod,
and is therefore always allowed. So are the probes that it sends through its tun device.

    forward-egress, input   Base chains that lead to `egress`.
    egress                  Looks up the source in the map of this node's pods.
    forward-ingress         A base chain that looks up the destination likewise.
    pod-…                   One per direction and combination of policies. Tries each, then denies.
    policy-…                One per direction and policy, with a rule for each peer.
    ports-…                 One per list of ports. Accepts the connection if a port matches.
    deny-…                  Logs a sample of the connections, and rejects them.

The table of the `bridge` family ties each pod's bridge port to its addresses. It also drops the
frames that would bypass the first table, such as those between IPv6 link-local addresses.

Equal chains, sets and elements are shared: each exists for as long as any policy or pod needs it.
Text from users reaches an nft command only after it has been parsed, hashed or reduced to safe
characters.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, NamedTuple

from holdfast.api.objects import network_probes
from holdfast.api.rpc.v1.policies_pb2 import NodePolicy, NodePolicyRule, PolicyPod, PolicyPort
from holdfast.netproxy.policy.state import (
    PORT_MAX,
    PROTOCOLS,
    GroupMember,
    PolicySite,
    canonical_addresses,
)

INET, BRIDGE = "inet", "bridge"
INGRESS, EGRESS = "ingress", "egress"
INGRESS_CHAIN = "forward-ingress"
ADDRESS_TYPES = {"ip": "ipv4_addr", "ip6": "ipv6_addr"}
"""The address families, by the names that nft gives their headers."""

LOG_GROUP = 7201
"""The nflog group that receives denied packets. Their log prefix is "ingress" or "egress"."""
LOG_RATE = "20/second burst 50 packets"
DNS_PORT = 53

_PEER_FIELD = {INGRESS: "saddr", EGRESS: "daddr"}
_ESTABLISHED = "ct state established,related accept"
_NEIGHBOR_DISCOVERY = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"
_LISTENER_DISCOVERY = (
    "icmpv6 type { mld-listener-query, mld-listener-report, mld2-listener-report } accept"
)
_LINK_RANGES = ("224.0.0.0/4", "255.255.255.255/32", "fe80::/10", "ff00::/8")
"""The destinations at which a pod can be reached from its link without using its address."""


@dataclass(frozen=True, slots=True)
class PolicyChain:
    """A chain with its rules."""

    name: str
    rules: tuple[str, ...]
    hook: str = ""
    """The hook and priority of a base chain, or ""."""
    table_family: str = INET


@dataclass(frozen=True, slots=True)
class PolicySet:
    """A set or a map. Its name determines all other fields."""

    name: str
    declaration: str
    table_family: str = INET
    keyword: str = "set"
    """The nft keyword that declares it: "set" or "map"."""
    group: str = ""
    """The ID of the address group that supplies the elements, or ""."""
    domain: str = ""
    """The DNS name or wildcard whose answers supply the elements, or ""."""


@dataclass(frozen=True, slots=True)
class PolicyElement:
    """An element of a set or a map."""

    container: PolicySet
    """The set or map that holds the element."""
    key: str
    value: str = ""
    """The value in a map, or "" in a set."""


RuleObject = PolicyChain | PolicySet | PolicyElement


class _Match(NamedTuple):
    """An nft expression, and the sets and elements that it needs."""

    expression: str
    objects: tuple[RuleObject, ...] = ()


def family_of(address: str) -> str:
    """Return "ip" or "ip6" for an address or a range."""
    return "ip6" if ":" in address else "ip"


# --- sets -----------------------------------------------------------------------------------------

_VETHS = PolicySet("veths", "type ifname", BRIDGE)
"""The bridge ports whose pods are known. Frames from other ports are not checked."""
_RESTRICTED = {
    direction: PolicySet(f"restricted-{direction}", "type ifname", BRIDGE)
    for direction in (INGRESS, EGRESS)
}
"""The bridge ports of the pods whose policies deny anything in a direction."""


def _pod_map(direction: str, family: str) -> PolicySet:
    declaration = f"type {ADDRESS_TYPES[family]} : verdict"
    return PolicySet(f"{direction}-{family}", declaration, keyword="map")


def _hairpin_set(family: str) -> PolicySet:
    return PolicySet(f"hairpin-{family}", f"type {ADDRESS_TYPES[family]} . {ADDRESS_TYPES[family]}")


def _binding_set(family: str) -> PolicySet:
    return PolicySet(f"bindings-{family}", f"type ifname . {ADDRESS_TYPES[family]}", BRIDGE)


def _node_set(family: str, table_family: str) -> PolicySet:
    return PolicySet(f"nodes-{family}", f"type {ADDRESS_TYPES[family]}", table_family)


def _endpoint_type(family: str) -> str:
    return f"type {ADDRESS_TYPES[family]} . inet_proto . inet_service"


def _named_port_set(port: PolicyPort, family: str) -> PolicySet:
    return PolicySet(
        f"port-{_label(f'{port.name}/{port.protocol}')}-{family}", _endpoint_type(family)
    )


def _group_set(group: str, family: str, *, endpoints: bool) -> PolicySet:
    if endpoints:
        return PolicySet(f"endpoints-{_label(group)}-{family}", _endpoint_type(family), group=group)
    return PolicySet(
        f"group-{_label(group)}-{family}", f"type {ADDRESS_TYPES[family]}", group=group
    )


def domain_set(domain: str, family: str) -> PolicySet:
    """Return the set for the addresses of a DNS name or wildcard."""
    domain = domain.lower().removesuffix(".")
    declaration = f"type {ADDRESS_TYPES[family]}; flags timeout"
    return PolicySet(f"domain-{_label(domain)}-{family}", declaration, domain=domain)


def member_keys(group: str, members: Iterable[GroupMember]) -> dict[PolicySet, list[str]]:
    """Return the keys of a group's members, by the set that each belongs in."""
    keys: dict[tuple[str, bool], list[str]] = {}
    for member in members:
        keys.setdefault((family_of(member.address), bool(member.port)), []).append(_key(member))
    return {
        _group_set(group, family, endpoints=endpoints): sorted(texts)
        for (family, endpoints), texts in sorted(keys.items())
    }


def _key(member: GroupMember) -> str:
    address, protocol, port = member
    return f"{address} . {protocol.lower()} . {port}" if port else address


def _digest(texts: Iterable[str]) -> str:
    return sha256("\n".join(texts).encode()).hexdigest()[:20]


def _label(text: str) -> str:
    """Return a part of an nft identifier: the start of the text, made safe, and its digest."""
    return f"{re.sub('[^a-z0-9]', '_', text[:48])}-{_digest([text])}"


# --- the site -------------------------------------------------------------------------------------


def site_objects(site: PolicySite) -> Iterator[RuleObject]:
    """Yield the parts of both tables that do not depend on policies or pods."""
    yield _VETHS
    yield from _RESTRICTED.values()
    for family in ADDRESS_TYPES:
        yield from (_pod_map(INGRESS, family), _pod_map(EGRESS, family))
        yield from (_hairpin_set(family), _binding_set(family))
        yield from (_node_set(family, INET), _node_set(family, BRIDGE))
    for address in canonical_addresses(site.node_addresses):
        for table_family in (INET, BRIDGE):
            yield PolicyElement(_node_set(family_of(address), table_family), address)
    yield from _dispatch_chains(site)
    yield from map(_deny_chain, (INGRESS, EGRESS))
    yield from _bridge_chains(site)


def _dispatch_chains(site: PolicySite) -> Iterator[PolicyChain]:
    """Yield the chains that lead a new connection to the chains of its pods.

    Each direction has its own base chain, so that accepting in one does not skip the other. These
    chains run after the Services' filter rules, so a Service without endpoints is rejected first.
    """
    # Pods must not send to the tunnel port: a node would decapsulate their packets, and trust the
    # source address inside them.
    port = site.tunnel_port
    tunnels = [(family_of(cidr), cidr) for cidr in site.cluster_cidrs] if port else []
    to_this_node = [f"{ip} saddr {cidr} udp dport {port} drop" for ip, cidr in tunnels]
    to_other_nodes = [
        f"{ip} saddr {cidr} {ip} daddr @nodes-{ip} udp dport {port} drop" for ip, cidr in tunnels
    ]
    yield PolicyChain(
        "input",
        (_ESTABLISHED, "iif lo accept", *to_this_node, f"goto {EGRESS}"),
        "input priority 10",
    )
    yield PolicyChain(
        "forward-egress", (_ESTABLISHED, *to_other_nodes, f"goto {EGRESS}"), "forward priority 10"
    )
    yield PolicyChain(EGRESS, _lookup_rules(site, EGRESS, "saddr"))
    yield PolicyChain(
        INGRESS_CHAIN,
        (
            _ESTABLISHED,
            f'iifname "{network_probes.DEVICE}" accept',
            *_lookup_rules(site, INGRESS, "daddr"),
        ),
        "forward priority 11",
    )


def _lookup_rules(site: PolicySite, direction: str, pod_field: str) -> tuple[str, ...]:
    return (
        _NEIGHBOR_DISCOVERY,
        *(f"{ip} saddr . {ip} daddr @hairpin-{ip} accept" for ip in ADDRESS_TYPES),
        *(f"{ip} {pod_field} vmap @{direction}-{ip}" for ip in ADDRESS_TYPES),
        # The gateway and broadcast addresses are in the pod range too, but have other route types.
        *(
            f"{family_of(cidr)} {pod_field} {cidr} fib {pod_field} type unicast "
            f"goto deny-{direction}"
            for cidr in site.pod_cidrs
        ),
    )


def _deny_chain(direction: str) -> PolicyChain:
    rules = (
        # A reset in response to a stray segment could end an allowed connection.
        "ct state invalid drop",
        f'limit rate {LOG_RATE} log prefix "{direction}" group {LOG_GROUP} queue-threshold 1',
        # A reset for a bridged packet bypasses NAT, but must come from the Service's address.
        *(
            f"ct status dnat meta l4proto tcp {ip} daddr set ct original {ip} daddr "
            "tcp dport set ct original proto-dst"
            for ip in ADDRESS_TYPES
        ),
        "meta l4proto tcp reject with tcp reset",
        "reject with icmpx type port-unreachable",
    )
    return PolicyChain(f"deny-{direction}", rules)


def _bridge_chains(site: PolicySite) -> Iterator[PolicyChain]:
    """Yield the chains that check frames from and to the bridge ports of known pods."""
    reserved = [(family_of(cidr), cidr) for cidr in site.cluster_cidrs]
    reserved += [(ip, f"@nodes-{ip}") for ip in ADDRESS_TYPES]
    source_rules = (
        "iifname != @veths accept",
        # br_netfilter skips tagged frames, and the receiver treats VLAN 0 as untagged.
        "ether type { 8021q, 8021ad } drop",
        *(f"iifname . {ip} saddr @bindings-{ip} accept" for ip in ADDRESS_TYPES),
        "iifname . arp saddr ip @bindings-ip accept",
        *(f"{ip} saddr {addresses} drop" for ip, addresses in reserved),
        *(f"arp saddr ip {addresses} drop" for ip, addresses in reserved if ip == "ip"),
        _NEIGHBOR_DISCOVERY,
        _LISTENER_DISCOVERY,
        # Egress rules are found by source address, so any other source would escape them.
        "iifname @restricted-egress ether type { ip, ip6 } drop",
    )
    destination_rules = (
        "oifname != @restricted-ingress accept",
        *(f"oifname . {ip} daddr @bindings-{ip} accept" for ip in ADDRESS_TYPES),
        _NEIGHBOR_DISCOVERY,
        _LISTENER_DISCOVERY,
        *(f"{family_of(cidr)} daddr {cidr} drop" for cidr in (*_LINK_RANGES, *site.pod_cidrs)),
    )
    yield PolicyChain("sources", source_rules, "prerouting priority -200", BRIDGE)
    yield PolicyChain("destinations", destination_rules, "forward priority -200", BRIDGE)


# --- policies -------------------------------------------------------------------------------------


def policy_objects(policy: NodePolicy, site: PolicySite) -> Iterator[RuleObject]:
    """Yield a chain for each direction that a policy isolates, and the objects that it uses."""
    for direction, policy_rules in _isolated_directions(policy).items():
        lines = []
        for rule in policy_rules:
            for line, objects in _rule_lines(rule, direction, site):
                lines.append(line)
                yield from objects
        yield PolicyChain(_policy_chain_name(policy, direction), tuple(dict.fromkeys(lines)))


def _isolated_directions(policy: NodePolicy) -> dict[str, Sequence[NodePolicyRule]]:
    directions: dict[str, Sequence[NodePolicyRule]] = {}
    if policy.isolates_ingress:
        directions[INGRESS] = policy.ingress
    if policy.isolates_egress:
        directions[EGRESS] = policy.egress
    return directions


def _policy_chain_name(policy: NodePolicy, direction: str) -> str:
    return f"policy-{direction}-{_label(policy.name)}"


def _rule_lines(rule: NodePolicyRule, direction: str, site: PolicySite) -> Iterator[_Match]:
    """Yield the complete nft rules of a policy rule. More ports do not add to their number."""
    action, port_objects = _port_action(rule.ports)
    for expression, objects in _peer_matches(rule, _PEER_FIELD[direction], site):
        yield _Match(f"{expression} {action}".lstrip(), (*objects, *port_objects))
    for group in rule.endpoint_groups:
        for family in ADDRESS_TYPES:
            endpoints = _group_set(group, family, endpoints=True)
            yield _Match(f"{_endpoint_expression(family, endpoints)} accept", (endpoints,))


def _endpoint_expression(family: str, endpoints: PolicySet) -> str:
    return f"{family} daddr . meta l4proto . th dport @{endpoints.name}"


def _peer_matches(rule: NodePolicyRule, peer_field: str, site: PolicySite) -> Iterator[_Match]:
    if rule.any_peer:
        yield _Match("")
        return
    for family in ADDRESS_TYPES:
        peer_sets = [_group_set(group, family, endpoints=False) for group in rule.groups]
        peer_sets += [
            domain_set(domain, family) for domain in rule.domain_names if domain.strip(".")
        ]
        for peers in peer_sets:
            yield _Match(f"{family} {peer_field} @{peers.name}", (peers,))
        if cidrs := _disjoint_cidrs(rule.cidrs, family):
            yield _block_match(cidrs, peer_field, site)
    if rule.cluster_dns:
        # The DNS address is on the node itself, so other ports would reach any server on the node.
        for address in site.dns_addresses:
            yield _Match(f"{family_of(address)} daddr {address} th dport {DNS_PORT}")


def _block_match(cidrs: Sequence[str], peer_field: str, site: PolicySite) -> _Match:
    """Return the match for an ipBlock's disjoint ranges of one family.

    A node's connections through the tunnel come from its router address (see `PolicySite.routers`).
    For ingress, that address matches exactly if the node's InternalIP does, so that a policy means
    the same with and without the tunnel.
    """
    family = family_of(cidrs[0])
    networks = [ipaddress.ip_network(cidr) for cidr in cidrs]
    included, excluded = [], []
    if peer_field == _PEER_FIELD[INGRESS]:
        for pair in site.routers:
            if len(addresses := canonical_addresses(pair)) != len(pair):
                continue
            has_router, has_node = (
                any(address in network for network in networks)
                for address in map(ipaddress.ip_address, addresses)
            )
            if has_node and not has_router:
                included.append(addresses[0])
            elif has_router and not has_node:
                excluded.append(addresses[0])
    match = _range_match(f"{family} {peer_field}", [*cidrs, *included], family)
    if not excluded:
        return match
    exception = _range_match(f"{family} {peer_field} !=", excluded, family)
    return _Match(f"{match.expression} {exception.expression}", match.objects + exception.objects)


def _range_match(operand: str, texts: Iterable[str], family: str) -> _Match:
    cidrs = _disjoint_cidrs(texts, family)
    ranges = PolicySet(f"cidrs-{_digest(cidrs)}", f"type {ADDRESS_TYPES[family]}; flags interval")
    elements = (PolicyElement(ranges, cidr) for cidr in cidrs)
    return _Match(f"{operand} @{ranges.name}", (ranges, *elements))


def _disjoint_cidrs(texts: Iterable[str], family: str) -> list[str]:
    """Return the valid ranges of a family, merged, because an interval set rejects overlaps."""
    networks: list[Any] = []
    for text in texts:
        if family_of(text) == family and "%" not in text:
            try:
                networks.append(ipaddress.ip_network(text, strict=False))
            except ValueError:
                continue
    return [str(network) for network in ipaddress.collapse_addresses(networks)]


def _port_action(ports: Sequence[PolicyPort]) -> _Match:
    """Return the statement that accepts a connection to one of the ports."""
    if not ports:
        return _Match("accept")
    matches = [match for port in ports for match in _port_matches(port)]
    rules = tuple(sorted({f"{match.expression} accept" for match in matches}))
    chain = PolicyChain(f"ports-{_digest(rules)}", rules)
    named_port_sets = (named_ports for match in matches for named_ports in match.objects)
    return _Match(f"jump {chain.name}", (chain, *named_port_sets))


def _port_matches(port: PolicyPort) -> Iterator[_Match]:
    if port.protocol not in PROTOCOLS:
        return
    protocol, last_port = port.protocol.lower(), port.end_port or port.port
    if port.name:
        for family in ADDRESS_TYPES:
            endpoints = _named_port_set(port, family)
            yield _Match(_endpoint_expression(family, endpoints), (endpoints,))
    elif not last_port:
        yield _Match(f"meta l4proto {protocol}")
    elif 0 < port.port <= last_port <= PORT_MAX:
        numbers = f"{port.port}-{last_port}" if last_port > port.port else last_port
        yield _Match(f"{protocol} dport {numbers}")


# --- pods -----------------------------------------------------------------------------------------


def pod_objects(
    pod: PolicyPod, policies: Mapping[str, NodePolicy], veth: str
) -> Iterator[RuleObject]:
    """Yield a pod's chains and elements. `veth` is its bridge port, or "" if that is unknown."""
    selecting = [policies[name] for name in sorted(set(pod.policies)) if name in policies]
    for direction in (INGRESS, EGRESS):
        isolating = [policy for policy in selecting if direction in _isolated_directions(policy)]
        action = "accept"
        if isolating:
            jumps = [f"jump {_policy_chain_name(policy, direction)}" for policy in isolating]
            rules = (*jumps, f"goto deny-{direction}")
            chain = PolicyChain(f"pod-{direction}-{_digest(rules)}", rules)
            action = f"goto {chain.name}"
            yield chain
            if veth and not any(_allows_all(policy, direction) for policy in isolating):
                yield PolicyElement(_RESTRICTED[direction], f'"{veth}"')
        for address in pod.addresses:
            yield PolicyElement(_pod_map(direction, family_of(address)), address, action)
    if veth:
        yield PolicyElement(_VETHS, f'"{veth}"')
    for address in pod.addresses:
        family = family_of(address)
        yield PolicyElement(_hairpin_set(family), f"{address} . {address}")
        if veth:
            yield PolicyElement(_binding_set(family), f'"{veth}" . {address}')
        for port in pod.named_ports:
            if port.protocol in PROTOCOLS and 0 < port.port <= PORT_MAX:
                endpoints = _named_port_set(port, family)
                yield endpoints
                yield PolicyElement(endpoints, _key(GroupMember(address, port.protocol, port.port)))


def _allows_all(policy: NodePolicy, direction: str) -> bool:
    return any(rule.any_peer and not rule.ports for rule in _isolated_directions(policy)[direction])
