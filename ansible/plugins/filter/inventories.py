"""Filters that validate an inventory and derive cluster settings from it.

The playbooks run these checks before they change anything. `groups` and `hostvars` are Ansible's
variables. A reachable machine has `holdfast_system` (the text of its os-release file) and
`holdfast_machine` (the result of the machine_info module).
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from ipaddress import AddressValueError, IPv4Address, IPv6Address, ip_address, ip_network
from typing import Any

CONTROL_COUNTS = (1, 3, 5)
PORT_MAX = 65535
NAME = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
HOST = re.compile(r"[][*:.A-Za-z0-9-]+")
DIRECTORY = re.compile(r"(/[A-Za-z0-9_][A-Za-z0-9_.-]*)+/?")
HIDDEN = re.compile(r"/(home|root|tmp|var/tmp|run/user)(/.*)?")
"""The directories that the control node's systemd unit hides."""
DISK = re.compile(r"/dev/[\w/:.+@-]+|\d+(\.\d+)?[MGTP]i?")
STORAGE_NODES_MIN = 3
SHARED = (
    "holdfast_port",
    "holdfast_pod_cidr",
    "holdfast_service_cidr",
    "holdfast_store",
    "holdfast_floating_address",
    "holdfast_control_plane_endpoint",
    "holdfast_gateway_host_ports",
    "holdfast_encryption",
)
"""The variables that must have the same value on all machines."""
RANGES = {"holdfast_service_cidr": "10.96.0.0/16", "holdfast_pod_cidr": "10.244.0.0/16"}
"""The CIDR variables and their defaults. Role defaults are not yet in `hostvars` at this point."""
CHOICES = {
    "holdfast_encryption": ("auto", "wireguard", "none"),
    "holdfast_pod_routing": ("auto", "direct", "tunnel"),
}
SUPPORTED = {"debian": ("12", "13"), "ubuntu": ("22.04", "24.04", "26.04")}

Groups = Mapping[str, Sequence[str]]
Hostvars = Mapping[str, Mapping[str, Any]]


def machines(groups: Groups) -> list[str]:
    """Return all machines of the cluster, control nodes first."""
    return list(dict.fromkeys([*groups.get("control", []), *groups.get("nodes", [])]))


def name(host: str, hostvars: Hostvars) -> str:
    """Return the name that a host has in the cluster."""
    return str(hostvars[host].get("holdfast_name", host.lower()))


def address(host: str, hostvars: Hostvars) -> str:
    """Return the address at which the other machines reach a host."""
    host_vars = hostvars[host]
    return str(host_vars.get("holdfast_address", host_vars.get("ansible_host", host)))


def inventory_mistake(groups: Groups, hostvars: Hostvars) -> str:
    """Return the first error in the inventory, or "" if it is valid."""
    hosts = machines(groups)
    return (
        _wrong_count(groups.get("control", []), hostvars)
        or _wrong_name(hosts, hostvars)
        or _wrong_address(hosts, hostvars)
        or _disagreement(hosts, hostvars)
        or _wrong_range(hostvars[hosts[0]])
        or _wrong_ipv6_address(hosts, hostvars)
        or _wrong_api_address(hosts, hostvars)
        or _wrong_network_setting(groups, hostvars)
        or _wrong_host_ports(hostvars[hosts[0]])
        or _wrong_backup_directories(hosts, hostvars)
        or _wrong_storage_disks(groups, hostvars)
    )


def _wrong_count(control: Sequence[str], hostvars: Hostvars) -> str:
    if not control:
        return 'the group "control" has no machine: add one, three or five'
    on_etcd = hostvars[control[0]].get("holdfast_store", "raft") != "raft"
    if len(control) in CONTROL_COUNTS or on_etcd:
        return ""
    return (
        f'the group "control" has {len(control)} machines: it must have one, three or five,'
        " so that a majority remains if one fails"
    )


def _wrong_name(hosts: Sequence[str], hostvars: Hostvars) -> str:
    host_by_name: dict[str, str] = {}
    for host in hosts:
        node_name = name(host, hostvars)
        if not NAME.fullmatch(node_name):
            return (
                f'{host}: "{node_name}" cannot be the name of a machine: set holdfast_name to '
                "lower-case"
                " letters, digits and hyphens"
            )
        if node_name in host_by_name:
            return (
                f'{host_by_name[node_name]} and {host} have the same name "{node_name}": set '
                "holdfast_name"
            )
        host_by_name[node_name] = host
    return ""


def _wrong_address(hosts: Sequence[str], hostvars: Hostvars) -> str:
    host_by_address: dict[str, str] = {}
    for host in hosts:
        host_address = address(host, hostvars)
        try:
            loopback = IPv4Address(host_address).is_loopback
        except AddressValueError:
            return (
                f'{host} has no address: "{host_address}" is not IPv4; set ansible_host, or'
                " holdfast_address to the address at which the other machines reach it"
            )
        if loopback and len(hosts) > 1:
            return f"{host}: other machines cannot reach it at {host_address}: set holdfast_address"
        if _follows_address(hostvars[host]):
            continue  # Machines in different homes may have the same address.
        if host_address in host_by_address:
            return (
                f"{host_by_address[host_address]} and {host} have the same address {host_address}"
            )
        host_by_address[host_address] = host
    return ""


