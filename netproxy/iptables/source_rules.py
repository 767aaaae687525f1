"""Build the chains that keep outsiders from what is not published, in a closed network.

Both tables have them, and only the first packet of a connection passes them. The nat table cannot
drop a packet, so it only leaves an outsider's packet untranslated. The filter table then drops the
outsiders' packets that no rule has translated, which spares Services and host ports.

    HOLDFAST-PRIVATE    Jumps to HOLDFAST-SOURCES for the destinations that are not published.
    HOLDFAST-SOURCES    Returns for the allowed clients, and stops all others.
    HOLDFAST-FROM-…     The same for one block of addresses. The blocks form a tree, so that a
                        packet passes few rules in a cluster of thousands of nodes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection
from functools import lru_cache, partial
from hashlib import sha256

from holdfast.netproxy.forwarding import ProxySite, ServicePort, addresses_outside
from holdfast.netproxy.iptables.rules import NAT, TABLES, IptablesRule, Lines, RuleAction
from holdfast.netproxy.iptables.text import format_rule
from holdfast.netproxy.routes.desired import host_route
from holdfast.system.network.ip_families import FAMILIES, IpRange

PRIVATE = "HOLDFAST-PRIVATE"
SOURCES = "HOLDFAST-SOURCES"
_LEAF_ADDRESSES_MAX = 32
_BLOCK_BITS = 4
_DEPTH_MAX = 6
"""The most levels of blocks. The kernel allows 16 nested jumps."""


def entry_rules(site: ProxySite) -> list[IptablesRule]:
    """Return the rule that a chain for new connections must begin with, or none if it is open."""
    return [IptablesRule(RuleAction.JUMP, PRIVATE)] if site.allowed else []


def loopback_rules(site: ProxySite, loopback: str) -> list[IptablesRule]:
    """Return the nat rule that keeps outsiders from the host ports on loopback addresses.

    They would be translated before HOLDFAST-LOOPBACK or the kernel drops such a packet.
    """
    return [IptablesRule(RuleAction.JUMP, SOURCES, destination=loopback)] if site.allowed else []


def chains(table: str, site: ProxySite, ports: Collection[ServicePort]) -> dict[str, Lines]:
    """Return a table's chains. An open network has none."""
    if site.allowed is None:
        return {}
    check = partial(IptablesRule, RuleAction.JUMP, SOURCES)
    extra_ips = map(host_route, addresses_outside(site.service_cidr, ports))
    private = [
        *(check(destination=cidr) for cidr in (site.service_cidr, *extra_ips)),
        *(
            check(protocol=port.protocol or "", port=port.node_port, local=True)
            for port in ports
            if port.has_private_node_port
        ),
    ]
    if table != NAT:
        translated = IptablesRule(RuleAction.RETURN, states=("DNAT",))
        private = [translated, check(destination=site.cluster_cidr), *private]
    otherwise = RuleAction.ACCEPT if table == NAT else RuleAction.DROP
    ranges = site.cluster_cidr, *site.peer_ranges, *site.allowed.ranges
    return {
        PRIVATE: tuple(map(format_rule, private)),
        **_source_chains(ranges, site.allowed.machines, otherwise),
    }


@lru_cache(maxsize=len(TABLES) * len(FAMILIES))
def _source_chains(
    ranges: tuple[str, ...], machines: tuple[str, ...], otherwise: RuleAction
) -> dict[str, Lines]:
    first = [IptablesRule(RuleAction.RETURN, source=cidr) for cidr in ranges]
    first.append(IptablesRule(RuleAction.RETURN, from_here=True))
    hosts = sorted(map(ipaddress.ip_network, machines), key=lambda host: int(host[0]))
    tree = _tree(SOURCES, hosts, otherwise, depth=0)
    return tree | {SOURCES: (*map(format_rule, first), *tree[SOURCES])}


def _tree(name: str, hosts: list[IpRange], otherwise: RuleAction, depth: int) -> dict[str, Lines]:
    """Return the chain that returns only for these sorted addresses, and the chains below it."""
    rules: list[IptablesRule] = []
    below: dict[str, Lines] = {}
    is_leaf = len(hosts) <= _LEAF_ADDRESSES_MAX or depth == _DEPTH_MAX
    for block, members in ({host: [host] for host in hosts} if is_leaf else _blocks(hosts)).items():
        if len(members) == 1:
            rules.append(IptablesRule(RuleAction.RETURN, source=str(members[0])))
            continue
        child = f"HOLDFAST-FROM-{sha256(str(block).encode()).hexdigest()[:12]}"
        below |= _tree(child, members, otherwise, depth + 1)
        rules.append(IptablesRule(RuleAction.JUMP, child, source=str(block)))
        rules.append(IptablesRule(RuleAction.RETURN, source=str(block)))
    return {name: tuple(map(format_rule, [*rules, IptablesRule(otherwise)])), **below}


def _blocks(hosts: list[IpRange]) -> dict[IpRange, list[IpRange]]:
    """Group sorted addresses by the first bits in which they differ."""
    differing_bits = (int(hosts[0][0]) ^ int(hosts[-1][0])).bit_length()
    blocks: dict[IpRange, list[IpRange]] = {}
    for host in hosts:
        blocks.setdefault(host.supernet(differing_bits - _BLOCK_BITS), []).append(host)
    return blocks
