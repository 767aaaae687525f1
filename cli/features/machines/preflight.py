"""Check whether this machine can take new roles, and name every problem with its cure.

It adds what only an installation needs to the checks of `holdfast check --before`. It changes
nothing.
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import click

from holdfast.api import release
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.node_network import WIREGUARD_PORT
from holdfast.cli.checks import facts, report
from holdfast.cli.checks.collectors import scope, sources
from holdfast.cli.checks.collectors.runner import run_collectors
from holdfast.cli.checks.evaluators.cluster import NODE_SKEW_WARNING_S, SKEW_FAILURE_S
from holdfast.cli.checks.results import (
    CheckResult,
    CheckStatus,
    NamedCheckResult,
    evaluate_checks,
    failure,
    ok,
    problems_or,
    warning,
)
from holdfast.cli.checks.table import check_registry
from holdfast.cli.features.machines import firewall, layout, system_services, systemd
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.cli.program_table import MachineRole
from holdfast.system.network import host_addresses

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.enrollment_pb2 import EnrollmentDescription

GATEWAY_PORTS = (80, 443)
_UDP_PORTS = (8473, WIREGUARD_PORT)
_CONNECT_S = 5.0


@dataclass(frozen=True, slots=True)
class PreflightOptions:
    """What the command line says about the checks."""

    only_check: bool = False
    ignored: Collection[str] = ()
    """The names of the checks whose failures count as warnings."""
    host_ports: bool = True
    """Whether the gateway is to take GATEWAY_PORTS."""


def conclude(results: Iterable[NamedCheckResult], options: PreflightOptions) -> None:
    """Print the problems, and return only if the installation may begin."""
    shown = [
        NamedCheckResult(name, warning(result.message, result.fix))
        if name in options.ignored and result.status is CheckStatus.FAILURE
        else NamedCheckResult(name, result)
        for name, result in results
        if options.only_check or result.status in (CheckStatus.WARNING, CheckStatus.FAILURE)
    ]
    if shown:
        click.echo("\n".join(report.format_text(shown, 0)), err=not options.only_check)
    if report.worst_status(shown) is CheckStatus.FAILURE:
        raise ApiError(Reason.CONFLICT, "the preflight check failed, so nothing was changed")
    if options.only_check:
        raise click.exceptions.Exit(0)


def check_machine(
    settings: MachineSettings, new_roles: Collection[MachineRole], *, host_ports: bool = True
) -> Iterator[NamedCheckResult]:
    """Check the machine itself. Only `new_roles` need their ports and ranges to be free."""
    is_root = os.geteuid() == 0
    no_root = failure("only root can install a cluster", "run this command with sudo")
    yield NamedCheckResult("root", ok("running as root") if is_root else no_root)
    no_systemd = failure("systemd is not running", "boot with systemd, or use `holdfast up`")
    yield NamedCheckResult("systemd", ok("running") if systemd.is_running() else no_systemd)
    yield from _shared_checks(settings, new_roles)
    found = problems_or(settings.address, _address_problems(settings))
    for result in [ok("it is detected")] if settings.values["follow_address"] else found:
        yield NamedCheckResult("address", result)
    if new_roles:
        for result in problems_or("they are free", _port_problems(settings, new_roles, host_ports)):
            yield NamedCheckResult("ports", result)
    if is_root:
        yield NamedCheckResult("firewall", firewall.check(settings))


def _shared_checks(
    settings: MachineSettings, new_roles: Collection[MachineRole]
) -> Iterator[NamedCheckResult]:
    roles = frozenset(map(MachineRole, new_roles or settings.values["roles"]))
    planned = replace(
        scope.local_scope(layout.DATA),
        settings=settings.network,
        roles=roles,
        preflight=True,
        up=False,
    )
    collectors = dict(sources.MACHINE)
    # These describe the running programs, which the command may be about to repair.
    del collectors[facts.KernelRulesFact], collectors[facts.EtcdFact]
    if not new_roles:
        del collectors[facts.PreflightFact]
    if system_services.will_enable_cri():  # Until then, containerd does not answer.
        del collectors[facts.RuntimesFact]
    found = asyncio.run(run_collectors(collectors, planned))
    if isinstance(runtimes := found.get(facts.RuntimesFact), facts.RuntimesFact):
        # The installation links the plugins.
        linked = (replace(runtime, missing_cni_plugins="") for runtime in runtimes.runtimes)
        found[facts.RuntimesFact] = facts.RuntimesFact(tuple(linked))
    return evaluate_checks(check_registry().checks, found)


def _address_problems(settings: MachineSettings) -> Iterator[CheckResult]:
    fix = "give an address that `ip address` shows, and that the other machines can reach"
    for address in filter(None, (settings.address, settings.values["ipv6_address"])):
        if address.startswith(("127.", "0.")) or host_addresses.bind_error(address, 0):
            yield failure(f"{address} is not an address of this machine's network", fix)


def _port_problems(
    settings: MachineSettings, new_roles: Collection[MachineRole], host_ports: bool
) -> Iterator[CheckResult]:
    """Check the ports that the shared checks leave out, because `holdfast up` can do without."""
    alternatives: dict[int, str] = {}
    if MachineRole.CONTROL in new_roles:
        alternatives[settings.port - 1] = ""
        if host_ports and "gateway" in settings.programs:
            alternatives |= dict.fromkeys(GATEWAY_PORTS, ", or add --set gateway=false")
    if MachineRole.NODE in new_roles:
        alternatives[settings.values["kubelet_port"]] = ", or add --set kubelet_port=0"
        alternatives |= dict.fromkeys(_UDP_PORTS, "")
    for port, alternative in alternatives.items():
        kind = socket.SOCK_DGRAM if port in _UDP_PORTS else socket.SOCK_STREAM
        if host_addresses.bind_error(settings.address, port, kind) == errno.EADDRINUSE:
            fix = f"`ss -lnp sport = :{port}` shows the program; stop it{alternative}"
            yield failure(f"port {port} is in use", fix)


def check_reachable(addresses: Iterable[str]) -> Iterator[NamedCheckResult]:
    """Check that this machine can connect to each host:port of the leader."""
    for address in filter(None, addresses):
        host, _, port = address.rpartition(":")
        try:
            socket.create_connection((host.strip("[]"), int(port)), _CONNECT_S).close()
            result = ok(f"{address} answers")
        except OSError as error:
            fix = f"open TCP port {port} in the firewalls between the two machines"
            result = failure(f"cannot connect to {address}: {error.strerror or error}", fix)
        yield NamedCheckResult("leader", result)


def check_cluster(
    cluster: EnrollmentDescription,
    name: str,
    new_roles: Collection[MachineRole],
    own: release.Release,
    received_at: float,
) -> Iterator[NamedCheckResult]:
    """Compare the machine with the cluster's description, which arrived at this Unix time."""
    yield NamedCheckResult("clocks", _compare_clocks(received_at - cluster.clock_ms / 1000))
    needed_format = cluster.format if MachineRole.CONTROL in new_roles else release.FIRST
    result = _compare_releases(own, cluster.version, needed_format)
    if MachineRole.CONTROL in new_roles and cluster.format < release.OLDEST_FORMAT:
        result = failure(release.why_format_too_old(cluster.format), "then join again")
    yield NamedCheckResult("versions", result)
    result = ok(f"{name} is free")
    if cluster.has_member or (cluster.has_node and MachineRole.NODE in new_roles):
        fix = f"choose another --name, or run `holdfast leave --dead {name}` on a control node"
        result = failure(f"the cluster has a machine named {name} already", fix)
    yield NamedCheckResult("name", result)


def _compare_clocks(ahead_s: float) -> CheckResult:
    if abs(ahead_s) < NODE_SKEW_WARNING_S:
        return ok("this machine agrees with the leader")
    direction = "ahead of" if ahead_s > 0 else "behind"
    message = f"this machine's clock is {abs(ahead_s):.0f} s {direction} the leader's"
    severity = failure if abs(ahead_s) >= SKEW_FAILURE_S else warning
    return severity(message, "run `timedatectl set-ntp true` on the machine that is wrong")


def _compare_releases(own: release.Release, version: str, needed_format: int) -> CheckResult:
    if own.version == version:
        return ok(f"the cluster also runs {version}")
    if obstacle := release.why_too_old("the cluster", version):
        return failure(obstacle, "or install the cluster's package here")
    is_usable = own.format >= needed_format and not release.exceeds_skew(own.version, version)
    message = f"this is holdfast {own.version}, but the cluster runs {version}"
    return (warning if is_usable else failure)(message, "install the cluster's package here")
