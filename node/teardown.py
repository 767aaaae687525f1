"""Remove everything that a node agent created on its host: first the pods, then their network.

This runs when a host leaves the cluster. The data directory identifies the node's pods, so other
users of the same runtime are not affected. Every step can be repeated after an interruption.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from holdfast.node.agent import cni, sandboxes
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.fencing import manager
from holdfast.runtime import hostports
from holdfast.runtime.interface import Runtime
from holdfast.runtime.leftovers import containers
from holdfast.system.network import host_ipv6
from holdfast.system.process.subprocesses import output_of

CONCURRENCY_MAX = 16


async def clean_pods(deps: NodeDependencies) -> None:
    """Stop and remove every pod of this node. Raises ContainerRuntimeError or OSError.

    This also stops the self-fencing watchdog, a separate process that outlives the agent.
    """
    deps.apply_runtime_config(await deps.runtime.setup())
    await deps.drivers.leave_cluster()
    semaphore = asyncio.Semaphore(CONCURRENCY_MAX)

    async def clean(uid: str) -> None:
        async with semaphore:
            await sandboxes.clean(deps, uid)

    all_sandboxes = await deps.runtime.list_sandboxes()
    uids = sandboxes.pod_uids_on_node(deps, all_sandboxes)
    sandbox_ids = {sandbox.id for sandbox in all_sandboxes if sandbox.uid in uids}
    pod_containers = [
        container
        for container in await deps.runtime.list_containers()
        if container.sandbox_id in sandbox_ids
    ]
    # Critical pods keep running in this step, because storage drivers still have volumes to
    # unmount.
    ordinary = [container for container in pod_containers if not containers.is_critical(container)]
    await containers.stop_all(deps.runtime, ordinary)
    await asyncio.gather(*map(clean, uids))
    await deps.runtime.remove_orphans(deps.node_context.data)
    await asyncio.to_thread(deps.cgroups.sweep, set())
    await asyncio.to_thread(manager.stop_watchdog, deps.node_context.data)


async def remove_network(runtime: Runtime, directory: Path | None, bridge: str) -> None:
    """Remove the pod network: its CNI configuration, its bridge and the hostPort rules.

    `directory` holds the configuration; None means the runtime's CNI directory. Raises
    ContainerRuntimeError or OSError.
    """
    conf_dir = directory or (await runtime.setup()).cni_conf_dir
    (conf_dir / cni.FILE_NAME).unlink(missing_ok=True)
    await asyncio.to_thread(_remove_bridge_and_rules, bridge)


def _remove_bridge_and_rules(bridge: str) -> None:
    """Remove the bridge, if it exists, and the hostPort NAT rules."""
    # Ask the kernel with `ip`, because /sys may show the links of another network namespace.
    if f": {bridge}: " in output_of("ip", "-oneline", "link", "show", "type", "bridge"):
        output_of("ip", "link", "delete", bridge)
    for tool in host_ipv6.iptables_commands():
        if removal_rules := hostports.removal_script(output_of(f"{tool}-save", "-t", "nat")):
            output_of(f"{tool}-restore", "--noflush", "-w", "5", stdin=removal_rules)
