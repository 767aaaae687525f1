"""Stop the pods of a `holdfast up` cluster, and remove its network, mounts and data.

Call `stop_pods` while containerd still runs, `remove_network` after every process has exited, and
`purge` last. Each step is idempotent, so an interrupted `down` can be repeated. A hollow cluster
only simulates containers, so it has no pods to stop and no network to remove.

`build_network`, which creates the network that `remove_network` removes, is also here.
"""

from __future__ import annotations

import asyncio
import shutil
import time
from collections.abc import Iterable
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.api.local import gateway_files, podstop, storage_files
from holdfast.cli.cluster import conflicts, host_state, network, plan
from holdfast.cli.cluster.console import StopReporter, print_line
from holdfast.cli.cluster.plan import BRIDGE, ProcessSpec
from holdfast.cli.cluster.processes import run
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.cli.cluster.stop_order import StopSequence, all_waves
from holdfast.cli.cluster.supervisor import ProcessSupervisor, command
from holdfast.cli.program_table import GATEWAY, NODE, RUNTIME, STORAGED
from holdfast.cli.programs import module_argv
from holdfast.system.files.mount_table import _mounts_below
from holdfast.system.network import host_ipv6

CGROUPS = Path("/sys/fs/cgroup")
POLL_S = 0.1
AGENT_SILENT_MAX_S = 20.0
"""How long to keep waiting for an agent that has not reported, or is past its own deadline."""


async def ask_agents_to_stop_pods(
    settings: LocalClusterSettings, supervisor: ProcessSupervisor
) -> None:
    """Have the agents stop their pods and report the pods' statuses, and print the progress.

    The control nodes and proxies must still run: preStop hooks may need them.
    """
    supervisor.stop_restarting(NODE.name)
    sequence = await _start_sequence(settings, supervisor)
    nodes = [node for node in settings.node_names if supervisor.send_signal(node, podstop.SIGNAL)]
    asked_at, reporter = time.time(), StopReporter()

    def is_stopping_pods(node: str) -> bool:
        """Return whether a node's agent is still stopping pods and should be waited for."""
        # A second Ctrl-C or `holdfast down` may set the limit to 0 during the wait.
        if podstop.grace_limit_s(settings.node_dir(node)) == 0:
            return False
        progress = podstop.progress(settings.node_dir(node)) or podstop.StopProgress((), asked_at)
        in_time = time.time() < progress.deadline + AGENT_SILENT_MAX_S
        return in_time and not progress.done and supervisor.send_signal(node, 0)

    while nodes := [node for node in nodes if is_stopping_pods(node)]:
        await asyncio.sleep(POLL_S)
        reports = [podstop.progress(settings.node_dir(node)) for node in nodes]
        running = {pod for report in reports if report for pod in report.running}
        if None not in reports and sequence.advance(running, time.time()):
            _hold(settings, sequence.held())
        for line in reporter.lines(stop_progress(settings), time.time()):
            print_line(line)


async def _start_sequence(
    settings: LocalClusterSettings, supervisor: ProcessSupervisor
) -> StopSequence:
    """Tell the agents which pods must keep running until their dependants have stopped."""
    nodes = [node for node in settings.node_names if supervisor.send_signal(node, 0)]
    limit_s = podstop.grace_limit_s(settings.node_dir(nodes[0])) if nodes else 0
    waves = [] if settings.hollow or limit_s == 0 else await all_waves(settings)
    sequence = StopSequence(waves, limit_s, time.time())
    if waves:
        _hold(settings, sequence.held())
    return sequence


def _hold(settings: LocalClusterSettings, pods: frozenset[str]) -> None:
    for node in settings.node_names:
        podstop.hold(settings.node_dir(node), pods)


def stop_progress(settings: LocalClusterSettings) -> list[podstop.StopProgress]:
    """Return the reports of the agents that are stopping pods."""
    nodes = [] if settings.hollow else settings.node_names
    return [progress for node in nodes if (progress := podstop.progress(settings.node_dir(node)))]


def limit_grace(settings: LocalClusterSettings, grace_s: int | None) -> None:
    """Limit the pods' grace periods for the next stop. None clears the state of earlier stops."""
    if settings.hollow:
        return
    for node in settings.node_names:
        if grace_s is None:
            podstop.clear(settings.node_dir(node))
        else:
            podstop.limit_grace(settings.node_dir(node), grace_s)


async def stop_pods(settings: LocalClusterSettings, nodes: Iterable[str]) -> None:
    """Stop and remove every container and sandbox of these nodes, within the pods' grace periods.

    This works without the node agents. Usually nothing is running any more, because
    `ask_agents_to_stop_pods` was called first. Raises ApiError with the runtime's message if a pod
    could not be removed.
    """
    await asyncio.gather(*(_stop_pods_of(settings, node) for node in nodes))


