"""Checks of this machine: Python, memory, kernel, cgroups, clock, disks and the installation.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePath

from holdfast.api.advice.recovery_steps import disk_usage_step
from holdfast.cli.checks import facts
from holdfast.cli.checks.evaluators.versions import parse_version
from holdfast.cli.checks.results import (
    CheckResult,
    CheckStatus,
    failure,
    fix_of,
    ok,
    problems_or,
    warning,
)
from holdfast.runtime import traits
from holdfast.system.packages import outside_programs
from holdfast.system.packages.kernel_modules import how_to_get_vxlan
from holdfast.system.packages.outside_programs import INSTALL_COMMAND, InstalledProgram

MIB, GIB = 1 << 20, 1 << 30
MEMORY_MIN, MEMORY_GOOD = 512 * MIB, 1 * GIB
"""Less total memory than these causes a failure and a warning, respectively.

A control node, a node agent and netproxy each use about 80 MiB, and the runtime about 50 MiB.
"""
MEMORY_FREE_MIN = 128 * MIB
"""Less available memory than this causes a warning."""
KERNEL_MIN = (5, 3)
"""The first version with pidfd_open, which `holdfast down` uses to wait for processes."""
NOSWAP_KERNEL_MIN = (6, 4)
"""The first version in which a tmpfs can be excluded from swap."""
CONTROLLERS = ("cpu", "memory")
"""The cgroup controllers that a node needs."""
FLOWS_SHARE_MAX = 0.8
"""A warning is given when more than this fraction of the conntrack table is in use."""
DISK_FULL_SHARE, DISK_FULL = 0.02, 256 * MIB
"""Free space below both of these limits (a fraction of the disk, and bytes) causes a failure."""
DISK_SHORT_SHARE, DISK_SHORT = 0.1, 5 * GIB
"""Free space below both of these limits (a fraction of the disk, and bytes) causes a warning."""
INODES_SHORT_SHARE = 0.05
"""A warning is given when less than this fraction of the inodes is free."""
SYNC_GOOD_S = 0.010
"""A median sync latency above this causes a warning. etcd recommends the same limit."""

OUR_NETWORK = "00-holdfast.conflist"
"""The node agent's CNI configuration file. The runtime uses the file that sorts first."""


def check_python(fact: facts.PythonFact) -> list[CheckResult]:
    """Check that this Python can run Holdfast."""
    problems = []
    if parse_version(fact.version) < parse_version(fact.required):
        fix = "install a newer Python, and Holdfast with it"
        problems.append(failure(f"Python {fact.version}, but {fact.required} is needed", fix))
    if fact.missing:
        names = " ".join(fact.missing)
        fix = f"install them where holdfast is: python -m pip install {names}"
        problems.append(failure(f"Python packages are missing: {names}", fix))
    return problems_or(f"Python {fact.version}", problems)


def check_memory(fact: facts.MemoryFact) -> list[CheckResult]:
    """Check that there is enough memory for Holdfast's programs, and that swap is safe."""
    total = f"{fact.total / GIB:.1f} GiB"
    if fact.total < MEMORY_MIN:
        return [failure(f"only {total}", "use a machine with at least 1 GiB")]
    if fact.free < MEMORY_FREE_MIN:
        fix = "stop the processes that use it (`ps --sort=-rss -eo rss,args`), or add memory"
        return [warning(f"{fact.free // MIB} MiB of {total} are free", fix)]
    if fact.total < MEMORY_GOOD:
        return [warning(f"{total}, which leaves little for pods", "1 GiB or more is better")]
    swap = "; pods do not use the swap" if fact.swap_bytes else ""
    return problems_or(f"{total}, {fact.free / GIB:.1f} GiB of it free{swap}", _swap_problems(fact))


def _swap_problems(fact: facts.MemoryFact) -> Iterator[CheckResult]:
    if not fact.swap_bytes:
        return
    fix = "`swapoff -a`, and remove the swap from /etc/fstab"
    if parse_version(fact.kernel_release) < NOSWAP_KERNEL_MIN:
        yield warning("swap is on, and before Linux 6.4 pods' Secrets can be written to it", fix)
    if fact.cgroup_version == 1:
        yield warning("swap is on, and with cgroup v1 containers can use it", fix)


def check_kernel(fact: facts.KernelFact) -> list[CheckResult]:
    """Check the kernel's version, modules and settings."""
    return problems_or(f"Linux {fact.release}", _kernel_problems(fact))


