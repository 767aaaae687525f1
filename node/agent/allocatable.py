"""Keep memory and processes for the machine, by limiting the cgroup that holds all pods.

The default reservation follows the machine's roles, and so changes while pods run. The scheduler
sees a change at once, but the limit falls only when the pods that started under it have ended.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path

import structlog

from holdfast.api.local import gateway_files, storage_files
from holdfast.api.objects import requests
from holdfast.api.values import quantity
from holdfast.node.agent.settings import AgentSettings
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.eviction.thresholds import EvictionSignal
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.specs import reservations
from holdfast.node.stats import pid_limits
from holdfast.node.stats.cgroup_stats import CgroupReader

EVERY_S = 15.0

log = structlog.get_logger()


def detect_roles(node_directory: Path) -> reservations.MachineRoles:
    """Return the roles that have left their files in or beside a node's directory. It blocks."""
    servers = (storage_files.DISKS, storage_files.MONITORS)
    return reservations.MachineRoles(
        is_control=any((node_directory.parent / "control").glob("store.*")),
        has_gateway=gateway_files.is_in_use(node_directory),
        storage_servers=sum(len([*(node_directory / path).glob("*")]) for path in servers),
    )


async def enforce(deps: NodeDependencies, settings: AgentSettings, share_bytes: int = 0) -> bool:
    """Limit all pods together. Return False if that fails, so that they can use what is reserved.

    The limit is their share, by default the allocatable memory, plus the hard eviction threshold,
    so that pods that stay within their requests are not evicted.
    """
    share_bytes = share_bytes or _allocatable_bytes(deps)
    if not share_bytes:
        return True
    limit_bytes = share_bytes + _threshold_bytes(deps, settings)
    try:
        await asyncio.to_thread(deps.cgroups.limit_all_pods, limit_bytes)
    except OSError as error:
        log.warning("failed to enforce node allocatable", why=str(error))
        return False
    return True


class AllocatableEnforcer:
    """Follows the machine's roles and its limit of processes. Call `sync` every `EVERY_S`.

    `report` gets the allocatable resources whenever they change.
    """

    def __init__(
        self,
        deps: NodeDependencies,
        settings: AgentSettings,
        machines: Mapping[str, PodMachine],
        report: Callable[[Mapping[str, str]], None],
    ) -> None:
        self._deps = deps
        self._settings = settings
        self._machines = machines
        self._report = report
        self._earlier_pods: set[str] | None = None
        """The pods that have started under a higher limit, or None if that is not known yet."""
        self._applied: object = None

    async def sync(self, *, knows_pods: bool) -> None:
        """Set the limits if they have changed. `knows_pods` tells whether all pods are known."""
        deps, cgroups, before = self._deps, self._deps.cgroups, _allocatable_bytes(self._deps)
        share_bytes = before
        if (allocatable_for := self._settings.allocatable_for) is not None:
            roles = await asyncio.to_thread(detect_roles, deps.node_context.data)
            deps.allocatable[requests.MEMORY] = allocatable_for(roles)
            self._report(deps.allocatable)
            if _allocatable_bytes(deps) < before:
                self._earlier_pods = None
            share_bytes = self._share_bytes(knows_pods=knows_pods)
        if any(cgroups.pid_limits):
            machine_pids = pid_limits.machine_limit(cgroups.mount)
            cgroups.pid_limits = pid_limits.choose(machine_pids, self._settings.pod_max_pids)
        # The runtime may restart with another cgroup driver, and so with another cgroup.
        wanted = (share_bytes, cgroups.pid_limits, cgroups.top)
        if wanted != self._applied and await enforce(deps, self._settings, share_bytes):
            self._applied = wanted

    def _share_bytes(self, *, knows_pods: bool) -> int:
        deps, cgroups = self._deps, self._deps.cgroups
        live = {
            uid: machine.pod
            for uid, machine in self._machines.items()
            if machine.lifecycle is not PodLifecycle.OVER
        }
        if self._earlier_pods is None and knows_pods:
            self._earlier_pods = set(live)
        promised = 0
        if self._earlier_pods is None or not self._earlier_pods.isdisjoint(live):
            headroom = CgroupReader(cgroups.mount, cgroups.version).headroom(cgroups.top)
            if headroom is not None:
                promised = headroom.limit_bytes - _threshold_bytes(deps, self._settings)
        requested = sum(requests.reserved(pod)[requests.MEMORY] for pod in live.values())
        return reservations.pods_share_bytes(
            _allocatable_bytes(deps), deps.node_context.memory_bytes, requested, promised
        )


def _allocatable_bytes(deps: NodeDependencies) -> int:
    return quantity.to_int(deps.allocatable.get(requests.MEMORY, "0"))


def _threshold_bytes(deps: NodeDependencies, settings: AgentSettings) -> int:
    return settings.eviction.hard_minimum(EvictionSignal.MEMORY, deps.node_context.memory_bytes)