async def _stop_pods_of(settings: LocalClusterSettings, node: str) -> None:
    socket = str(settings.containerd_socket(node))
    failure = f"{node}: its pods were not removed"
    limit_s = podstop.grace_limit_s(settings.node_dir(node))
    limit = () if limit_s is None else ("--grace-period", str(limit_s))
    await _run_program(
        "holdfast.runtime", "remove-pods", "--socket", socket, *limit, failure=failure
    )
    # The directory of the self-fencing watchdog process. It is named "leash" for compatibility with
    # released versions.
    fencing_dir = settings.node_dir(node) / "leash"
    if fencing_dir.is_dir():
        await _run_program(
            "holdfast.node.fencing",
            "--end",
            str(fencing_dir),
            failure=f"{node}: its fencing watchdog was not stopped",
        )


async def stop_gateways(settings: LocalClusterSettings) -> None:
    """Stop the nodes' HAProxy processes, which outlive their agents, and erase their keys.

    Call it after the node agents and the gateways' agents have exited. Raises ApiError.
    """
    if settings.hollow:
        return
    for node in settings.node_names:
        directory = settings.node_dir(node)
        if gateway_files.is_in_use(directory):
            await _run_program(
                f"holdfast.{GATEWAY.name}",
                *("--cleanup", "--name", node, GATEWAY.dir_flag, str(directory)),
                failure=f"{node}: its gateway was not stopped",
            )


async def stop_storage(settings: LocalClusterSettings, *, erase: bool = False) -> None:
    """Unmount the replicated volumes and stop Ceph, which outlives the storage daemons.

    Call it after the pods and the storage daemons have stopped, and before `remove_network`.
    With `erase`, the pool's disks are erased too. Raises ApiError.
    """
    if settings.hollow:
        return
    nodes = [
        node
        for node in settings.node_names
        if (settings.node_dir(node) / storage_files.DIRECTORY).is_dir()
    ]
    # A node flushes its volumes to the other nodes' disks, so all unmount before any stops Ceph.
    # The second step tries again what the first one could not unmount.
    for step in ("unmount", "erase" if erase else "stop"):
        results = await asyncio.gather(*(_clean_storage(settings, node, step) for node in nodes))
    for node, (code, output) in zip(nodes, results, strict=True):
        if code:
            message = f"{node}: its replicated volumes were not stopped: {output.strip()}"
            raise ApiError(Reason.INTERNAL, message)


async def _clean_storage(settings: LocalClusterSettings, node: str, step: str) -> tuple[int, str]:
    flags = ("--cleanup", step, "--name", node, STORAGED.dir_flag, str(settings.node_dir(node)))
    namespace = network.namespace_name(settings, node)
    if not Path("/run/netns", namespace).exists():
        namespace = ""
    return await run(command(ProcessSpec(f"storaged-{node}", STORAGED.name, flags, namespace)))


async def _run_program(module: str, *arguments: str, failure: str) -> None:
    """Run a Holdfast program. If it fails, raise ApiError with `failure` and its output."""
    code, output = await run(module_argv(module, arguments))
    if code:
        raise ApiError(Reason.INTERNAL, f"{failure}: {output.strip()}")


async def remove_network(settings: LocalClusterSettings) -> None:
    """Remove the packet rules, routes, addresses, bridges and network namespaces of the cluster.

    Anything that the nodes of another cluster now use is kept.
    """
    if settings.hollow:
        return
    if settings.has_namespaces:
        for node in settings.node_names:
            await _end_wireguard_go(network.namespace_name(settings, node))
    if settings.has_lan:  # The cluster has its own bridge for the nodes' addresses.
        await run(["ip", "-force", "-batch", "-"], network.removal_script(settings))
    if settings.node_cidr:
        for rule in network.host_rules(settings):
            await run(rule.argv("--delete"))
        return
    if conflicts.other_clusters(settings, await host_state.inspect_host(settings)):
        return
    node, folder = ("", "host") if settings.has_namespaces else ("node-1", "nodes/node-1")
    flags = (
        "--name",
        node,
        "--dir",
        str(settings.data_dir / folder),
        *plan.network_flags(settings),
    )
    failure = "packet rules were not removed"
    await _run_program("holdfast.netproxy", "--cleanup", *flags, failure=failure)
    if not settings.has_namespaces:
        await _run_program("holdfast.runtime", "remove-host-ports", failure=failure)
        await run(["ip", "link", "delete", BRIDGE])


