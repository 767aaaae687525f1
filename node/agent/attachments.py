"""Compare what the CNI plugins set up for the pods with what the kernel has.

An *attachment* is CNI's term for one sandbox's connection to a network.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from ipaddress import ip_interface
from itertools import pairwise
from typing import Any, NamedTuple

from holdfast.system.network import ip_families

_SHARED_RULES = {
    ("PREROUTING", "CNI-HOSTPORT-DNAT"),
    ("OUTPUT", "CNI-HOSTPORT-DNAT"),
    ("POSTROUTING", "CNI-HOSTPORT-MASQ"),
    ("CNI-HOSTPORT-MASQ", "MASQUERADE"),
    ("CNI-HOSTPORT-SETMARK", "MARK"),
}
"""The chain and the target of each rule that the portmap plugin needs for all pods."""


class MappedPort(NamedTuple):
    """A host port in one IP family."""

    family: str
    protocol: str
    port: int


class CniAttachment(NamedTuple):
    """The host's side of a sandbox's network."""

    sandbox_id: str
    bridge_mac: str
    """The bridge's address when the sandbox started."""
    veth: str
    gateways: tuple[str, ...]
    """The bridge's addresses, with their prefix lengths."""
    ports: frozenset[MappedPort]


def parse_attachment(cached: Mapping[str, Any]) -> CniAttachment:
    """Convert one of libcni's cached results. Raises KeyError or ValueError if it is incomplete."""
    bridge, veth, *_ = cached["result"]["interfaces"]
    gateways = tuple(
        f"{entry['gateway']}/{entry['address'].partition('/')[2]}"
        for entry in cached["result"]["ips"]
    )
    ports = set()
    for entry in (cached.get("capabilityArgs") or {}).get("portMappings") or ():
        # Go reads JSON's keys in any case, and a runtime may capitalize them.
        fields = {key.lower(): value for key, value in entry.items()}
        for family in map(ip_families.family_of, gateways):
            if not fields.get("hostip") or ip_families.family_of(fields["hostip"]) == family:
                ports.add(MappedPort(family, fields["protocol"].lower(), fields["hostport"]))
    return CniAttachment(
        cached["containerId"], bridge["mac"], veth["name"], gateways, frozenset(ports)
    )


def missing_ports(attachment: CniAttachment, saved: Mapping[str, str]) -> set[MappedPort]:
    """Return the ports that are not forwarded, given each family's `iptables-save -t nat`."""
    forwarded = {
        MappedPort(family, protocol, port)
        for family, text in saved.items()
        for protocol, port in _forwarded_ports(attachment.sandbox_id, text)
    }
    return set(attachment.ports - forwarded)


def _forwarded_ports(sandbox_id: str, saved: str) -> Iterator[tuple[str, int]]:
    lines = rules_of(sandbox_id, saved)
    # Each word maps to the next, which gives the options their values.
    rules = [dict(pairwise(line.split())) for line in lines]
    if not _SHARED_RULES.issubset(map(_ends, lines)):
        return
    entries = {
        (rule.get("-j"), rule.get("-p"), port)
        for rule in rules
        for port in rule.get("--dports", "").split(",")
    }
    for rule in rules:
        if (
            rule.get("-j") == "DNAT"
            and (rule["-A"], rule.get("-p"), rule.get("--dport")) in entries
        ):
            yield rule["-p"], int(rule["--dport"])


def rules_of(sandbox_id: str, saved: str) -> list[str]:
    """Return the lines of `iptables-save -t nat` that a sandbox's host ports need."""
    lines = _portmap_rules(saved)
    chains = {_ends(line)[1] for line in lines if sandbox_id in line}
    return [
        line for line in lines if _ends(line) in _SHARED_RULES or chains.intersection(_ends(line))
    ]


def restore_script(rules: Iterable[str], saved: str) -> str:
    """Return the input for `iptables-restore --noflush` that adds the rules which `saved` lacks.

    It fails as a whole if the plugin has created one of the missing chains meanwhile.
    """
    present = set(saved.splitlines())
    missing = [rule for rule in dict.fromkeys(rules) if rule not in present]
    chains = {name for rule in missing for name in _ends(rule) if name.startswith("CNI-")}
    lines = [f"-N {name}" for name in sorted(chains) if f"\n:{name} " not in saved]
    # The plugin puts its masquerading before that of other programs.
    lines += [rule.replace("-A POSTROUTING", "-I POSTROUTING") for rule in missing]
    return "\n".join(["*nat", *lines, "COMMIT\n"])


def _portmap_rules(saved: str) -> list[str]:
    return [line for line in saved.splitlines() if line.startswith("-A ") and "CNI-" in line]


def _ends(rule: str) -> tuple[str, str]:
    """Return a rule's chain and target."""
    return rule.split(" ", 2)[1], rule.rpartition(" -j ")[2].partition(" ")[0]


def bridge_repairs(
    bridge: str,
    attachments: Iterable[CniAttachment],
    links: Mapping[str, Mapping[str, Any]],
    routes: Iterable[Mapping[str, Any]],
) -> dict[str, list[str]]:
    """Return the name of each missing thing with its commands for `ip -batch`, in order.

    `links` is the output of `ip -json address` by name, and must have the attachments' veths.
    `routes` is that of `ip -json route` for the bridge.
    """
    repairs: dict[str, list[str]] = {}
    state = links.get(bridge, {})
    addresses = {f"{entry['local']}/{entry['prefixlen']}" for entry in state.get("addr_info", ())}
    routed = {route["dst"] for route in routes if "table" not in route}
    is_up = "UP" in state.get("flags", ())
    for _, mac, veth, gateways, _ in attachments:
        if not is_up:
            # The pods have the earlier MAC address in their neighbour caches.
            create = [] if state else [f"link add {bridge} address {mac} type bridge"]
            repairs[f"link {bridge}"] = [*create, f"link set {bridge} up"]
        for gateway in map(ip_interface, gateways):
            if str(gateway) not in addresses:
                flags = " nodad" if gateway.version == 6 else ""
                command = f"address add {gateway} dev {bridge}{flags}"
                repairs[f"address {gateway.ip} on {bridge}"] = [command]
            elif is_up and str(gateway.network) not in routed:
                command = f"route add {gateway.network} dev {bridge} proto kernel src {gateway.ip}"
                repairs[f"route to {gateway.network}"] = [command]
        if links[veth].get("master") != bridge or "UP" not in links[veth]["flags"]:
            repairs[f"link {veth}"] = [
                f"link set {veth} master {bridge} up",
                f"link set {veth} type bridge_slave hairpin on",
            ]
    return repairs