def _kernel_problems(fact: facts.KernelFact) -> Iterator[CheckResult]:
    if parse_version(fact.release) < KERNEL_MIN:
        min_version = ".".join(map(str, KERNEL_MIN))
        yield failure(f"Linux {fact.release} is too old", f"install Linux {min_version} or newer")
    for module in fact.missing_modules:
        fix = f"`modprobe {module}`; in a container, do it on its host"
        yield failure(f"the kernel module {module} is missing", fix)
    if fact.lacks_vxlan:
        message = "the kernel module vxlan is missing, so pods cannot reach nodes behind a router"
        yield warning(message, how_to_get_vxlan(fact.release))
    if fact.panic_on_oom:
        fix = "`sysctl -w vm.panic_on_oom=0`, and remove the setting from /etc/sysctl.d"
        yield warning("the machine panics when a program runs out of memory", fix)
    if fact.conntrack_count > fact.conntrack_max * FLOWS_SHARE_MAX:
        message = (
            f"{fact.conntrack_count} of {fact.conntrack_max} connections are tracked; "
            "new ones fail at the limit"
        )
        yield warning(message, "raise net.netfilter.nf_conntrack_max")


def check_cgroups(fact: facts.CgroupsFact) -> list[CheckResult]:
    """Check that the cgroup controllers for resource limits are available."""
    missing = [name for name in CONTROLLERS if name not in fact.controllers]
    fix = "add `cgroup_enable=memory` to the kernel's command line, and reboot"
    return problems_or(
        f"version {fact.version}",
        [
            failure(f"no {name} controller: pods' {name} limits are not enforced", fix)
            for name in missing
        ],
    )


def check_clock(fact: facts.ClockFact) -> list[CheckResult]:
    """Check that the clock is synchronized. Offsets between machines are a separate check."""
    if fact.synchronized:
        return [ok("synchronized with a time server")]
    if fact.single_machine:
        return [ok("not synchronized, but the whole cluster shares this clock")]
    fix = f"`timedatectl set-ntp true`, or `{INSTALL_COMMAND} chrony`"
    return [warning("this machine's clock is not synchronized", fix)]


def check_disks(fact: facts.DisksFact) -> list[CheckResult]:
    """Check the free disk space. A control node with a full disk rejects writes."""
    summary = ", ".join(
        f"{disk.free / GIB:.0f} GiB free in {disk.directory}" for disk in fact.disks
    )
    return problems_or(
        summary, (problem for disk in fact.disks for problem in _disk_problems(disk))
    )


def _disk_problems(disk: facts.DiskFact) -> Iterator[CheckResult]:
    directory = PurePath(disk.directory)
    fix = fix_of([disk_usage_step(directory, of_inodes=False)])
    free = f"{disk.free // MIB} MiB of {disk.total // MIB} are free in {disk.directory}"
    if disk.free < min(DISK_FULL, disk.total * DISK_FULL_SHARE):
        yield failure(free, fix)
    elif disk.free < min(DISK_SHORT, disk.total * DISK_SHORT_SHARE):
        yield warning(free, fix)
    if disk.inodes_free < INODES_SHORT_SHARE:
        message = f"{disk.inodes_free:.0%} of the inodes are free in {disk.directory}"
        make_result = warning if disk.inodes_free else failure
        yield make_result(message, fix_of([disk_usage_step(directory, of_inodes=True)]))


def check_sync_latency(fact: facts.SyncLatencyFact) -> list[CheckResult]:
    """Check the disk's sync latency, which every acknowledged write waits for."""
    message = f"a synced write takes {fact.median_s * 1000:.1f} ms"
    if fact.median_s <= SYNC_GOOD_S:
        return [ok(message)]
    return [warning(f"{message} (in {fact.directory})", "give the control node a faster disk")]


def check_conflicts(fact: facts.PreflightFact) -> list[CheckResult]:
    """Check for conflicts with a new cluster: ports, address ranges, other clusters, old data."""
    ok_message = "this machine is a member already" if fact.member else "ports and ranges are free"
    results = problems_or(ok_message, (failure(problem, fix) for problem, fix in fact.conflicts))
    if not fact.root:
        results.append(
            CheckResult(CheckStatus.SKIPPED, "only root can check other programs and packet rules")
        )
    return results


