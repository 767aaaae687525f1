"""The eviction manager, which frees resources before the kernel has to kill processes.

Memory is polled every second, and five times a second when it is scarce. Disks and PIDs are polled
every ten seconds until a threshold is met. Pods are measured only when one must be evicted. One pod
is evicted at a time, and the next only after its resources are freed.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import structlog

from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.taints import ON_DISK
from holdfast.node.cgroups import CgroupManager
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.eviction import pressure, ranking
from holdfast.node.eviction.pressure import DISK, PressureState, SignalObservation
from holdfast.node.eviction.thresholds import EvictionSettings, EvictionSignal, EvictionThreshold
from holdfast.node.machine.events import Event, PodEvicted
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.stats import kernel, pid_limits
from holdfast.node.stats.cgroup_stats import CgroupReader, read
from holdfast.node.stats.collector import IMMEDIATE_GRACE_S, StatsCollector
from holdfast.runtime.interface import ContainerRuntimeError

DISK_AND_PID_POLL_S = 10.0
"""The polling interval for disks and PIDs while no threshold is met."""
RETRY_S = 10.0
"""The delay after an attempt to reclaim resources that evicted no pod."""
POD_CLEANUP_S = 30.0
"""The longest wait for an evicted pod's cleanup before the next pod is evicted."""
RECLAIMED_ITEMS_MAX = 10_000
"""The most items that one reclaimer erases in one attempt."""
NOT_THE_PODS = (
    "no pod is evicted, because persistent volumes, images in use or other programs fill the disk"
)
_PROCESSES_MAX = ("/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max")

log = structlog.get_logger()


class EvictionCallbacks(NamedTuple):
    """The callbacks through which the eviction manager acts."""

    set_conditions: Callable[[Mapping[str, str]], None]
    """Sets the node's pressure conditions, as a map from type to message."""
    record: Callable[[str, str], None]
    """Records an Event on the Node from a reason and a message."""
    reclaim_disk: Callable[[], Awaitable[None]]
    """Removes unused images and the remains of finished pods."""
    deliver: Callable[[str, Event], None]
    """Delivers an event to the pod with this UID."""
    reclaimers: Sequence[Callable[[], Awaitable[bool]]] = ()
    """Each erases one item on the agent's disk, or returns False if it has none left."""


