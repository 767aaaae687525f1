"""Write /metrics/cadvisor and /metrics/resource from a measurement of the node.

As with the kubelet, a pod's own cgroup has empty `container` and `image` labels, and
its network counters belong to the sandbox, which has an image but no container name.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from holdfast.node.machine.containers import ContainerStage
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import SandboxState
from holdfast.node.stats.cgroup_metrics import DiskIo
from holdfast.system.metrics.exposition import MetricFamily, MetricsText, format_labels

CPU, WORKING_SET, SWAP = "cpu_usage_seconds_total", "memory_working_set_bytes", "memory_swap"
_HELP = {
    CPU: "CPU time used, in seconds.",
    "cpu_user_seconds_total": "CPU time used in user mode, in seconds.",
    "cpu_system_seconds_total": "CPU time used in kernel mode, in seconds.",
    "cpu_cfs_periods_total": "Enforcement periods of the CPU limit that have elapsed.",
    "cpu_cfs_throttled_periods_total": "Periods in which the CPU limit was reached.",
    "cpu_cfs_throttled_seconds_total": "Time spent throttled by the CPU limit, in seconds.",
    WORKING_SET: "Memory in use, without inactive file pages.",
    "memory_usage_bytes": "Memory in use, including all file pages.",
    "memory_max_usage_bytes": "The highest memory usage so far.",
    "memory_rss": "Anonymous memory, in bytes.",
    "memory_cache": "Page cache, in bytes.",
    "memory_mapped_file": "Memory-mapped files, in bytes.",
    SWAP: "Swap in use, in bytes.",
    "oom_events_total": "Processes that the kernel killed for lack of memory.",
    "threads": "Running threads.",
    "spec_cpu_shares": "CPU shares.",
    "spec_cpu_period": "Enforcement period of the CPU limit, in microseconds.",
    "spec_cpu_quota": "CPU time allowed in each period, in microseconds.",
    "spec_memory_limit_bytes": "Memory limit, or 0 if there is none.",
    "start_time_seconds": "Start time, in Unix seconds.",
    "last_seen": "Time of the measurement, in Unix seconds.",
}
_FAMILIES = {name: MetricFamily(f"container_{name}", text) for name, text in _HELP.items()}
_DISK_FAMILIES = (
    MetricFamily("container_fs_reads_total", "Completed reads."),
    MetricFamily("container_fs_writes_total", "Completed writes."),
    MetricFamily("container_fs_reads_bytes_total", "Bytes read."),
    MetricFamily("container_fs_writes_bytes_total", "Bytes written."),
)
"""In the order of the fields of `DiskIo`."""
_NETWORK_FAMILIES = {
    first_column + offset: MetricFamily(
        f"container_network_{direction}_{name}_total", f"{text} while {activity}."
    )
    for first_column, direction, activity in (
        (0, "receive", "receiving"),
        (8, "transmit", "sending"),
    )
    for offset, (name, text) in enumerate(
        (
            ("bytes", "Bytes transferred"),
            ("packets", "Packets transferred"),
            ("errors", "Errors"),
            ("packets_dropped", "Packets dropped"),
        )
    )
}
"""By the column of /proc/net/dev."""
_RESOURCE_NAMES = {CPU: CPU, WORKING_SET: WORKING_SET, SWAP: "swap_usage_bytes"}
_CORES = MetricFamily("machine_cpu_cores", "Logical CPU cores of the node.")
_MEMORY = MetricFamily("machine_memory_bytes", "Memory of the node.")
_SCRAPE_ERROR = MetricFamily("resource_scrape_error", "1 if the node could not be measured.")


class CgroupSubject(NamedTuple):
    """A pod, a sandbox or a container to measure. The default stands for the whole node."""

    namespace: str = ""
    pod: str = ""
    uid: str = ""
    """The pod's UID."""
    runtime_id: str = ""
    """The ID of the container or sandbox, or "" for the pod as a whole."""
    container: str = ""
    image: str = ""
    started_at: float = 0.0
    """In Unix seconds."""


class CgroupMeasurement(NamedTuple):
    """The statistics of one subject."""

    subject: CgroupSubject
    path: str
    """The cgroup's path, relative to the hierarchy."""
    values: Mapping[str, float]
    """By metric name without "container_"."""
    disks: Mapping[str, DiskIo] = {}
    """By device path."""
    interfaces: Mapping[str, Sequence[int]] = {}
    """The columns of /proc/net/dev, by interface."""


def subjects(machines: Iterable[PodMachine], sandbox_image: str = "") -> list[CgroupSubject]:
    """Return the running pods and their containers.

    If `sandbox_image` is given, also return the sandbox of each pod that has its own network.
    """
    running = []
    for machine in machines:
        if machine.sandbox_state is not SandboxState.READY or machine.sandbox_stopped:
            continue
        meta = machine.pod.metadata
        pod = CgroupSubject(meta.namespace, meta.name, machine.uid, started_at=machine.started_at)
        running.append(pod)
        if sandbox_image and not machine.pod.spec.hostNetwork:
            running.append(pod._replace(runtime_id=machine.sandbox_id, image=sandbox_image))
        running += (
            CgroupSubject(*pod[:3], record.id, record.name, record.spec.image, record.started_at)
            for record in machine.records()
            if record.stage is ContainerStage.RUNNING
        )
    return running


def cadvisor_text(
    measurements: Iterable[CgroupMeasurement], cores: float, memory_bytes: int, now: float
) -> bytes:
    """Return /metrics/cadvisor for a node with this capacity."""
    text = MetricsText()
    text.add(_CORES, cores)
    text.add(_MEMORY, memory_bytes)
    for subject, path, values, disks, interfaces in measurements:
        labels = format_labels(
            container=subject.container,
            id=f"/{path}",
            image=subject.image,
            name=subject.runtime_id,
            namespace=subject.namespace,
            pod=subject.pod,
        )
        for name, value in values.items():
            text.add(_FAMILIES[name], value, f'{labels},cpu="total"' if name == CPU else labels)
        text.add(_FAMILIES["start_time_seconds"], int(subject.started_at), labels)
        text.add(_FAMILIES["last_seen"], int(now), labels)
        for device, disk_io in disks.items():
            device_labels = f"{labels},{format_labels(device=device)}"
            for family, count in zip(_DISK_FAMILIES, disk_io, strict=True):
                text.add(family, count, device_labels)
        for interface, columns in interfaces.items():
            interface_labels = f"{labels},{format_labels(interface=interface)}"
            for column, family in _NETWORK_FAMILIES.items():
                text.add(family, columns[column], interface_labels)
    return text.encode()


def resource_text(measurements: Iterable[CgroupMeasurement], now: float) -> bytes:
    """Return /metrics/resource. The measurements must not include sandboxes.

    The samples have timestamps, because metrics-server ignores those without.
    """
    text = MetricsText(now)
    has_node = False
    for subject, _, values, _, _ in measurements:
        pod_labels = format_labels(namespace=subject.namespace, pod=subject.pod)
        if subject.container:
            scope = "container"
            labels = f"{format_labels(container=subject.container)},{pod_labels}"
            text.add(_FAMILIES["start_time_seconds"], subject.started_at, labels)
        elif subject.pod:
            scope, labels = "pod", pod_labels
        else:
            scope, labels, has_node = "node", "", True
        for name, suffix in _RESOURCE_NAMES.items():
            if name in values:
                text.add(MetricFamily(f"{scope}_{suffix}", _HELP[name]), values[name], labels)
    text.add(_SCRAPE_ERROR, not has_node)
    return text.encode()
