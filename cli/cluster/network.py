"""The network of `holdfast up --nodes N`: one namespace per node, all attached to one bridge.

The functions return scripts for `ip -batch`. They are run with `-force`, so existing links and
addresses are not errors, and a restarted `up` reuses its namespaces with the pods in them.

By default the host runs a netproxy, which connects the nodes to the outside and the host to the
pods. Only one netproxy fits on a host, so a cluster with --node-cidr gets two static routes and the
few rules of `host_rules` instead.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from typing import NamedTuple

from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.system.network import ip_families

LAN = "10.89.0"
"""The first three octets of the /24 that the bridge and the nodes share."""
GATEWAY = f"{LAN}.1"
IPV6_LAN = "fd00:89::"
"""The /64 that the bridge and the nodes share if the cluster has IPv6 ranges."""
_BRIDGE_PREFIX = "hf-"


class NodeNetwork(NamedTuple):
    """The addresses on a cluster's bridge, in one IP family."""

    prefix: str
    """The text that all addresses begin with."""
    prefix_length: int

    @property
    def cidr(self) -> str:
        """The range of all addresses."""
        return str(ipaddress.ip_network(f"{self.prefix}0/{self.prefix_length}"))

    @property
    def gateway(self) -> str:
        """The host's address."""
        return f"{self.prefix}1"

    def address(self, node: str) -> str:
        """Return a node's address. That of node-1 ends in 11."""
        return f"{self.prefix}{10 + int(node.removeprefix('node-'))}"


def node_network(node_cidr: str, family: str = ip_families.IPV4) -> NodeNetwork:
    """Return the network for a value of --node-cidr. The IPv6 range is derived from it."""
    octets = node_cidr.rpartition(".")[0] or LAN
    if family == ip_families.IPV4:
        return NodeNetwork(f"{octets}.", 24)
    if not node_cidr:
        return NodeNetwork(IPV6_LAN, 64)
    first, second, third = map(int, octets.split("."))
    return NodeNetwork(f"fd00:89:{first << 8 | second:x}:{third << 8 | 1:x}::", 64)


def bridge_name(settings: LocalClusterSettings) -> str:
    """Return the name of the bridge, which has at most 15 characters."""
    # Another name keeps clusters without --node-cidr from removing the bridge as stale.
    return f"{_BRIDGE_PREFIX}{'n' if settings.node_cidr else ''}{settings.tag}"


def namespace_name(settings: LocalClusterSettings, node: str) -> str:
    """Return the name of a node's network namespace."""
    return f"holdfast-{settings.tag}-{node}"


def node_address(node: str) -> str:
    """Return a node's address on the bridge of a cluster without --node-cidr."""
    return node_network("").address(node)


def node_ips(settings: LocalClusterSettings, node: str) -> str:
    """Return --node-ip for a node, or for the host if `node` is "".

    The node of a single-node cluster runs in the host's namespace, and has the bridge's addresses.
    """
    in_namespace = node and settings.has_namespaces
    lans = (node_network(settings.node_cidr, family) for family in settings.families)
    return ",".join(lan.address(node) if in_namespace else lan.gateway for lan in lans)


def node_networks(settings: LocalClusterSettings) -> list[NodeNetwork]:
    """Return the networks on the cluster's bridge. There is always one for IPv4."""
    families = ip_families.FAMILIES if settings.has_ipv6 else (ip_families.IPV4,)
    return [node_network(settings.node_cidr, family) for family in families]


def _namespaced_nodes(settings: LocalClusterSettings) -> list[str]:
    return list(settings.node_names) if settings.has_namespaces else []


def host_script(settings: LocalClusterSettings) -> str:
    """Return the script for the host: the bridge, the namespaces and a veth pair for each."""
    name = bridge_name(settings)
    lines = [f"link add {name} type bridge"]
    lines += [_add_address(lan.gateway, lan, name) for lan in node_networks(settings)]
    lines.append(f"link set {name} up")
    if settings.node_cidr:  # The first node forwards the host's connections.
        for cidr in f"{settings.pods},{settings.service_cidr}".split(","):
            lan = node_network(settings.node_cidr, ip_families.family_of(cidr))
            lines.append(f"route add {cidr} via {lan.address(settings.node_names[0])}")
    for node in _namespaced_nodes(settings):
        veth = f"hf{settings.tag}{node.removeprefix('node-')}"
        netns = namespace_name(settings, node)
        lines += [
            f"netns add {netns}",
            f"link add {veth} type veth peer name eth0 netns {netns}",
            f"link set {veth} master {name} up",
        ]
    return "\n".join(lines) + "\n"


def node_script(node: str, *, has_ipv6: bool = False, node_cidr: str = "") -> str:
    """Return the script that configures a node's namespace."""
    ipv4, ipv6 = (node_network(node_cidr, family) for family in ip_families.FAMILIES)
    lines = [
        "link set lo up",
        _add_address(ipv4.address(node), ipv4, "eth0"),
        "link set eth0 up",
        f"route add default via {ipv4.gateway}",
    ]
    if has_ipv6:
        lines.append(_add_address(ipv6.address(node), ipv6, "eth0"))
        lines.append(f"route add ::/0 via {ipv6.gateway}")
    return "\n".join(lines) + "\n"


def _add_address(address: str, lan: NodeNetwork, device: str) -> str:
    flags = " nodad" if ":" in address else ""
    return f"addr add {address}/{lan.prefix_length} dev {device}{flags}"


class HostRule(NamedTuple):
    """An iptables rule on the host."""

    program: str
    table: str
    rule: str
    """The chain, the matches and the target."""

    def argv(self, action: str) -> list[str]:
        """Return the command for an action, such as --insert."""
        return [self.program, "--wait", "--table", self.table, action, *self.rule.split()]


def host_rules(settings: LocalClusterSettings) -> list[HostRule]:
    """Return the rules that let the nodes of a cluster with --node-cidr reach other networks.

    Their traffic is forwarded whatever the FORWARD policy is (Docker sets DROP). It keeps its
    source address on the way to another cluster's bridge, whose tunnel accepts only known nodes.
    """
    if not settings.node_cidr:
        return []
    bridge, rules = bridge_name(settings), []
    for lan in node_networks(settings):
        program = "ip6tables" if ":" in lan.prefix else "iptables"
        masquerade = f"POSTROUTING -s {lan.cidr} ! -o {_BRIDGE_PREFIX}+ -j MASQUERADE"
        masquerade += f" -m comment --comment {bridge}"  # No other cluster deletes it by mistake.
        rules += [
            HostRule(program, "filter", f"FORWARD -i {bridge} -j ACCEPT"),
            HostRule(program, "filter", f"FORWARD -o {bridge} -j ACCEPT"),
            HostRule(program, "nat", masquerade),
        ]
    return rules


def removal_script(settings: LocalClusterSettings) -> str:
    """Return the script that removes the bridge, and the namespaces with their veth pairs."""
    lines = [
        f"netns delete {namespace_name(settings, node)}" for node in _namespaced_nodes(settings)
    ]
    return "\n".join([*lines, f"link delete {bridge_name(settings)}"]) + "\n"