class EvictionManager:
    """Monitors the node's resources and evicts pods. Start `run` as a task.

    `machines` holds the state machine of each of the node's pods, by UID.
    """

    def __init__(
        self,
        deps: NodeDependencies,
        machines: Mapping[str, PodMachine],
        stats: StatsCollector,
        settings: EvictionSettings,
        clock: Callable[[], float],
        callbacks: EvictionCallbacks,
    ) -> None:
        self._deps = deps
        self._machines = machines
        self._stats = stats
        self._settings = settings
        self._clock = clock
        self._callbacks = callbacks
        self._image_directory: Path | None = None
        self._state = PressureState()
        self._observed: Mapping[EvictionSignal, SignalObservation] = {}
        self._reported: Mapping[str, str] = {}  # The messages of the conditions.
        # The signals other than memory (disks and PIDs), as they were last polled.
        self._disk_and_pid_signals: Mapping[EvictionSignal, SignalObservation] = {}
        self._next_disk_and_pid_poll_at = 0.0
        self._victim = ""  # The UID of the pod that was evicted last.
        self._retry_at = 0.0
        self._is_eviction_futile = False  # A disk is short, and no pod is worth evicting.

    async def run(self) -> None:
        """Check the signals and act on them, until cancelled."""
        while True:
            wait_s = await self.synchronize()
            await asyncio.sleep(wait_s)

    async def synchronize(self) -> float:
        """Check the signals once and act on them. Return the seconds until the next check."""
        await self._observe()
        settings, now = self._settings, self._clock()
        state = self._state = pressure.evaluate(
            settings.thresholds,
            self._observed,
            self._state,
            settings.transition_s,
            now,
            settings.first_transition_s,
        )
        self._report_conditions()
        # `state.due` holds the thresholds that require an eviction, with those for memory first.
        if state.due and (now >= self._retry_at or self._victim_is_gone()):
            await self._reclaim(state.due)
        return pressure.next_poll_s(settings.thresholds, self._observed)

    def _report_conditions(self) -> None:
        messages = self._state.messages
        if not any(pressure.CONDITIONS[each.signal] == DISK for each in self._state.due):
            self._is_eviction_futile = False
        signal = messages.get(DISK, "").partition(".")[0]
        directories = {"nodefs": self._deps.node_context.data, "imagefs": self._image_directory}
        if directory := directories.get(signal):
            messages[DISK] += f"{ON_DISK}{directory}"
        if self._is_eviction_futile:
            messages[DISK] += f"; {NOT_THE_PODS}"
        if messages != self._reported:
            self._reported = messages
            self._callbacks.set_conditions(messages)

    async def _observe(self) -> None:
        cgroups = self._deps.cgroups
        cgroup_reader = CgroupReader(cgroups.mount, cgroups.version)
        if self._image_directory is None:
            with contextlib.suppress(ContainerRuntimeError):  # The runtime is still starting.
                self._image_directory = await self._deps.runtime.image_directory()
        now = self._clock()
        if self._state.met or now >= self._next_disk_and_pid_poll_at:
            self._next_disk_and_pid_poll_at = now + DISK_AND_PID_POLL_S
            self._disk_and_pid_signals = await asyncio.to_thread(
                disks_and_pids, self._deps.node_context.data, self._image_directory, cgroups
            )
        self._observed = {
            **await asyncio.to_thread(observe_memory, cgroup_reader, cgroups.top),
            **self._disk_and_pid_signals,
        }

    def _victim_is_gone(self) -> bool:
        """Return whether a pod was evicted and has been cleaned up."""
        if not self._victim:
            return False
        machine = self._machines.get(self._victim)
        if machine is not None and (machine.lifecycle is PodLifecycle.LIVE or machine.busy()):
            return False
        return not self._deps.node_context.pod_directory(self._victim).exists()

    async def _reclaim(self, due: Sequence[EvictionThreshold]) -> None:
        """Free what the first of these thresholds needs, or else what the next one does."""
        self._victim, self._retry_at = "", self._clock() + RETRY_S
        resource = ranking.resource(due[0].signal)
        self._callbacks.record("EvictionThresholdMet", f"Attempting to reclaim {resource}")
        on_disk = [each for each in due if pressure.CONDITIONS[each.signal] == DISK]
        for threshold in due:
            if threshold in on_disk[:1]:
                await self._reclaim_disk(on_disk)
            observed = self._observed
            is_due = pressure.any_is_unresolved([threshold], observed)
            if is_due and await self._evict(threshold, observed[threshold.signal]):
                self._is_eviction_futile = False
                return
        self._is_eviction_futile = pressure.any_is_unresolved(on_disk, self._observed)

    async def _reclaim_disk(self, due: Sequence[EvictionThreshold]) -> None:
        """Remove what no pod needs until no threshold is met, and measure the pods if one is."""
        is_shared = not self._has_dedicated_image_fs()
        of_agent = [each for each in due if is_shared or each.signal.startswith("nodefs.")]
        for reclaim in self._callbacks.reclaimers:
            for _ in range(RECLAIMED_ITEMS_MAX):
                if not pressure.any_is_unresolved(of_agent, self._observed) or not await reclaim():
                    break
                await self._observe()
        if pressure.any_is_unresolved(due, self._observed):
            await self._callbacks.reclaim_disk()
            await self._observe()
        # While the shortage lasts, the collector's own measurements are recent enough.
        if pressure.any_is_unresolved(due, self._observed) and not self._is_eviction_futile:
            await self._stats.count_files(force=True)

    async def _evict(self, threshold: EvictionThreshold, observed: SignalObservation) -> bool:
        """Evict the highest-ranked pod. Return False if no pod is worth evicting."""
        reading = await self._stats.measure()
        pods = {}
        if reading is not None:
            pods = {
                uid: (self._machines[uid], counters)
                for uid, counters in reading.pods.items()
                if uid in self._machines and self._is_evictable(self._machines[uid])
            }
        dedicated_image_fs = self._has_dedicated_image_fs()
        candidates = (
            ranking.build_candidate(
                machine.pod, counters, threshold.signal, dedicated_image_fs=dedicated_image_fs
            )
            for machine, counters in pods.values()
        )
        helpful = ranking.worth_evicting(candidates, threshold, observed)
        if not (ranked := ranking.rank_pods(helpful, threshold.signal)):
            log.warning("no eviction would help", lacking=threshold.signal, left=observed.available)
            return False
        machine, counters = pods[ranked[0].uid]
        message = ranking.eviction_message(machine.pod, counters, threshold, observed)
        log.warning("evicting a pod", pod=machine.pod.metadata.name, why=message)
        self._victim, self._retry_at = machine.uid, self._clock() + POD_CLEANUP_S
        self._callbacks.deliver(
            machine.uid, PodEvicted(message, self._grace_s(threshold, machine), True)
        )
        return True

    def _is_evictable(self, machine: PodMachine) -> bool:
        """Return whether a pod can be evicted.

        Static pods cannot, because nothing would replace them.
        """
        live = machine.lifecycle is PodLifecycle.LIVE and machine.failure is None
        return live and not mirrors.is_static(machine.pod)

    def _has_dedicated_image_fs(self) -> bool:
        """Return whether images are on a different disk from volumes and logs."""
        if self._image_directory is None:
            return False
        try:
            return self._image_directory.stat().st_dev != self._deps.node_context.data.stat().st_dev
        except OSError:
            return False

    def _grace_s(self, threshold: EvictionThreshold, machine: PodMachine) -> int:
        """Return the grace period: minimal for a hard threshold, as configured for a soft one."""
        max_grace_s, pod_grace_s = self._settings.grace_s_max, machine.spec_grace_s()
        if not threshold.grace_s:
            return IMMEDIATE_GRACE_S
        if max_grace_s < 0:
            return pod_grace_s
        return max(IMMEDIATE_GRACE_S, min(max_grace_s, pod_grace_s))


