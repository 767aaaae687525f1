"""Collect facts about this machine's programs, runtime, packet rules and preflight conflicts.

`holdfast check` evaluates these facts. `scope.up` means that `holdfast up` runs the whole cluster
on this machine, and `scope.preflight` that the check runs before an installation.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from urllib.parse import parse_qs

from holdfast.api.errors import ApiError, Reason
from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors.runner import run_command
from holdfast.cli.checks.collectors.scope import CheckScope, LocalProgram
from holdfast.cli.cluster import conflicts, host_state, processes
from holdfast.cli.cluster.settings import ETCD
from holdfast.cli.program_table import MachineRole
from holdfast.cli.programs import program_argv
from holdfast.runtime import endpoints

ORCHESTRATORS = {"kubelet", "k3s", "k3s-server", "k3s-agent", "k0s", "rke2", "kubelite"}
"""Processes that remove unknown pods from the system's runtime.

`holdfast up` is not affected, because it runs its own runtime.
"""
_WILDCARD_PORT_53 = ("00000000:0035", f"{'0' * 32}:0035")
"""Port 53 on the wildcard address, as in /proc/net.

A server that listens there prevents the cluster DNS from binding its own address.
"""


async def collect_programs(scope: CheckScope) -> facts.ProgramsFact | None:
    """Collect which of the expected programs are running."""
    if not scope.programs or scope.preflight:
        return None
    program_facts = tuple(
        facts.ProgramFact(instance.name, instance.pid is not None) for instance in scope.programs
    )
    up_data_dir = str(scope.settings.data_dir) if scope.up else ""
    return facts.ProgramsFact(program_facts, up_data_dir, scope.is_installed)


async def collect_etcd(scope: CheckScope) -> facts.EtcdFact | None:
    """Collect the etcd settings from a control node's --store flag.

    The flag's form is etcd://[USER@]HOST[:PORT],…[/PREFIX][?OPTION=VALUE&…].
    """
    for instance in scope.instances_of("control"):
        store = processes.flag_value(instance.argv, "--store")
        if store.startswith(ETCD):
            address, _, options = store.removeprefix(ETCD).partition("?")
            hosts = address.partition("/")[0].rpartition("@")[2].split(",")
            return facts.EtcdFact(tuple(hosts), "ca" in parse_qs(options))
    return None


async def collect_runtimes(scope: CheckScope) -> facts.RuntimesFact | None:
    """Collect the state of every runtime that a node agent here uses or will use."""
    if MachineRole.NODE not in scope.roles:
        return None
    if scope.preflight and (scope.up or not endpoints.SYSTEM_SOCKET.exists()):
        # `up` starts its own runtime, and the `tools` check reports a missing one.
        return None
    if scope.up and not any(instance.pid for instance in scope.programs):
        return None  # The runtime was stopped with the cluster.
    sockets = (
        [endpoints.SYSTEM_SOCKET]
        if scope.preflight
        else list(map(_socket, scope.instances_of("node")))
    )
    runtime_facts = await asyncio.gather(*map(_runtime, sockets))
    return facts.RuntimesFact(
        tuple(replace(runtime, agent=not scope.preflight) for runtime in runtime_facts)
    )


def _socket(node: LocalProgram) -> Path:
    """Return the runtime socket, chosen by the same rules as in the node agent."""
    for flag in endpoints.FLAGS:
        if endpoint := processes.flag_value(node.argv, flag):
            return endpoints.parse(endpoint)
    return endpoints.of_node(node.directory)


async def _runtime(socket: Path) -> facts.RuntimeFact:
    code, stdout = await run_command(
        [sys.executable, "-Pm", "holdfast.runtime", "show", "--socket", str(socket)]
    )
    if code:
        return facts.RuntimeFact(str(socket), error=stdout.partition(": ")[0])
    parsed = json.loads(stdout)
    folder = Path(parsed["cni_conf_dir"])
    names = (
        path.name for path in folder.glob("*") if path.suffix in (".conf", ".conflist", ".json")
    )
    return facts.RuntimeFact(
        str(socket),
        parsed["version"],
        problems=tuple(parsed["troubles"]),
        networks=tuple(sorted(names)),
        missing_cni_plugins=parsed["missing_cni_plugins"],
        name=parsed["name"],
    )


async def collect_kernel_rules(scope: CheckScope) -> facts.KernelRulesFact | None:
    """Run netproxy's --check in each running proxy's network namespace, to find missing rules."""
    running = [instance for instance in scope.instances_of("netproxy") if instance.pid is not None]
    if not running:
        return None
    missing = await asyncio.gather(*map(_check_netproxy, running))
    return facts.KernelRulesFact(
        dict(zip((instance.name for instance in running), missing, strict=True))
    )


async def _check_netproxy(proxy: LocalProgram) -> tuple[str, ...]:
    arguments = proxy.argv[proxy.argv.index("holdfast.netproxy") + 1 :]
    enter = ["nsenter", f"--net=/proc/{proxy.pid}/ns/net"]
    code, stdout = await run_command([*enter, *program_argv("netproxy", (*arguments, "--check"))])
    if code:
        raise ApiError(Reason.INTERNAL, f"{proxy.name}: {stdout.removeprefix('error: ')}")
    return tuple(stdout.splitlines())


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
