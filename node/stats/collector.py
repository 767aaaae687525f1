"""The stats collector, which periodically measures the node and its pods and reports their usage.

One pass reads a few small files per pod in a thread. Disk usage, which can be slow to measure, has
its own loop. The collector also evicts pods that exceed their ephemeral storage limits, and
keeps the usage history.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import NamedTuple, Protocol

import structlog

from holdfast.api.rpc.v1.usage_pb2 import NodeUsage
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine.containers import ContainerStage
from holdfast.node.machine.events import Event, PodEvicted
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle, SandboxState
from holdfast.node.stats import counters, disks, kernel, storage_limits
from holdfast.node.stats.cgroup_stats import CgroupReader, CgroupUsage, read
from holdfast.node.stats.counters import PodCounters, PodDiskUsage, StatsSample, UsageCounters
from holdfast.node.stats.disks import DiskUsageCache, PodDirectories
from holdfast.node.volumemanager import mounter
from holdfast.system.files.history_file import HistoryFile, SavedHistory
from holdfast.system.process.side_work import log_failure

EVERY_S = 10.0
"""The interval between samples."""
FIRST_S = 1.0
"""The shorter interval after the first sample. No rate can be computed before the second one."""
IMMEDIATE_GRACE_S = 1
"""The grace period for an immediate eviction."""

log = structlog.get_logger()

_TICKS_A_SECOND = os.sysconf("SC_CLK_TCK")


class PodStatsSource(NamedTuple):
    """Where to read one pod's statistics."""

    uid: str
    since: float
    """When the pod started, in Unix seconds."""
    path: str
    """The path of the pod's cgroup."""
    sandbox: str
    """A cgroup in the sandbox's network, or "" if the pod uses the host network."""
    containers: Mapping[str, tuple[str, float]]
    """The cgroup and the start time of each running container, by name."""
    directories: PodDirectories


class UsageRecorder(SavedHistory, Protocol):
    """Keeps the collector's samples. The collector saves it in the agent's directory."""

    def add_sample(self, usage: NodeUsage, machines: Mapping[str, PodMachine], now: float) -> None:
        """Add the usage since the previous sample."""