async def _end_wireguard_go(namespace: str) -> None:
    """Delete the devices of wireguard-go, which then exits. It would keep the namespace alive."""
    code, output = await run(["ip", "-n", namespace, "-brief", "link", "show", "type", "tun"])
    if not code:
        for line in filter(None, output.splitlines()):
            await run(["ip", "-n", namespace, "link", "delete", line.split()[0]])


async def build_network(settings: LocalClusterSettings) -> None:
    """Create the bridge and the nodes' namespaces. Raises ApiError if `ip` fails."""
    if not settings.has_lan:
        return
    await run(["ip", "-force", "-batch", "-"], network.host_script(settings))
    if not settings.has_namespaces:
        return
    for node in settings.node_names:
        name = network.namespace_name(settings, node)
        script = network.node_script(node, has_ipv6=settings.has_ipv6, node_cidr=settings.node_cidr)
        await run(["ip", "-n", name, "-force", "-batch", "-"], script)
        code, output = await run(["ip", "-n", name, "route", "get", plan.control_address(settings)])
        if code:
            raise ApiError(
                Reason.INTERNAL, f"the network of {node} was not created: {output.strip()}"
            )
    if settings.node_cidr:
        await _forward_for_nodes(settings)


async def _forward_for_nodes(settings: LocalClusterSettings) -> None:
    """Make the host the router of a cluster with --node-cidr. Raises ApiError."""
    failure = "this machine cannot forward the nodes' traffic"
    try:
        await asyncio.to_thread(_enable_forwarding, has_ipv6=settings.has_ipv6)
        for rule in network.host_rules(settings):
            is_missing, _ = await run(rule.argv("--check"))
            code, output = await run(rule.argv("--insert")) if is_missing else (0, "")
            if code:
                raise ApiError(Reason.INTERNAL, f"{failure}: {output.strip()}")
    except OSError as error:
        raise ApiError(Reason.INTERNAL, f"{failure}: {error}") from None


def _enable_forwarding(*, has_ipv6: bool) -> None:
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    if has_ipv6:
        host_ipv6.keep_router_advertisements()
        (host_ipv6.SETTINGS / "all" / "forwarding").write_text("1")


async def purge(settings: LocalClusterSettings) -> None:
    """Remove the cluster's mounts, cgroups and data directory.

    Raises ApiError if a mount remains, because its files may belong to the host or to a file
    server.
    """
    directory = settings.data_dir.resolve()
    for mount in _mounts_below(directory):
        await run(["umount", "--lazy", mount])
    if mounts := _mounts_below(directory):
        message = f"{mounts[-1]} is still mounted, so {directory} was not removed: unmount it first"
        raise ApiError(Reason.CONFLICT, message)
    for hierarchy in (CGROUPS, *CGROUPS.iterdir()):
        for group in _cgroups(settings):
            if (hierarchy / group).is_dir():
                _remove_empty(hierarchy / group)
        for shared in (*(f"holdfast/{node}" for node in settings.node_names), "holdfast"):
            _rmdir(hierarchy / shared)  # Succeeds only for the last cluster.
    shutil.rmtree(settings.data_dir, ignore_errors=False)


def _cgroups(settings: LocalClusterSettings) -> list[str]:
    """Return this cluster's cgroups, including those that older releases put in a shared parent."""
    pods = [path.relative_to(settings.data_dir / "nodes") for path in _pod_directories(settings)]
    shared = [f"holdfast/{path.parts[0]}/pod{path.name}" for path in pods]
    return [plan.cgroup_root(settings).strip("/"), *shared]


def _pod_directories(settings: LocalClusterSettings) -> Iterable[Path]:
    return (settings.data_dir / "nodes").glob("*/pods/*")


def _remove_empty(path: Path) -> None:
    """Remove a cgroup and its descendants, except for those that still have processes."""
    for child in sorted(path.rglob("*"), reverse=True):
        if child.is_dir():
            _rmdir(child)
    _rmdir(path)


def _rmdir(path: Path) -> None:
    try:
        path.rmdir()
    except OSError:
        return  # The cgroup belongs to another cluster on this machine, or is already gone.


def containerd_argv(settings: LocalClusterSettings, node: str) -> list[str]:
    """Return the command that restarts a node's containerd, in order to remove orphaned pods."""
    directory = settings.node_dir(node) / "containerd"
    namespace = network.namespace_name(settings, node) if settings.has_namespaces else ""
    arguments = ("containerd", "--dir", str(directory))
    return command(ProcessSpec(f"containerd-{node}", RUNTIME, arguments, namespace))
