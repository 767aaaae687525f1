"""Finds the differences between what a node's kernel runs and what is on record.

Each result is a snapshot, in which a container that is just starting or exiting differs too. Only a
difference that `DifferenceCounter` has seen several times in a row means anything.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Set
from enum import Enum, auto
from typing import TYPE_CHECKING, NamedTuple

from holdfast.node.machine.containers import ContainerStage

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.node.machine.pod import PodMachine

PodProcesses = Mapping[str, Mapping[str, Set[int]]]
"""The PIDs in the cgroups, by the pod's UID and the ID of the container or sandbox."""


class DifferenceKind(Enum):
    """What differs."""

    PROGRAM = auto()
    """The runtime does not answer, or a program's picture of the cluster is old."""
    EXTRA_PROCESSES = auto()
    MISSING_PROCESSES = auto()
    MOUNT = auto()


class EffectDifference(NamedTuple):
    """One difference. Its fields stay the same while it lasts."""

    kind: DifferenceKind
    text: str
    """A clause in which "it" is the node, or the pod for a mount."""
    uid: str = ""
    runtime_id: str = ""


class DifferenceCounter:
    """Counts in how many comparisons in a row each difference has appeared."""

    def __init__(self) -> None:
        self._counts: dict[EffectDifference, int] = {}

    def record(self, differences: Iterable[EffectDifference]) -> None:
        """Record the result of a comparison."""
        self._counts = {item: self._counts.get(item, 0) + 1 for item in differences}

    def seen(self, times: int) -> list[EffectDifference]:
        """Return the differences that have appeared at least this often."""
        return [item for item, count in self._counts.items() if count >= times]


def extra_processes(
    processes: PodProcesses, machines: Mapping[str, PodMachine]
) -> Iterator[EffectDifference]:
    """Yield the containers that have processes although the agent runs no such container."""
    for uid, by_id in processes.items():
        expected: set[str] = set()
        text = f"it runs processes of a pod that the cluster does not have, with the UID {uid}"
        if machine := machines.get(uid):
            is_starting = any(item.stage is ContainerStage.STARTING for item in machine.records())
            if is_starting or machine.orphans is not None:  # The pod's status shows the latter.
                continue
            expected = {machine.sandbox_id, *(item.id for item in machine.records() if item.busy)}
            text = f"pod {_name(machine.pod)} has processes that belong to none of its containers"
        for runtime_id in sorted(by_id.keys() - expected):
            yield EffectDifference(DifferenceKind.EXTRA_PROCESSES, text, uid, runtime_id)


def missing_processes(
    processes: PodProcesses, pods: Iterable[core.Pod], visible_ids: Collection[str]
) -> Iterator[EffectDifference]:
    """Yield the containers that have no process although their status in the API says they run.

    `visible_ids` are those that have had one. A sandboxed runtime shows none to the host.
    """
    for pod in pods:
        uid = pod.metadata.uid
        for name, runtime_id in running_containers(pod).items():
            if runtime_id in visible_ids and runtime_id not in processes.get(uid, ()):
                text = f'container "{name}" of pod {_name(pod)} is shown as running, but has ended'
                yield EffectDifference(DifferenceKind.MISSING_PROCESSES, text, uid, runtime_id)


def running_containers(pod: core.Pod) -> dict[str, str]:
    """Return the runtime's ID of each container that a pod's status shows as running, by name."""
    return {
        status.name: status.containerID.rpartition("/")[2]
        for status in (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
        if status.state.HasField("running")
    }


def _name(pod: core.Pod) -> str:
    return f"{pod.metadata.namespace}/{pod.metadata.name}"
