"""The kubelet's metrics about pods: how many run, how long starts took, and how containers ended.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from holdfast.node.machine.containers import ContainerRecord, ContainerStage
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle, SandboxState
from holdfast.system.metrics.exposition import MetricFamily, MetricsText, format_labels
from holdfast.system.metrics.histogram import BucketCounts

_START_BOUNDS_S = (0.25, 0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 300, 600, 1800, 3600)
_NODE_NAME = MetricFamily("kubelet_node_name", "The node's name. The value is always 1.")
_PODS = MetricFamily("kubelet_running_pods", "Pods that have a running sandbox.")
_CONTAINERS = MetricFamily("kubelet_running_containers", "Containers, by state.")
_VOLUMES = MetricFamily("volume_manager_total_volumes", "Volumes that pods need, and have.")
_START_DURATION = MetricFamily(
    "kubelet_pod_start_duration_seconds",
    "Time from the agent's first sight of a pod until all its containers have started.",
)
_TERMINATED = MetricFamily("kubelet_terminated_containers_total", "Containers that have exited.")


def add_pod_counts(text: MetricsText, node: str, machines: Iterable[PodMachine]) -> None:
    """Add the node's name and its numbers of pods, containers and volumes."""
    pods = desired_volumes = mounted_volumes = 0
    stages: Counter[ContainerStage] = Counter()
    for machine in machines:
        pods += machine.sandbox_state is SandboxState.READY and not machine.sandbox_stopped
        stages.update(record.stage for record in machine.records())
        if machine.lifecycle is PodLifecycle.LIVE:
            desired_volumes += len(machine.pod.spec.volumes)
            mounted_volumes += len(machine.pod.spec.volumes) if machine.volumes_ready else 0
    text.add(_NODE_NAME, 1, format_labels(node=node))
    text.add(_PODS, pods)
    text.add(_CONTAINERS, stages[ContainerStage.STARTING], 'container_state="created"')
    text.add(_CONTAINERS, stages[ContainerStage.RUNNING], 'container_state="running"')
    text.add(_CONTAINERS, stages[ContainerStage.STOPPED], 'container_state="exited"')
    text.add(_VOLUMES, desired_volumes, 'state="desired_state_of_world"')
    text.add(_VOLUMES, mounted_volumes, 'state="actual_state_of_world"')


class PodStartTimer:
    """Times the starts of new pods. `machines` holds each pod's state machine by UID."""

    def __init__(self, machines: Mapping[str, PodMachine]) -> None:
        self._machines = machines
        self._seen_at: dict[str, float] = {}  # By UID, for the pods that have yet to start.
        self._durations = BucketCounts(_START_BOUNDS_S)

    def begin(self, uid: str, now: float) -> None:
        """Record a pod that has no containers yet, and forget those that left without starting."""
        for gone in self._seen_at.keys() - self._machines.keys():
            del self._seen_at[gone]
        self._seen_at[uid] = now

    def observe(self, machine: PodMachine) -> None:
        """Handle a change of a pod's status."""
        if machine.uid not in self._seen_at:
            return
        start_times = [record.started_at for record in machine.containers]
        if start_times and all(start_times):  # A rejected pod has no containers.
            self._durations.observe(max(0.0, max(start_times) - self._seen_at.pop(machine.uid)))

    def collect(self, text: MetricsText) -> None:
        """Add the histogram."""
        text.add_histogram(_START_DURATION, self._durations)


class TerminationCounter:
    """Counts the exits of containers. `machines` holds each pod's state machine by UID.

    Exits before `since`, in Unix seconds, are left out, because an earlier agent counted them.
    """

    def __init__(self, machines: Mapping[str, PodMachine], since: float) -> None:
        self._machines = machines
        self._since = since
        self._last_exits: dict[str, dict[str, str]] = {}  # Runtime IDs, by UID and container name.
        self._counts: Counter[str] = Counter()  # By labels.

    def observe(self, machine: PodMachine) -> None:
        """Handle a change of a pod's status."""
        for record in machine.records():
            ended = record.ended
            if ended is None or ended.finished_at < self._since:
                continue
            last_exits = self._last_exits_of(machine.uid)
            if last_exits.get(record.name) != ended.id:
                last_exits[record.name] = ended.id
                labels = format_labels(
                    container_type=_container_type(record),
                    exit_code=str(ended.exit_code),
                    reason=ended.reason,
                )
                self._counts[labels] += 1

    def _last_exits_of(self, uid: str) -> dict[str, str]:
        """Return a pod's counted exits. Before adding a pod, forget those that have left."""
        if uid not in self._last_exits:
            for gone in self._last_exits.keys() - self._machines.keys():
                del self._last_exits[gone]
        return self._last_exits.setdefault(uid, {})

    def collect(self, text: MetricsText) -> None:
        """Add the counters."""
        for labels, count in self._counts.items():
            text.add(_TERMINATED, count, labels)


def _container_type(record: ContainerRecord) -> str:
    if record.target is not None:
        return "ephemeral_container"
    return "init_container" if record.init else "container"
