"""Regularly compares what the node really runs with the cluster's record of it.

A difference that is seen twice is handed to the part that heals it: the PLEG or the orphan reaper.
One that outlasts that becomes the Node's condition `DIVERGED`, whatever its cause. A container that
has lost its volume is only reported, because a restart would discard what it has written since.

Nothing is compared without a session, because the record cannot follow the node then.

Every 15 s, the pods' cgroups are compared with their statuses, and containers' mounts with the
directories of built-in volumes. The runtime must answer, and start and stop each pod, which it
cannot while a shim or a network plugin hangs. netproxy must reach the API and finish its
updates.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.conditions import is_true
from holdfast.api.objects.fault_events import VOLUME_REPLACED
from holdfast.api.objects.node_network import DIVERGED
from holdfast.api.objects.storage import claims
from holdfast.node.agent import differences
from holdfast.node.agent.differences import DifferenceKind, EffectDifference, PodProcesses
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine.instructions import AnnotatedPodEvent, AnyPodEvent
from holdfast.node.machine.pod import PodMachine
from holdfast.node.volumemanager import mounter, pvc
from holdfast.runtime.interface import ContainerRuntimeError
from holdfast.system.files import mount_table
from holdfast.system.process.side_work import log_failure
from holdfast.system.text.phrases import list_first

INTERVAL_S = 15.0
HEAL_AFTER = 2
REPORT_AFTER = 3
"""The number of comparisons in a row after which a difference is healed, and reported."""
_SHOWN_MAX = 3


class EffectCallbacks(NamedTuple):
    """What the checker needs from the rest of the agent."""

    recorded_pods: Callable[[], Sequence[core.Pod] | None]
    """Returns the node's pods as the API has them, or None without a session."""
    program_problems: Callable[[], Iterable[str]]
    """Returns what the agent's parts and netproxy have found themselves. "" means nothing."""
    request_relist: Callable[[], None]
    stop_orphans: Callable[[PodMachine], None]
    record: Callable[[PodMachine, AnyPodEvent], None]
    on_change: Callable[[], None]
    """Called when `conditions` may have changed."""


class EffectChecker:
    """Compares one node. Start `run` as a task."""

    def __init__(
        self, deps: NodeDependencies, machines: Mapping[str, PodMachine], callbacks: EffectCallbacks
    ) -> None:
        self.conditions: dict[str, str] = {}
        """The entry for `NodeHealth.problems`. A node that has never diverged has none."""
        self._deps = deps
        self._machines = machines
        self._callbacks = callbacks
        self._counter = differences.DifferenceCounter()
        self._visible_ids: set[str] = set()
        self._is_reported = False

    def observe_node(self, node: core.Node) -> None:
        """Note whether the Node has the condition, which a restart of the agent does not end."""
        self._is_reported = is_true(node.status.conditions, DIVERGED)

    async def run(self) -> None:
        """Run until cancelled."""
        clock = asyncio.get_running_loop().time
        started_at = clock()
        while True:
            await asyncio.sleep(started_at + INTERVAL_S - clock())
            started_at = clock()
            with log_failure("the node was not compared with the cluster's record"):
                await self.compare()

    async def compare(self) -> None:
        """Compare once, and heal or report the differences that have lasted."""
        if (pods := self._callbacks.recorded_pods()) is None:
            self._counter.record(())
            return
        self._counter.record([*await self._check_programs(), *await self._check_kernel(pods)])
        for difference in self._counter.seen(HEAL_AFTER):
            self._handle(difference)
        lasting = self._counter.seen(1 if self._is_reported else REPORT_AFTER)
        texts = dict.fromkeys(
            item.text for item in lasting if item.kind is not DifferenceKind.MOUNT
        )
        if texts or self.conditions or self._is_reported:
            self.conditions = {DIVERGED: "; ".join(list_first([*texts], _SHOWN_MAX))}
            self._callbacks.on_change()

    async def _check_programs(self) -> list[EffectDifference]:
        problems = [*filter(None, self._callbacks.program_problems())]
        try:
            await self._deps.runtime.conditions()
        except ContainerRuntimeError:
            problems.insert(0, "its container runtime does not answer")
        return [EffectDifference(DifferenceKind.PROGRAM, text) for text in problems]

    async def _check_kernel(self, pods: Sequence[core.Pod]) -> list[EffectDifference]:
        processes = await asyncio.to_thread(self._read_processes)
        running = {each for pod in pods for each in differences.running_containers(pod).values()}
        self._visible_ids = running & self._visible_ids.union(*processes.values())
        return [
            *differences.extra_processes(processes, self._machines),
            *differences.missing_processes(processes, pods, self._visible_ids),
            *await asyncio.to_thread(list, self._replaced_volumes(processes, pods)),
        ]

    def _read_processes(self) -> PodProcesses:
        cgroups = self._deps.cgroups
        return {uid: cgroups.processes(uid) for uid in cgroups.pod_uids()}

    def _replaced_volumes(
        self, processes: PodProcesses, pods: Sequence[core.Pod]
    ) -> Iterator[EffectDifference]:
        """Yield the containers' mounts that no longer show their built-in volume's directory."""
        host_mounts: list[mount_table.MountEntry] = []
        for pod in pods:
            uid, ids = pod.metadata.uid, differences.running_containers(pod)
            for container, mount, path in self._volume_mounts(pod):
                pids = processes.get(uid, {}).get(ids.get(container, ""))
                if not pids:
                    continue
                host_mounts = host_mounts or mount_table.read()
                with contextlib.suppress(OSError):  # The process has exited.
                    if _is_replaced(mount_table.read(min(pids)), mount, host_mounts, path):
                        text = (
                            f'container "{container}" no longer writes to its volume at {mount}, '
                            f"because {path} was deleted, replaced or unmounted on its node"
                        )
                        yield EffectDifference(DifferenceKind.MOUNT, text, uid)

    def _volume_mounts(self, pod: core.Pod) -> Iterator[tuple[str, str, Path]]:
        """Yield the container, the mount path and the directory of each built-in volume's mount."""
        if not any(claims.used_by(pod)):
            return
        context = self._deps.node_context
        paths = mounter.paths(pod, context.pod_directory(pod.metadata.uid))
        for container in (*pod.spec.initContainers, *pod.spec.containers):
            for mount in container.volumeMounts:
                path = paths.get(mount.name)
                if path is not None and path.parent == pvc.volumes_dir(context.data):
                    yield container.name, mount.mountPath, path

    def _handle(self, difference: EffectDifference) -> None:
        if (machine := self._machines.get(difference.uid)) is None:
            return
        if difference.kind is DifferenceKind.MOUNT:
            event = AnnotatedPodEvent("Warning", VOLUME_REPLACED, difference.text, ())
            self._callbacks.record(machine, event)
            return
        self._callbacks.request_relist()
        if difference.kind is DifferenceKind.EXTRA_PROCESSES:
            self._callbacks.stop_orphans(machine)


def _is_replaced(
    mounts: Sequence[mount_table.MountEntry],
    mount_path: str,
    host_mounts: Sequence[mount_table.MountEntry],
    directory: Path,
) -> bool:
    """Return whether a container has a mount at the path, but none within the directory."""
    if not any(Path(mount.point) == Path(mount_path) for mount in mounts):
        return False  # The path has a symlink, or the program has changed its root.
    expected = mount_table.locate(host_mounts, directory.resolve())
    return expected is not None and not any(mount.is_within(expected) for mount in mounts)