def _disagreement(hosts: Sequence[str], hostvars: Hostvars) -> str:
    for setting in SHARED:
        values = [str(hostvars[host].get(setting, "")) for host in hosts]
        for host, value in zip(hosts, values, strict=True):
            if value != values[0]:
                return f"{setting} must be the same for all machines: {hosts[0]} and {host} differ"
    return ""


def _wrong_range(variables: Mapping[str, Any]) -> str:
    ranges = []
    for setting, default in RANGES.items():
        text = str(variables.get(setting, default))
        try:
            networks = [ip_network(part) for part in text.split(",")]
        except ValueError:
            networks = []
        if not networks or "%" in text:
            return f'{setting}: "{text}" is not a range like {default} or {default},fd00:1::/56'
        if len({network.version for network in networks}) < len(networks):
            return f'{setting}: "{text}" may have one range of each IP family'
        ranges.append(networks)
    services, pods = ranges
    if [network.version for network in services] != [network.version for network in pods]:
        return f"{' and '.join(RANGES)} must have the same IP families in the same order"
    overlap = any(service.overlaps(pod) for service, pod in zip(services, pods, strict=True))
    return f"{' and '.join(RANGES)} overlap" if overlap else ""


def _wrong_ipv6_address(hosts: Sequence[str], hostvars: Hostvars) -> str:
    if ":" not in str(hostvars[hosts[0]].get("holdfast_service_cidr", "")):
        return ""
    host_by_address: dict[IPv6Address, str] = {}
    for host in hosts:
        text = str(hostvars[host].get("holdfast_ipv6_address", ""))
        try:
            ip = IPv6Address(text)
        except AddressValueError:
            ip = IPv6Address("::")
        is_local = ip.is_loopback or ip.is_link_local or ip.scope_id
        if is_local or ip.is_unspecified or ip.is_multicast or ip.ipv4_mapped:
            return (
                f"{host}: the cluster has IPv6 ranges, so set holdfast_ipv6_address to the IPv6"
                f' address at which the other machines reach it, not "{text}"'
            )
        if ip in host_by_address:
            return f"{host_by_address[ip]} and {host} have the same address {ip}"
        host_by_address[ip] = host
    return ""


def _wrong_api_address(hosts: Sequence[str], hostvars: Hostvars) -> str:
    """Check the API's names and addresses, which must be plain words for use in a systemd unit."""
    for host in hosts:
        variables = hostvars[host]
        names = variables.get("holdfast_tls_sans", [])
        if not isinstance(names, list) or not all(HOST.fullmatch(str(san)) for san in names):
            return "holdfast_tls_sans must be a list of DNS names and IP addresses"
        endpoint = variables.get("holdfast_control_plane_endpoint")
        if endpoint and not HOST.fullmatch(str(endpoint)):
            return f'holdfast_control_plane_endpoint: "{endpoint}" is not HOST or HOST:PORT'
        if floating := variables.get("holdfast_floating_address"):
            try:
                IPv4Address(str(floating))
            except AddressValueError:
                return f'holdfast_floating_address: "{floating}" is not an IPv4 address'
            if floating == address(host, hostvars):
                return f"holdfast_floating_address: {floating} is the address of {host}"
    return ""


def _follows_address(variables: Mapping[str, Any]) -> bool:
    return str(variables.get("holdfast_follow_address")).lower() in ("true", "yes", "on", "1")


def _wrong_network_setting(groups: Groups, hostvars: Hostvars) -> str:
    for host in machines(groups):
        variables = hostvars[host]
        for setting, choices in CHOICES.items():
            if variables.get(setting) not in (None, *choices):
                return f"{setting} must be one of {', '.join(choices)}"
        external = str(variables.get("holdfast_external_address") or "auto")
        if external not in ("auto", "none") and not all(map(_is_ip, external.split(",", 1))):
            return f"{host}: holdfast_external_address must be auto, none or an IP address"
        has_ipv6 = ":" in str(variables.get("holdfast_service_cidr", ""))
        if _follows_address(variables) and (has_ipv6 or host in groups["control"]):
            return f"{host}: holdfast_follow_address is not for control nodes or IPv6 clusters"
    return ""


def _is_ip(text: str) -> bool:
    try:
        return "%" not in text and not ip_address(text).is_loopback
    except ValueError:
        return False