def check_tools(fact: facts.ToolsFact) -> list[CheckResult]:
    """Check that the outside programs are installed, and have their minimum versions."""
    problems = []
    if fact.missing_packages:
        missing, fix = (
            " ".join(fact.missing_packages),
            f"`{INSTALL_COMMAND} {' '.join(fact.missing_packages)}`",
        )
        make_result = warning if fact.preflight else failure
        problems.append(make_result(f"not installed: {missing}", fix))
    versions = []
    for program in outside_programs.PROGRAMS:
        version = fact.versions.get(program.name, "")
        # A running cluster reports a missing optional program where a feature needs it.
        is_missing = fact.preflight and program.name in fact.missing_optional
        installed = InstalledProgram(program, "" if is_missing else program.name, version)
        if installed.problem:
            make_result = warning if program.is_optional else failure
            problems.append(make_result(installed.problem, installed.cure))
        if version and program.minimum:
            versions.append(f"{program.name} {version}")
    if fact.has_gateway and (problem := _haproxy_problem(fact)):
        problems.append(warning(problem, outside_programs.HAPROXY_UPDATE_ADVICE))
    summary = ", ".join(versions)
    return problems_or(summary, problems)


def _haproxy_problem(fact: facts.ToolsFact) -> str:
    haproxy = outside_programs.HAPROXY
    version = fact.versions.get(haproxy.name, "")
    if haproxy.is_limited(version) and not haproxy.is_too_old(version):
        return f"haproxy {version} is older than {haproxy.recommended}, so {haproxy.limits}"
    if haproxy.is_untested(version) and not haproxy.is_too_old(version):
        return f"Holdfast is not tested with haproxy {version}, so {haproxy.untested_limits}"
    return fact.stale_haproxy


def check_programs(fact: facts.ProgramsFact) -> list[CheckResult]:
    """Check that the expected programs are running."""
    names = [program.name for program in fact.programs]
    stopped = [program.name for program in fact.programs if not program.runs]
    if fact.up_data_dir and stopped == names:
        fix = f"`holdfast up --data-dir {fact.up_data_dir}` resumes it"
        return [failure(f"the cluster in {fact.up_data_dir} is stopped", fix)]
    fix_template = (
        f"see {fact.up_data_dir}/logs/{{0}}.log"
        if fact.up_data_dir
        else "`systemctl start holdfast-{0}`"
    )
    if fact.is_installed:  # A program that has stopped for a reason does not start again.
        fix_template = "run `holdfast repair` here"
    problems = (failure(f"{name} is not running", fix_template.format(name)) for name in stopped)
    return problems_or(f"running: {', '.join(names)}", problems)


def check_runtimes(fact: facts.RuntimesFact) -> list[CheckResult]:
    """Check that the runtime can start pods on the cluster's pod network."""
    summary = ", ".join(dict.fromkeys(f"{item.name} {item.version}" for item in fact.runtimes))
    problems = (problem for runtime in fact.runtimes for problem in _runtime_problems(runtime))
    return problems_or(f"{summary} can start pods", problems)


def _runtime_problems(fact: facts.RuntimeFact) -> Iterator[CheckResult]:
    if fact.error:
        runtime = traits.guess(fact.socket)
        fix = f"`systemctl status {runtime.unit}`"
        if runtime is traits.DEFAULT:
            fix += (
                f'; if /etc/{runtime.name}/config.toml has the line `disabled_plugins = ["cri"]`,'
                " as Docker's does, `holdfast init` turns CRI on, and so does `holdfast join`"
            )
        yield failure(fact.error, fix)
        return
    for problem in fact.problems:
        if problem.startswith("NetworkReady") and not (fact.agent or fact.networks):
            continue  # The node agent will configure the network when it starts.
        yield failure(f"{fact.name} on {fact.socket}: {problem}", f"see {fact.name}'s log")
    if fact.missing_cni_plugins:
        fix = f"link them there from /usr/lib/cni, or set {traits.named(fact.name).plugins_setting}"
        if not fact.agent:  # Only a warning, because `init` and `join` link the plugins.
            yield warning(fact.missing_cni_plugins, fix)
        elif OUR_NETWORK in fact.networks:
            yield failure(fact.missing_cni_plugins, fix)
    if OUR_NETWORK in fact.networks and fact.networks[0] != OUR_NETWORK:
        first = fact.networks[0]
        message = f"pods are on the network of {first}, not on the cluster's"
        yield failure(message, f"remove {first} from {fact.name}'s CNI directory")


def check_kernel_rules(fact: facts.KernelRulesFact) -> list[CheckResult]:
    """Check that netproxy's chains, the jumps to them and two kernel settings are in place."""
    fix = "netproxy restores them within 30 s; if this recurs, find the program that removes them"
    problems = (
        failure(f"{name}: {len(missing)} of its rules are missing ({missing[0]})", fix)
        for name, missing in fact.missing.items()
        if missing
    )
    return problems_or("the rules for Services and pods are in place", problems)
