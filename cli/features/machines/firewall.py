"""Check this machine's firewall, and open the cluster's ports in ufw or firewalld."""

from __future__ import annotations

import contextlib
import json
import shutil
from pathlib import Path

from holdfast.api.errors import ApiError
from holdfast.api.features.storagepool.pools import DAEMON_PORTS, MONITOR_PORT
from holdfast.api.local import storage_files
from holdfast.api.objects.node_network import WIREGUARD_PORT
from holdfast.cli.checks.results import CheckResult, failure, ok, warning
from holdfast.cli.features.machines import layout, systemd
from holdfast.cli.features.machines.settings import MachineSettings

STORAGE_RULE = f"{MONITOR_PORT},{DAEMON_PORTS[0]}:{DAEMON_PORTS[1]}/tcp"
"""The ports of replicated volumes. The storage daemon's unit opens them when it first starts."""
_UFW_SETTINGS = Path("/etc/ufw/ufw.conf")


def openings(settings: MachineSettings) -> list[str]:
    """Return what the machine must accept, as arguments of `ufw allow`."""
    rules = [f"{settings.port - 1}:{settings.port + 3}/tcp"] if settings.is_control else []
    if settings.is_node:
        rules += ["30000:32767/tcp", "30000:32767/udp", "8472:8473/udp", f"{WIREGUARD_PORT}/udp"]
        rules += [f"{port}/tcp"] if (port := settings.values["kubelet_port"]) else []
        rules += [f"from {cidr}" for cidr in settings.values["pod_cidr"].split(",")]
    return rules


def open_ports(settings: MachineSettings) -> None:
    """Add the rules to ufw, if the settings ask for that. Raises ApiError."""
    for rule in to_open(settings):
        systemd.run("ufw", "allow", *rule.split())


def to_open(settings: MachineSettings) -> list[str]:
    """Return the rules that `open_ports` would add."""
    is_asked = settings.values["open_ports"] and shutil.which("ufw")
    return _missing(openings(settings)) if is_asked else []


def _missing(rules: list[str]) -> list[str]:
    added = _output("ufw", "show", "added")
    return [rule for rule in rules if f"ufw allow {rule}" not in added]


def closed_ports(settings: MachineSettings) -> list[str]:
    """Return the rules that an active ufw or firewalld lacks, whatever the settings ask for."""
    rules = _needed(settings)
    if _is_ufw_enabled():
        return _missing(rules)
    if not _output("firewall-cmd", "--state"):
        return []
    return [
        rule
        for rule in rules
        if not all(_output("firewall-cmd", *flags) for flags in firewalld_flags("query", rule))
    ]


def allow(rules: list[str]) -> None:
    """Add rules from `closed_ports` to the active firewall, permanently. Raises ApiError."""
    for rule in rules:
        if _is_ufw_enabled():
            systemd.run("ufw", "allow", *rule.split())
            continue
        for flags in firewalld_flags("add", rule):
            systemd.run("firewall-cmd", *flags)
            systemd.run("firewall-cmd", "--permanent", *flags)


def firewalld_flags(verb: str, rule: str) -> list[tuple[str, ...]]:
    """Return the flags of each call of firewall-cmd that does "add" or "query" for a rule."""
    if rule.startswith("from "):
        return [("--zone=trusted", f"--{verb}-source={rule.removeprefix('from ')}")]
    ranges, _, protocol = rule.replace(":", "-").partition("/")
    return [(f"--{verb}-port={ports}/{protocol}",) for ports in ranges.split(",")]


def _needed(settings: MachineSettings) -> list[str]:
    has_pool = (layout.NODE_DIR / storage_files.MARKER).exists()
    return openings(settings) + ([STORAGE_RULE] if has_pool else [])


def check(settings: MachineSettings) -> CheckResult:
    """Report a firewall that would, or might, block the cluster. It needs root."""
    rules = _needed(settings)
    if _is_ufw_enabled():
        missing = _missing(rules)
        if not missing or settings.values["open_ports"]:
            return ok("ufw allows the cluster's ports, or will")
        fix = "add --set open_ports=true, or --ignore-check firewall if your own rules allow them"
        return failure(f"ufw has no rule for {', '.join(missing)}", fix)
    if name := _other_firewall():
        return warning(f"{name} rejects connections by default", f"allow {', '.join(rules)}")
    return ok("none on this machine")


def _is_ufw_enabled() -> bool:
    is_installed = bool(shutil.which("ufw")) and _UFW_SETTINGS.exists()
    return is_installed and "ENABLED=yes" in _UFW_SETTINGS.read_text().splitlines()


def _other_firewall() -> str:
    if _output("firewall-cmd", "--state"):
        return "firewalld"
    rules = _output("iptables", "--list-rules", "INPUT").splitlines()
    if any(map(_rejects_all, rules)):
        return "iptables"
    listed = json.loads(_output("nft", "--json", "list", "chains") or "{}").get("nftables", [])
    chains = [entry["chain"] for entry in listed if "chain" in entry]
    drops = any((chain.get("hook"), chain.get("policy")) == ("input", "drop") for chain in chains)
    return "nftables" if drops else ""


def _rejects_all(rule: str) -> bool:
    return rule.startswith(("-P INPUT DROP", "-A INPUT -j DROP", "-A INPUT -j REJECT"))


def _output(*command: str) -> str:
    """Return a command's output, or "" if it is not installed or fails."""
    with contextlib.suppress(OSError, ApiError):
        return systemd.run(*command)
    return ""