def _wrong_host_ports(variables: Mapping[str, Any]) -> str:
    ports = variables.get("holdfast_gateway_host_ports")
    is_valid = ports is None or (
        isinstance(ports, list)
        and all(str(port).isdecimal() and 0 < int(port) <= PORT_MAX for port in ports)
    )
    return "" if is_valid else "holdfast_gateway_host_ports must be a list of ports, like [80, 443]"


def _wrong_backup_directories(hosts: Sequence[str], hostvars: Hostvars) -> str:
    """Check the directories, which must be plain words for use in a systemd unit."""
    setting = "holdfast_backup_directories"
    for host in hosts:
        paths = hostvars[host].get(setting, [])
        if not isinstance(paths, list) or not all(DIRECTORY.fullmatch(str(p)) for p in paths):
            return f"{setting} must be a list of absolute paths, like [/mnt/backups]"
        if hidden := next(filter(HIDDEN.fullmatch, paths), None):
            return f"{setting}: control nodes cannot see {hidden}; use a directory below /mnt"
    return ""


def _wrong_storage_disks(groups: Groups, hostvars: Hostvars) -> str:
    """Check the form of the disks. `holdfast storage enable` checks the rest."""
    setting, count = "holdfast_storage_disks", 0
    for host in machines(groups):
        disks = hostvars[host].get(setting, [])
        if not isinstance(disks, list) or not all(DISK.fullmatch(str(disk)) for disk in disks):
            return f"{host}: {setting} must list devices or sizes, like [/dev/sdb] or [50Gi]"
        if disks and host not in groups.get("nodes", []):
            return f'{host}: {setting} is only for machines in the group "nodes"'
        count += bool(disks)
    if 0 < count < STORAGE_NODES_MIN:
        return f"{setting} must be set for at least three nodes, one for each copy, not {count}"
    return ""


def storage_disks(groups: Groups, hostvars: Hostvars) -> list[str]:
    """Return the disks for replicated volumes, as arguments of `holdfast storage enable`."""
    return [
        f"{name(host, hostvars)}={disk}"
        for host in groups.get("nodes", [])
        for disk in hostvars[host].get("holdfast_storage_disks", [])
    ]


def system_mistake(groups: Groups, hostvars: Hostvars) -> str:
    """Return an error for the first machine with an unsupported OS, or "" if there is none."""
    for host in machines(groups):
        if text := hostvars[host].get("holdfast_system"):
            pairs = (line.partition("=") for line in text.splitlines())
            os_release = {key: value.strip("\"'") for key, _, value in pairs}
            if os_release.get("VERSION_ID") not in SUPPORTED.get(os_release.get("ID", ""), ()):
                return (
                    f"{host} has {os_release.get('PRETTY_NAME', 'an unknown system')}, which is not"
                    " supported: use Debian 12 or 13, or Ubuntu 22.04, 24.04 or 26.04"
                )
    return ""


def cluster_mistake(groups: Groups, hostvars: Hostvars) -> str:
    """Return an error if the run might create a second cluster, or "" if it is safe."""
    control = groups["control"]
    if any(_has_data(host, hostvars, "control") for host in control):
        return ""
    for host in control:
        if "holdfast_machine" not in hostvars[host]:
            return (
                f"{host} is unreachable, and no other control node has the cluster's data: nothing"
                " was changed, because the data may be on that machine"
            )
    for host in machines(groups):
        machine = hostvars[host].get("holdfast_machine", {})
        if machine.get("node") or (machine.get("installed") and machine["unfinished"] != "init"):
            return (
                f"{host} belongs to a cluster, and no control node has a cluster's data: restore a"
                " backup, or reset the machines to create a new cluster"
            )
    return ""


def speaker(groups: Groups, hostvars: Hostvars) -> str:
    """Return the host that runs cluster commands.

    This is the first control node that has the cluster's data. If none has, it is the first control
    node, which bootstraps the cluster.
    """
    candidates = [host for host in groups["control"] if _has_data(host, hostvars, "control")]
    return next(iter([*candidates, *groups["control"]]))


def _has_data(host: str, hostvars: Hostvars, part: str) -> bool:
    """Return whether a host has the data of a "control" node or a "node". False if unreachable."""
    return bool(hostvars[host].get("holdfast_machine", {}).get(part))


def needs_checkout(groups: Groups, hostvars: Hostvars) -> bool:
    """Return whether any machine has neither a bundle nor a package, and gets this checkout."""
    sources = ("holdfast_bundle", "holdfast_package")
    return any(not any(map(hostvars[host].get, sources)) for host in machines(groups))


def may_be_older_than(release: str, other: str) -> bool:
    """Return whether a release is another one than `other`, without a higher version number."""
    own, others = ([*map(int, re.findall(r"\d+", text)[:3])] for text in (release, other))
    return release != other and own <= others


class FilterModule:
    """The entry point through which Ansible loads the filters."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        checks = (cluster_mistake, inventory_mistake, system_mistake)
        functions = (*checks, address, needs_checkout, may_be_older_than, speaker, storage_disks)
        return {function.__name__: function for function in functions}
