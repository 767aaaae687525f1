"""Build the filter table's rules for the tunnels and for the probes between nodes.

vxlan is not authenticated: whoever can send to its port can inject packets with any pod's address.
So the port is open only to the tunnel's peers. A node also does not forward traffic to that port
outside the pod range, because it would be masqueraded and so seem to come from that node.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from functools import lru_cache, partial
from hashlib import sha256

from holdfast.api.objects.node_network import WIREGUARD_PORT
from holdfast.netproxy.forwarding import ProxySite
from holdfast.netproxy.iptables.rules import IptablesRule, Lines, RuleAction
from holdfast.netproxy.iptables.text import format_rule
from holdfast.netproxy.routes.desired import host_route, router_address
from holdfast.netproxy.routes.paths import ECHO_PORT, PROBE_PORT, TUNNEL_PORT
from holdfast.netproxy.wireguard.peers import LINK_RANGE
from holdfast.system.network import ip_families

VXLAN = "HOLDFAST-VXLAN"


def input_rules(site: ProxySite) -> list[IptablesRule]:
    """Return the rules for HOLDFAST-INPUT, which work whatever the INPUT policy is."""
    if not site.pod_cidr:
        return []
    tunnel = IptablesRule(RuleAction.JUMP, VXLAN, protocol="udp", port=TUNNEL_PORT)
    ports, addresses = [PROBE_PORT], [host_route(router_address(site.pod_cidr))]
    if site.has_wireguard:
        ports.append(WIREGUARD_PORT)
        addresses += [str(LINK_RANGE)] if site.family == ip_families.IPV4 else []
    accept = partial(IptablesRule, RuleAction.ACCEPT)
    return [
        *([tunnel] if site.tunnel_peers else []),
        *(accept(protocol="udp", port=port) for port in ports),
        *(accept(destination=address, protocol="udp", port=ECHO_PORT) for address in addresses),
        # Accept the answers to probes, and to this host's connections through the tunnels.
        *(accept(destination=address, states=("RELATED", "ESTABLISHED")) for address in addresses),
    ]


def forward_rules(site: ProxySite) -> list[IptablesRule]:
    """Return the rules for HOLDFAST-FORWARD, which must precede those that accept pod traffic."""
    if not site.tunnel_peers:
        return []
    outside = f"!{site.cluster_cidr}"
    return [
        IptablesRule(RuleAction.DROP, destination=outside, protocol="udp", port=TUNNEL_PORT),
        # TCP then fits the tunnel from its first segment, even if a client's firewall drops ICMP.
        *(
            IptablesRule(RuleAction.CLAMP_MSS, destination=pods, protocol="tcp")
            for pods in (site.cluster_cidr, *site.peer_ranges)
        ),
    ]


def chains(site: ProxySite) -> dict[str, Lines]:
    """Return the chains that accept the tunnel's peers and drop everyone else."""
    return _peer_chains(site.tunnel_peers, site.family) if site.tunnel_peers else {}


@lru_cache(maxsize=len(ip_families.FAMILIES))
def _peer_chains(peers: tuple[str, ...], family: str) -> dict[str, Lines]:
    """Group the family's peers in blocks of 256 addresses, so that a packet passes few rules."""
    blocks: dict[str, list[str]] = {}
    for peer in peers:
        if ip_families.family_of(peer) != family:
            continue
        block = ipaddress.ip_network(peer).supernet(prefixlen_diff=8)
        accept = IptablesRule(RuleAction.ACCEPT, source=host_route(peer))
        blocks.setdefault(str(block), []).append(format_rule(accept))
    names = {block: f"{VXLAN}-{sha256(block.encode()).hexdigest()[:12]}" for block in blocks}
    jumps = [IptablesRule(RuleAction.JUMP, name, source=block) for block, name in names.items()]
    return {
        VXLAN: tuple(map(format_rule, [*jumps, IptablesRule(RuleAction.DROP)])),
        **{names[block]: tuple(rules) for block, rules in blocks.items()},
    }
