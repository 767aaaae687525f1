"""Collect conflicts with a new installation: ports, address ranges and other orchestrators.

This is the preflight part of `holdfast check`. `scope.up` means that `holdfast up` will run the
whole cluster on this machine.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors.runner import run_command
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.cluster import conflicts, host_state, processes
from holdfast.cli.program_table import MachineRole

ORCHESTRATORS = {"kubelet", "k3s", "k3s-server", "k3s-agent", "k0s", "rke2", "kubelite"}
"""Processes that remove unknown pods from the system's containerd.

`holdfast up` is not affected, because it runs its own containerd.
"""
_WILDCARD_PORT_53 = ("00000000:0035", f"{'0' * 32}:0035")
"""Port 53 on the wildcard address, as in /proc/net.

A server that listens there prevents the cluster DNS from binding its own address.
"""


async def collect_conflicts(scope: CheckScope) -> facts.PreflightFact | None:
    """Collect what conflicts with the roles that this machine is about to take."""
    if not scope.preflight:
        return None
    running = {instance.program for instance in scope.programs if instance.pid is not None}
    if {str(role) for role in scope.roles} <= running:
        return facts.PreflightFact(member=True)  # This machine already has all of the roles.
    settings = scope.settings
    if MachineRole.NODE not in scope.roles:
        # Without the node role only ports matter, as in a cluster of hollow (simulated) nodes.
        settings = replace(settings, runtime="hollow")
    host = await host_state.inspect_host(settings)
    if MachineRole.CONTROL not in scope.roles or "control" in running:
        host = replace(host, ports=())
    problems = [
        (conflict.problem, conflict.fix) for conflict in conflicts.find_conflicts(settings, host)
    ]
    problems += [
        (
            f"the data of a stopped {instance.name} is in {instance.directory}",
            f"start it again (`systemctl start holdfast-{instance.name}`), or delete the directory",
        )
        for instance in scope.instances_of(*scope.roles)
        if instance.pid is None
    ]
    if MachineRole.NODE in scope.roles:
        problems += [
            *([] if scope.up else _other_orchestrators()),
            *_wildcard_dns_servers(),
            *await _kube_proxy_rules(),
        ]
    return facts.PreflightFact(tuple(problems), root=os.geteuid() == 0)


def _other_orchestrators() -> Iterator[tuple[str, str]]:
    names = {Path(argv[0]).name for _, argv in processes.command_lines()}
    for name in sorted(names & ORCHESTRATORS):
        fix = f"`systemctl disable --now {name}`, or use another machine"
        yield f"{name} is running here, and would remove Holdfast's pods", fix


def _wildcard_dns_servers() -> Iterator[tuple[str, str]]:
    tables = [Path("/proc/net") / name for name in ("tcp", "tcp6", "udp", "udp6")]
    lines = [line for table in tables if table.exists() for line in table.read_text().splitlines()]
    if any(line.split()[1] in _WILDCARD_PORT_53 for line in lines):
        fix = "`ss -lnp sport = :53` shows the program; bind it to specific addresses"
        yield "a DNS server listens on all addresses, including that of the cluster DNS", fix


async def _kube_proxy_rules() -> list[tuple[str, str]]:
    """Detect leftover kube-proxy rules, which would capture traffic to the same Service range."""
    if os.geteuid() != 0 or shutil.which("iptables-save") is None:
        return []
    _, saved = await run_command(["iptables-save", "-t", "nat"])
    if ":KUBE-SERVICES" not in saved:
        return []
    return [("packet rules of a Kubernetes cluster remain", "`kubeadm reset`, and reboot")]
