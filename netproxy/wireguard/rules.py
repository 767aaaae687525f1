"""Build the nftables table that keeps pod traffic inside WireGuard, in either proxy mode.

Routes send the peers' pod ranges to the device. The table adds what routes cannot do:

- It drops pod traffic that would leave or arrive by another way.
- It records which ends of a connection lie behind WireGuard, and sends them nothing by another way.
  Otherwise an open connection would continue in the clear once its peer is removed.
- It marks the connections to other nodes' own addresses that belong in WireGuard, and a routing
  rule sends marked packets there. SSH, Raft and the agents' connections are not marked where the
  network carries them, so they do not depend on WireGuard.
- It gives a connection the node's router address if the peer would not accept its source. This is
  SNAT, because the kernel ends masqueraded connections when their route changes. That is also why
  SNAT replaces masquerading towards the peers' pods before pod traffic moves to WireGuard.
- It exempts relayed packets from conntrack, which would see only parts of their connections.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable

from holdfast.api.objects.node_network import WIREGUARD_PORT, EncryptionStage
from holdfast.api.values.network_defaults import NODE_PORT_MAX, NODE_PORT_MIN
from holdfast.netproxy.nftables.layout import MASQUERADE_BIT, NftChain, NftFamily, family_of
from holdfast.netproxy.routes.desired import router_address
from holdfast.netproxy.wireguard.links import MeshLinks
from holdfast.netproxy.wireguard.peers import MeshPlan, link_address, link_id
from holdfast.system.network import ip_families

TABLE_NAME = "holdfast-wireguard"
TABLE = f"inet {TABLE_NAME}"
MARK_BIT = 0x1000_0000
"""The bit of the connection mark and of the packet mark that selects WireGuard.

