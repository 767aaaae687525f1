"""Answer the control plane's requests for the metrics of a real node.

The event loop only copies names and counters. Files are read and text is written in a thread, for
one request at a time.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from holdfast.api.local import gateway_files
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.node.cgroups import CgroupManager
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.metrics import containers, pods, replies
from holdfast.node.metrics.containers import (
    CPU,
    SWAP,
    WORKING_SET,
    CgroupMeasurement,
    CgroupSubject,
)
from holdfast.node.metrics.runtime_operations import InstrumentedRuntime
from holdfast.node.metrics.volumes import VolumeStats
from holdfast.node.stats import kernel
from holdfast.node.stats.cgroup_metrics import CgroupMetricsReader
from holdfast.node.stats.cgroup_stats import CgroupReader, read
from holdfast.node.streams.dial import TicketStream
from holdfast.system.metrics import kubelet, unix_socket
from holdfast.system.metrics.exposition import MetricFamily, MetricsText, format_labels
from holdfast.system.metrics.histogram import BucketCounts
from holdfast.system.metrics.process import add_process_metrics

_PROGRAM_UP = MetricFamily(
    "holdfast_node_program_up", "Whether a program that runs beside the node agent responds."
)
_RELIST_DURATION = MetricFamily(
    "kubelet_pleg_relist_duration_seconds", "Duration of comparing the runtime's state with pods."
)

INTERFACES_MAX = 16
"""The most interfaces that are reported for one pod, which may be able to create its own."""


class NodeExporter:
    """Serves /metrics, /metrics/cadvisor and /metrics/resource.

    `machines` holds each pod's state machine by UID, and `proxies` is the socket on which netproxy
    reports, next to which it serves its metrics. Set `sandbox_image` once the runtime has named it.
    """

    def __init__(
        self,
        deps: NodeDependencies,
        machines: Mapping[str, PodMachine],
        relist_durations: BucketCounts,
        proxies: Path,
    ) -> None:
        self.pod_starts = pods.PodStartTimer(machines)
        self.terminations = pods.TerminationCounter(machines, time.time())
        self.sandbox_image = "pause"
        self._deps = deps
        self._machines = machines
        self._relist_durations = relist_durations
        self._netproxy_socket = proxies.with_name(unix_socket.NAME)
        self._has_netproxy = False
        self._volumes = VolumeStats()
        self._measuring = asyncio.Lock()

    async def serve(self, ticket: wire.Ticket, stream: TicketStream) -> None:
        """Measure what the ticket asks for, and send it. Raises ApiError or OSError."""
        path = replies.requested_path(ticket)
        async with self._measuring:
            if path == kubelet.KUBELET:
                text = await self._kubelet_text()
            else:
                sandbox_image = self.sandbox_image if path == kubelet.CADVISOR else ""
                subjects = containers.subjects(self._machines.values(), sandbox_image)
                text = await asyncio.to_thread(self._cgroup_text, path, subjects, time.time())
        await replies.send(stream, text)

    def _cgroup_text(
        self, path: str, subjects: list[containers.CgroupSubject], now: float
    ) -> bytes:
        measured = measure(self._deps.cgroups, subjects)
        if path == kubelet.RESOURCE:
            return containers.resource_text(measured, now)
        memory_bytes = self._deps.node_context.memory_bytes
        return containers.cadvisor_text(measured, os.cpu_count() or 1, memory_bytes, now)

    async def _kubelet_text(self) -> bytes:
        text, context = MetricsText(), self._deps.node_context
        pods.add_pod_counts(text, context.node_name, self._machines.values())
        self.pod_starts.collect(text)
        self.terminations.collect(text)
        runtime: object = self._deps.runtime
        if isinstance(runtime, InstrumentedRuntime):
            runtime.collect(text)
        text.add_histogram(_RELIST_DURATION, self._relist_durations)
        mounted = [
            (machine.pod, context.pod_directory(uid))
            for uid, machine in self._machines.items()
            if machine.volumes_ready and machine.lifecycle is PodLifecycle.LIVE
        ]
        await self._volumes.collect(text, mounted)
        await asyncio.to_thread(add_process_metrics, text)
        sockets = await asyncio.to_thread(self._program_sockets)
        program_texts = await asyncio.gather(*map(unix_socket.read, sockets.values()))
        for program, program_text in zip(sockets, program_texts, strict=True):
            text.add(_PROGRAM_UP, program_text is not None, format_labels(program=program))
        return b"".join((text.encode(), *filter(None, program_texts)))

    def _program_sockets(self) -> dict[str, Path]:
        """Return the socket of each program that should be running on this node."""
        sockets, data = {}, self._deps.node_context.data
        self._has_netproxy = self._has_netproxy or self._netproxy_socket.exists()
        if self._has_netproxy:
            sockets["netproxy"] = self._netproxy_socket
        if gateway_files.is_in_use(data):
            sockets["gateway"] = data / gateway_files.METRICS_SOCKET
        return sockets


def measure(
    cgroups: CgroupManager, subjects: Iterable[CgroupSubject]
) -> Iterator[CgroupMeasurement]:
    """Yield the statistics of the host, and of each subject whose cgroup still exists. Blocks."""
    with contextlib.suppress(OSError):
        yield _measure_host()
    reader = CgroupMetricsReader(cgroups.mount, cgroups.version)
    processes = CgroupReader(cgroups.mount, cgroups.version)
    for subject in subjects:
        path = cgroups.path(subject.uid, subject.runtime_id)
        if subject.runtime_id and not subject.container:
            # A sandbox gets no other series, which would double sums by pod.
            network = cgroups.network_path(subject.uid, subject.runtime_id)
            if network and (interfaces := _interfaces(processes.process(network))):
                yield CgroupMeasurement(subject, path, {}, interfaces=interfaces)
        elif values := reader.values(path):
            disks = reader.disk_io(path) if subject.container else {}
            named = {_device_path(number): disk_io for number, disk_io in disks.items()}
            yield CgroupMeasurement(subject, path, values, named)


def _measure_host() -> CgroupMeasurement:
    """Measure the host from /proc, because the root cgroup of v2 lacks most files."""
    busy_s, booted_at = kernel.parse_cpu_time(read("/proc/stat"), os.sysconf("SC_CLK_TCK"))
    meminfo = read("/proc/meminfo")
    swap_kib = kernel.parse_value(meminfo, "SwapTotal:") - kernel.parse_value(meminfo, "SwapFree:")
    used_bytes = kernel.parse_meminfo(meminfo).used_bytes
    values = {CPU: busy_s, WORKING_SET: used_bytes, SWAP: swap_kib << 10}
    return CgroupMeasurement(CgroupSubject(started_at=booted_at), "", values)


def _interfaces(pid: int) -> dict[str, list[int]]:
    """Return the counters of the interfaces in a process' network namespace, except loopback."""
    try:
        lines = read(f"/proc/{pid}/net/dev").split(b"\n")[2:]
    except OSError:
        return {}
    rows = (line.rpartition(b":") for line in lines[: INTERFACES_MAX + 1])
    return {
        name.strip().decode(errors="backslashreplace"): list(map(int, columns.split()))
        for name, _, columns in rows
        if name.strip() not in (b"", b"lo")
    }


def _device_path(number: str) -> str:
    try:
        return f"/dev/{Path('/sys/dev/block', number).readlink().name}"
    except OSError:
        return f"/dev/block/{number}"