class StatsCollector:
    """Collects usage statistics. Start `run` as a task.

    `machines` holds each pod's state machine by UID. `report` receives the usage after each pass,
    and `deliver` passes an eviction to a pod's state machine. `history` gets each sample, unless
    it is None.
    """

    def __init__(
        self,
        deps: NodeDependencies,
        machines: Mapping[str, PodMachine],
        clock: Callable[[], float],
        report: Callable[[NodeUsage], None],
        deliver: Callable[[str, Event], None],
        history: UsageRecorder | None = None,
    ) -> None:
        self.history = history
        self._deps = deps
        self._machines = machines
        self._clock = clock
        self._report = report
        self._deliver = deliver
        self._disks = DiskUsageCache()
        self._layers: Mapping[str, str] = {}  # writable layer directories, by container ID
        self._last: StatsSample | None = None

    async def run(self) -> None:
        """Measure forever."""
        async with asyncio.TaskGroup() as group:
            if self.history is not None:
                file = HistoryFile(self._deps.node_context.data, self.history)
                await file.load()
                group.create_task(file.save_periodically())
            group.create_task(self._measure_disk_usage_forever())
            wait_s = FIRST_S
            while True:
                await self.measure()
                await asyncio.sleep(wait_s)
                wait_s = EVERY_S

    async def measure(self) -> StatsSample | None:
        """Take and report one sample. Return None if that failed."""
        cgroup_reader = CgroupReader(self._deps.cgroups.mount, self._deps.cgroups.version)
        now, previous_sample, data_dir = self._clock(), self._last, self._deps.node_context.data
        try:
            sample = await asyncio.to_thread(
                take_sample, cgroup_reader, data_dir, self._sources(), self._disks.usage, now
            )
        except (OSError, ValueError) as error:
            log.warning("usage not measured", why=str(error))
            return None
        self._last = sample
        usage = counters.usage(previous_sample, sample)
        usage.totals.CopyFrom(counters.host_totals(sample))
        self._report(usage)
        # The first sample's rates are means since each start, not recent usage.
        if self.history is not None and previous_sample is not None:
            with log_failure("usage not added to the history"):
                self.history.add_sample(usage, self._machines, now)
        for uid, pod in sample.pods.items():
            machine = self._machines.get(uid)
            if machine is not None and (
                message := storage_limits.exceeded_limit(machine.pod, pod.files)
            ):
                self._deliver(uid, PodEvicted(message, IMMEDIATE_GRACE_S))
        return sample

    async def _measure_disk_usage_forever(self) -> None:
        """Measure the pods' disk usage periodically."""
        while True:
            await self.count_files()
            await asyncio.sleep(disks.EVERY_S)

    async def count_files(self, *, force: bool = False) -> None:
        """Measure the pods' disk usage. With `force`, include directories that are not due yet."""
        cgroups = self._deps.cgroups
        running = {
            record.id: cgroups.path(machine.uid, record.id)
            for machine in self._machines.values()
            for record in machine.records()
            if record.stage is ContainerStage.RUNNING
        }
        reader = CgroupReader(cgroups.mount, cgroups.version)
        self._layers = await asyncio.to_thread(_layers, reader, running)
        with contextlib.suppress(OSError):  # A volume is being removed.
            directories = [source.directories for source in self._sources()]
            await asyncio.to_thread(self._disks.count, directories, force=force)

    async def count(self, machines: Iterable[PodMachine]) -> Mapping[str, PodCounters]:
        """Return the current cgroup counters of some pods, without disk or network usage."""
        cgroup_reader = CgroupReader(self._deps.cgroups.mount, self._deps.cgroups.version)
        path = self._deps.cgroups.path
        pod_cgroups = [
            (machine.uid, machine.started_at, path(machine.uid), self._running_containers(machine))
            for machine in machines
        ]

        def read_all() -> dict[str, PodCounters]:
            counters = {}
            for uid, started_at, pod_cgroup, containers in pod_cgroups:
                if (cgroup_usage := cgroup_reader.read(pod_cgroup)) is not None:
                    by_container = _containers(cgroup_reader, containers, {})
                    counters[uid] = PodCounters(
                        _counters(cgroup_usage, started_at, 0), by_container
                    )
            return counters

        return await asyncio.to_thread(read_all)

    def _sources(self) -> list[PodStatsSource]:
        return [
            self._source(machine)
            for machine in self._machines.values()
            if machine.lifecycle is PodLifecycle.LIVE
            and machine.sandbox_state is SandboxState.READY
        ]

    def _source(self, machine: PodMachine) -> PodStatsSource:
        cgroups, uid = self._deps.cgroups, machine.uid
        return PodStatsSource(
            uid=uid,
            since=machine.started_at,
            path=cgroups.path(uid),
            sandbox=""
            if machine.pod.spec.hostNetwork
            else cgroups.network_path(uid, machine.sandbox_id),
            containers=self._running_containers(machine),
            directories=self._directories(machine),
        )

    def _running_containers(self, machine: PodMachine) -> dict[str, tuple[str, float]]:
        path, uid = self._deps.cgroups.path, machine.uid
        running = [record for record in machine.records() if record.stage is ContainerStage.RUNNING]
        return {record.name: (path(uid, record.id), record.started_at) for record in running}

    def _directories(self, machine: PodMachine) -> PodDirectories:
        node_context, pod = self._deps.node_context, machine.pod
        logs = node_context.log_directory(pod)
        container_directories = {
            record.name: (str(logs / record.name), self._layers.get(record.id, ""))
            for record in machine.records()
        }
        volumes = mounter.paths(pod, node_context.pod_directory(machine.uid))
        on_disk = [
            volume.name
            for volume in pod.spec.volumes
            if volume.volumeSource.HasField("emptyDir") and not volume.volumeSource.emptyDir.medium
        ]
        return PodDirectories(
            {name: tuple(filter(None, paths)) for name, paths in container_directories.items()},
            {name: str(volumes[name]) for name in on_disk},
            tuple(layer for _, layer in container_directories.values() if layer),
        )


