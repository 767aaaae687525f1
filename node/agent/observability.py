"""The agent's records of what happened: its metrics, usage history, log files and full volumes.

`node.agent.agent` builds them here, passes them to the stats collector and the stream dialer, and
runs their periodic work. Pods do not depend on that work, so its failures are only logged.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path

from holdfast.api.objects.fault_events import LOG_FLOOD, PID_LIMIT
from holdfast.node.agent import log_rotation
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.logs import archive
from holdfast.node.machine.instructions import AnnotatedPodEvent, AnyPodEvent
from holdfast.node.machine.pod import PodMachine
from holdfast.node.metrics.exporter import NodeExporter
from holdfast.node.stats import full_volumes, pid_limits
from holdfast.node.stats.collector import UsageRecorder
from holdfast.node.stats.greedy_pods import GreedyPodDetector
from holdfast.system.metrics.histogram import BucketCounts
from holdfast.system.process.side_work import log_failure


class AgentObservability:
    """The recorders of one node. `history` is None if it is disabled.

    `machines` holds each pod's state machine by UID, `record` records an Event about a pod, and
    `proxies` is the socket on which this host's proxies report.
    """

    def __init__(
        self,
        deps: NodeDependencies,
        machines: Mapping[str, PodMachine],
        record: Callable[[PodMachine, AnyPodEvent], None],
        relist_durations: BucketCounts,
        proxies: Path,
        history: UsageRecorder | None = None,
        claim_observers: Sequence[full_volumes.ClaimObserver] = (),
    ) -> None:
        self.exporter = NodeExporter(deps, machines, relist_durations, proxies)
        self.history = history
        self._deps = deps
        self._machines = machines
        self._record = record
        self._claim_observers = claim_observers
        self._log_sizes = log_rotation.LogSizeMonitor(deps.node_context, machines)
        self._greedy_pods = GreedyPodDetector(deps.cgroups)

    def on_pod_changed(self, machine: PodMachine) -> None:
        """Handle a change of a pod's status."""
        with log_failure("pod metrics not updated"):
            self.exporter.pod_starts.observe(machine)
            self.exporter.terminations.observe(machine)

    async def run(self) -> None:
        """Rotate and archive logs, and report full volumes and greedy pods, until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._rotate_logs())
                for every_s, work, failure in (
                    (archive.EVERY_S, self._maintain_archive, "log archive not maintained"),
                    (full_volumes.EVERY_S, self._check_volumes, "volumes not checked"),
                    (pid_limits.EVERY_S, self._check_pids, "processes not counted"),
                    (pid_limits.EVERY_S, self._check_greed, "greedy pods not found"),
                ):
                    group.create_task(_repeat(every_s, work, failure))
        finally:
            self._deps.log_archive.stop()

    async def _rotate_logs(self) -> None:
        """Do both kinds of rotation in one task, so that no file is renamed twice."""
        deps, clock, due_at = self._deps, asyncio.get_running_loop().time, 0.0
        while True:
            wait_s = log_rotation.CHECK_S
            with log_failure("logs not rotated"):
                wait_s = await self._log_sizes.check(deps.runtime, deps.log_archive, clock())
                if clock() >= due_at:
                    due_at, machines = clock() + log_rotation.EVERY_S, [*self._machines.values()]
                    await log_rotation.rotate_all(
                        deps.runtime, deps.node_context, machines, deps.log_archive
                    )
            await asyncio.sleep(wait_s)

    async def _maintain_archive(self) -> None:
        if self._deps.log_archive.is_due(now := time.time()):
            await asyncio.to_thread(self._deps.log_archive.maintain, now)

    async def _check_pids(self) -> None:
        cgroups, machines = self._deps.cgroups, dict(self._machines)
        if not machines or not any(cgroups.pid_limits):
            return
        for uid, message in await asyncio.to_thread(list, pid_limits.shortages(cgroups, machines)):
            self._warn(machines[uid], PID_LIMIT, message)

    async def _check_greed(self) -> None:
        machines, now = dict(self._machines), asyncio.get_running_loop().time()
        for machine in machines.values():
            if self._log_sizes.is_flooding(machine, now):
                self._warn(machine, LOG_FLOOD, log_rotation.FLOOD_MESSAGE)
        if pods := {uid: machine.pod for uid, machine in machines.items()}:
            for found in await asyncio.to_thread(list, self._greedy_pods.poll(pods, now)):
                self._warn(machines[found.uid], found.reason, found.message)

    def _warn(self, machine: PodMachine, reason: str, message: str) -> None:
        self._record(machine, AnnotatedPodEvent("Warning", reason, message, ()))

    async def _check_volumes(self) -> None:
        pod_directory = self._deps.node_context.pod_directory
        await full_volumes.report(
            self._machines, pod_directory, self._record, self._claim_observers
        )


async def _repeat(every_s: float, work: Callable[[], Awaitable[None]], failure: str) -> None:
    while True:
        with log_failure(failure):
            await work()
        await asyncio.sleep(every_s)