It is a high bit, because VPNs on the same machine use whole numbers as their marks.
"""
REMOVE = f"add table {TABLE}\ndelete table {TABLE}\n"
HOLD_UNKNOWN_SEGMENTS = "\n".join(
    command
    for hook in ("prerouting", "output")
    for command in NftChain(
        f"hold-{hook}",
        ("tcp flags & (syn | ack) != syn ct state new,invalid drop",),
        f"type filter hook {hook} priority -190",
    ).commands(TABLE)
)
"""Commands that drop TCP segments without a conntrack entry, until the table is next replaced."""

_CLIENT_BIT, _SERVER_BIT = 0x2000_0000, 0x4000_0000
"""The bits of the connection mark which say that this end lies behind WireGuard."""
_MARK_PACKET = f"meta mark set meta mark | {MARK_BIT:#x}"
_MARK_CONNECTION = f"ct mark set ct mark | {MARK_BIT:#x}"
_HOOKS = {
    "arrive": "type filter hook prerouting priority -310",
    # These two follow DNAT, so they see a Service's endpoint.
    "route-forwarded": "type filter hook prerouting priority -90",
    "route-own": "type route hook output priority -90",
    "leave": "type filter hook postrouting priority 0",
    "snat-to-router": "type nat hook postrouting priority 80",
}


def build_table(device: str, plan: MeshPlan, links: MeshLinks) -> str:
    """Return the commands that replace the table in one transaction."""
    own_links = f"{link_address(link_id(plan.pod_ranges), 0)}/31"
    rules: dict[str, list[str]] = {
        "arrive": [f'ip daddr {own_links} iifname != {{ "{device}", "lo" }} drop'],
        "route-forwarded": [
            f'iifname "{device}" {_MARK_CONNECTION}'
            f" ct direction original ct mark set ct mark | {_CLIENT_BIT:#x}"
        ],
        "route-own": [f"udp sport {WIREGUARD_PORT} accept"],
        "leave": [
            f'oifname "{device}" tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu',
            f'oifname "{device}" ct direction original ct mark set ct mark | {_SERVER_BIT:#x}',
            f'oifname "{device}" accept',
        ],
        "snat-to-router": [f"ip saddr {own_links} return"],
    }
    if plan.own.stage >= EncryptionStage.SENDING:
        rules["leave"] += [
            f"ct direction reply ct mark & {_CLIENT_BIT:#x} != 0 drop",
            f"ct direction original ct mark & {_SERVER_BIT:#x} != 0 drop",
        ]
    commands, sets = [f"{REMOVE}add table {TABLE}"], _sets(plan, links)
    for pods in plan.pod_ranges:
        for name, members in sets.items():
            commands.append(_declare(name, family_of(pods), members))
        for chain, more in _family_rules(device, pods, plan.addresses).items():
            rules[chain] += more
    for name, hook in _HOOKS.items():
        commands += NftChain(name, tuple(rules[name]), hook).commands(TABLE)
    return "\n".join(commands)


def rule_count(commands: str) -> int:
    """Return the number of rules in a result of `build_table`."""
    return commands.count("\nadd rule ")


def filled_sets(commands: str) -> list[tuple[str, str]]:
    """Return the table and the name of each set that has elements in a result of `build_table`."""
    return [
        (TABLE, line.split(" ", 5)[4]) for line in commands.split("\n") if " elements = " in line
    ]


def _sets(plan: MeshPlan, links: MeshLinks) -> dict[str, list[str]]:
    def ranges(stage: EncryptionStage) -> list[str]:
        # The whole range also covers nodes that were removed, or are not yet known.
        whole = plan.cluster_ranges if plan.own.stage >= stage else ()
        return [
            *whole,
            *(c for peer in plan.at_least(stage).values() for c in peer.node.pod_ranges),
        ]

    def hosts(names: Iterable[str]) -> list[str]:
        return [address for name in names for address in links.host_addresses(name)]

    sending = plan.at_least(EncryptionStage.SENDING)
    shadowed = [
        address
        for name, peer in sending.items()
        for address in peer.shadowed_addresses
        if address not in links.host_addresses(name)
    ]
    return {
        "preparing": ranges(EncryptionStage.PREPARING),
        "sending": ranges(EncryptionStage.SENDING),
        "enforced": ranges(EncryptionStage.ENFORCED),
        "hosts": hosts(sending) + shadowed,
        "shadowed-hosts": shadowed,
        "near-hosts": hosts(
            name
            for name, peer in sending.items()
            if not peer.node.member
            and ip_families.host_of(links.links[name].seen_as) in plan.addresses
        ),
        "remote-hosts": hosts(filter(links.is_remote, sending)),
    }


def _declare(name: str, family: NftFamily, members: Iterable[str]) -> str:
    elements = ", ".join(member for member in members if family_of(member) is family)
    specification = f"type {family.address_type}; flags interval; auto-merge;"
    contents = f" elements = {{ {elements} }};" if elements else ""
    return f"add set {TABLE} {name}-{family.name} {{ {specification}{contents} }}"


def _family_rules(device: str, pods: str, addresses: Iterable[str]) -> dict[str, list[str]]:
    ip = family_of(pods).name
    to_host, snat = f"{ip} daddr @hosts-{ip}", f"snat {ip} to {router_address(pods)} fully-random"
    shadowed, node_ports = f"@shadowed-hosts-{ip}", f"{NODE_PORT_MIN}-{NODE_PORT_MAX}"
    route = [
        f"ct state new ct status dnat {to_host} {_MARK_CONNECTION}",
        f"ct state new {ip} saddr {pods} {to_host} {ip} daddr != {shadowed} {_MARK_CONNECTION}",
        # Any other port at such an address belongs to the neighbour on this host's own LAN.
        f"ct state new {ip} daddr {shadowed} meta l4proto {{ tcp, udp }} th dport {node_ports}"
        f" {_MARK_CONNECTION}",
        f"ct mark & {MARK_BIT:#x} != 0 {to_host} {_MARK_PACKET}",
    ]
    return {
        "arrive": [
            f'iifname "{device}" {ip} daddr != {pods} fib daddr type != local notrack'
            f" {_MARK_PACKET}",
            f'iifname != "{device}" {ip} saddr != {pods} {ip} saddr @enforced-{ip} drop',
        ],
        "route-forwarded": route,
        "route-own": [f"ct state new {ip} daddr @remote-hosts-{ip} {_MARK_CONNECTION}", *route],
        "leave": [
            f"{ip} daddr != {pods} {ip} daddr @sending-{ip} drop",
            f"meta mark & {MARK_BIT:#x} != 0 {to_host} drop",
        ],
        "snat-to-router": [
            f"{ip} daddr {pods} return",
            f"{ip} daddr @preparing-{ip} meta mark & {MASQUERADE_BIT:#x} != 0"
            f" meta mark set meta mark ^ {MASQUERADE_BIT:#x} {snat}",
            # These peers accept the InternalIP, with which a connection also works in the clear.
            *(
                f'oifname "{device}" {ip} daddr @near-hosts-{ip} snat {ip} to {own} fully-random'
                for own in addresses
                if family_of(own).name == ip
            ),
            f'oifname "{device}" {ip} saddr != {pods} {snat}',
            f'oifname "{device}" {to_host} {snat}',
        ],
    }