def observe_memory(groups: CgroupReader, pods: str) -> dict[EvictionSignal, SignalObservation]:
    """Read the memory signals, omitting unreadable ones.

    `pods` is the path of the cgroup that contains all pods.
    """
    observations = {}
    with contextlib.suppress(OSError):
        observations[EvictionSignal.MEMORY] = SignalObservation(
            *kernel.memory_available(read("/proc/meminfo"))
        )
    if (headroom := groups.headroom(pods)) is not None:
        observations[EvictionSignal.PODS_MEMORY] = SignalObservation(*headroom)
    return observations


def disks_and_pids(
    data: Path, images: Path | None, cgroups: CgroupManager | None = None
) -> dict[EvictionSignal, SignalObservation]:
    """Read the disk and PID signals, omitting unreadable ones.

    `data` is the agent's directory. `images` is the runtime's image directory, or None if it is not
    known yet. Processes are measured against the limit that is nearest, which may be a cgroup's.
    """
    observations: dict[EvictionSignal, SignalObservation] = {}
    with contextlib.suppress(OSError, ValueError):
        pid_limit = min(int(read(path)) for path in _PROCESSES_MAX)
        rooms = [(pid_limit - kernel.parse_task_count(read("/proc/loadavg")), pid_limit)]
        rooms += pid_limits.headrooms(cgroups) if cgroups else ()
        nearest = min(rooms, key=lambda room: room[0] / room[1])
        observations[EvictionSignal.PROCESSES] = SignalObservation(*nearest)
    _disk(observations, data, EvictionSignal.NODE_DISK, EvictionSignal.NODE_INODES)
    if images is not None:
        _disk(observations, images, EvictionSignal.IMAGE_DISK, EvictionSignal.IMAGE_INODES)
    return observations


def _disk(
    observations: dict[EvictionSignal, SignalObservation],
    path: Path,
    space_signal: EvictionSignal,
    inode_signal: EvictionSignal,
) -> None:
    """Add one disk's signals. File systems that allocate inodes on demand have no inode signal."""
    with contextlib.suppress(OSError):
        disk = os.statvfs(path)
        observations[space_signal] = SignalObservation(
            disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize
        )
        if disk.f_files:
            observations[inode_signal] = SignalObservation(disk.f_ffree, disk.f_files)