def _layers(groups: CgroupReader, running: Mapping[str, str]) -> Mapping[str, str]:
    """Return the directory of each container's writable layer, by container ID.

    `running` has the cgroups of the running containers. If a runtime does not name a mount after
    its container, the device of the container's root directory identifies the mount.
    """
    try:
        mountinfo = read("/proc/self/mountinfo")
    except OSError:
        return {}
    layers = kernel.parse_writable_layers(mountinfo)
    unnamed = running.keys() - layers.keys()
    by_device = kernel.parse_layers_by_device(mountinfo) if unnamed else {}
    for container_id in unnamed:
        cgroup = running[container_id]
        # With the systemd driver, some runtimes put the processes into a child cgroup.
        process = groups.process(cgroup) or groups.process(f"{cgroup}/container")
        with contextlib.suppress(OSError, KeyError):  # It has exited, or is not on overlayfs.
            device = Path(f"/proc/{process}/root").stat().st_dev
            layers[container_id] = by_device[f"{os.major(device)}:{os.minor(device)}"]
    return layers


def take_sample(
    groups: CgroupReader,
    data: Path,
    subjects: Iterable[PodStatsSource],
    disk_usage: Callable[[PodDirectories], PodDiskUsage],
    now: float,
) -> StatsSample:
    """Sample the host and its pods, skipping pods whose cgroups are being removed.

    `groups` reads the cgroups, `data` is the agent's data directory, and `subjects` are the pods to
    sample. Raises OSError if the host's own counters cannot be read.
    """
    pods = {}
    for source in subjects:
        pod_cgroup = groups.read(source.path)
        if pod_cgroup is None:
            continue
        pod_disk_usage = disk_usage(source.directories)
        received, sent = traffic_of(groups.process(source.sandbox) if source.sandbox else 0)
        total = _counters(pod_cgroup, source.since, pod_disk_usage.total_bytes)
        pods[source.uid] = PodCounters(
            total._replace(received_bytes=received, sent_bytes=sent),
            _containers(groups, source.containers, pod_disk_usage.containers),
            pod_disk_usage,
            groups.processes(source.path),
        )
    return StatsSample(now, read_host_counters(data), pods)


def _containers(
    groups: CgroupReader, running: Mapping[str, tuple[str, float]], disk_bytes: Mapping[str, int]
) -> dict[str, UsageCounters]:
    counters = {}
    for name, (path, started_at) in running.items():
        if (group := groups.read(path)) is not None:
            counters[name] = _counters(group, started_at, disk_bytes.get(name, 0))
    return counters


def _counters(group: CgroupUsage, started_at: float, disk_bytes: int) -> UsageCounters:
    return UsageCounters(started_at, group.cpu_us, group.memory_bytes, disk_bytes)


def read_host_counters(data: Path) -> UsageCounters:
    """Return the host's counters.

    Disk usage is that of the file system that holds `data`, the agent's data directory. Network
    traffic is that of the default route's interface. Raises OSError.
    """
    busy_s, booted_at = kernel.parse_cpu_time(read("/proc/stat"), _TICKS_A_SECOND)
    link = kernel.default_route_interface(read("/proc/net/route"))
    received, sent = kernel.parse_network_bytes(read("/proc/net/dev"), link)
    meminfo = read("/proc/meminfo")
    memory = kernel.parse_meminfo(meminfo)
    free_bytes = kernel.parse_value(meminfo, "MemFree:") << 10
    return UsageCounters(
        since=booted_at,
        cpu_us=round(busy_s * 1e6),
        memory_bytes=memory.used_bytes,
        disk_bytes=shutil.disk_usage(data).used,
        received_bytes=received,
        sent_bytes=sent,
        memory_with_cache_bytes=memory.total_bytes - free_bytes,
        rss_bytes=kernel.parse_value(meminfo, "AnonPages:") << 10,
    )


def traffic_of(process: int) -> tuple[int, int]:
    """Return the bytes received and sent in the network namespace of the PID `process`.

    Both are 0 if the PID is 0 or the process is gone.
    """
    try:
        return kernel.parse_network_bytes(read(f"/proc/{process}/net/dev")) if process else (0, 0)
    except OSError:
        return 0, 0
