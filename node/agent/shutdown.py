"""Graceful node shutdown: terminate ordinary pods first, then critical ones.

As in the kubelet, part of the time is reserved for critical pods. Final statuses are written before
the agent disconnects from the control plane, so controllers replace the pods at once.
`holdfast down` stops pods in the same order, but gives each its full grace period.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.local import podstop
from holdfast.node.machine import events, restarts
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.pod_manager import PodManager
from holdfast.runtime.interface import CRITICAL_PRIORITY

CRITICAL = CRITICAL_PRIORITY
"""The lowest priority of a system-critical pod."""
CRITICAL_SHARE = 3
"""Critical pods get the total shutdown time divided by this number."""
POLL_S = 0.05
KILL_S = 10.0
"""Time for the runtime to kill a container whose grace period is over."""
WRITE_S = 3.0
"""The longest wait for the final status writes."""

EventDelivery = Callable[[str, events.Event], None]
"""Passes an event to the state machine of the pod with a UID."""


class ShutdownStage(NamedTuple):
    """Pods that are terminated together, and their maximum grace period."""

    uids: tuple[str, ...]
    grace_s: int


def stages(pods: Iterable[core.Pod], grace_s: int) -> list[ShutdownStage]:
    """Split the pods and the total grace period into stages, in shutdown order."""
    ordinary: list[str] = []
    critical: list[str] = []
    for pod in pods:
        (critical if pod.spec.priority >= CRITICAL else ordinary).append(pod.metadata.uid)
    critical_s = grace_s // CRITICAL_SHARE if critical else 0
    all_stages = (
        ShutdownStage(tuple(ordinary), grace_s - critical_s),
        ShutdownStage(tuple(critical), critical_s),
    )
    return [stage for stage in all_stages if stage.uids]


async def end_pods(pods: PodManager, grace_s: int, is_behind: Callable[[], bool]) -> None:
    """Terminate every pod for a host shutdown, within `grace_s` seconds in total.

    Afterwards, wait up to WRITE_S for the final statuses to be written. `is_behind` returns whether
    status writes are pending.
    """
    for uids, stage_s in stages([machine.pod for machine in pods.machines.values()], grace_s):
        for uid in uids:
            pods.deliver(uid, events.HostShuttingDown(stage_s))
        await _wait_until(partial(_have_ended, pods, uids), stage_s)
    await _wait_until(lambda: not is_behind(), WRITE_S)


async def stop_pods(pods: PodManager, directory: Path, is_behind: Callable[[], bool]) -> None:
    """Stop every pod for `holdfast down`, without deleting it.

    `directory` is the agent's data directory. The agent and `holdfast down` exchange files there:
    the command writes its limit on grace periods and the pods that others still depend on, and this
    function writes its progress (see `api.local.podstop`). `is_behind` returns whether status
    writes are pending.
    """
    limit_s = podstop.grace_limit_s(directory)
    machines = dict(pods.machines)

    def grace_s(machine: PodMachine) -> int:
        own_s = machine.spec_grace_s() if machine.grace_s is None else machine.grace_s
        return own_s if limit_s is None else min(own_s, limit_s)

    for uids, _ in stages([each.pod for each in machines.values()], 0):
        stage = [machines[uid] for uid in uids]
        unasked, reported, deadline = stage, None, time.time()
        while True:
            held = podstop.held(directory) if unasked else frozenset()
            for machine in unasked:
                if _name(machine.pod) not in held:
                    pods.deliver(machine.uid, events.NodeStopping(grace_s(machine)))
                if machine.busy():  # a held pod's deadline moves until it is released
                    deadline = max(deadline, time.time() + grace_s(machine))
            unasked = [machine for machine in unasked if _name(machine.pod) in held]
            is_busy = any(machine.busy() for machine in stage) and time.time() < deadline + KILL_S
            if not (unasked or is_busy):
                break
            running = tuple(_name(machine.pod) for machine in machines.values() if machine.busy())
            deadline = max(deadline, time.time()) if unasked else deadline
            if (running, int(deadline)) != reported:
                podstop.write_progress(directory, podstop.StopProgress(running, deadline))
                reported = (running, int(deadline))
            await asyncio.sleep(POLL_S)
    running = tuple(_name(machine.pod) for machine in machines.values() if machine.busy())
    podstop.write_progress(directory, podstop.StopProgress(running, time.time()))
    await _wait_until(lambda: not is_behind(), WRITE_S)
    podstop.write_progress(directory, podstop.StopProgress(running, time.time(), done=True))


def _name(pod: core.Pod) -> str:
    return f"{pod.metadata.namespace}/{pod.metadata.name}"


def _have_ended(pods: PodManager, uids: tuple[str, ...]) -> bool:
    return not any(_runs(pods, uid) for uid in uids)


def _runs(pods: PodManager, uid: str) -> bool:
    """Return whether a pod is still meant to run, or still has work in progress on the runtime."""
    machine = pods.machines.get(uid)
    return machine is not None and (machine.lifecycle is PodLifecycle.LIVE or machine.busy())


async def _wait_until(predicate: Callable[[], bool], timeout_s: float) -> None:
    loop = asyncio.get_running_loop()
    until = loop.time() + timeout_s
    # Polling is acceptable: there is no event to wait for, and this runs only at shutdown.
    while not predicate() and loop.time() < until:  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)


class CompletionGuard:
    """Passes events on to the state machines. `is_shutting_down` may block.

    systemd may signal a container before it signals the agent. A database then exits with 0, and
    would be taken for a one-shot service that never has to run again.
    """

    def __init__(
        self,
        machines: Mapping[str, PodMachine],
        deliver: EventDelivery,
        is_shutting_down: Callable[[], bool],
    ) -> None:
        self._machines = machines
        self._deliver = deliver
        self._is_shutting_down = is_shutting_down

    def deliver(self, uid: str, event: events.Event) -> None:
        """Deliver an event. An exit that would complete its pod waits for the host's state."""
        if isinstance(event, events.ContainerExited) and self._completes(uid, event):
            check = asyncio.get_running_loop().run_in_executor(None, self._is_shutting_down)
            check.add_done_callback(lambda done: self._deliver_exit(uid, event, done))
        else:
            self._deliver(uid, event)

    def _completes(self, uid: str, event: events.ContainerExited) -> bool:
        machine = self._machines.get(uid)
        if machine is None or (record := machine.find(event.container)) is None:
            return False
        return restarts.completes(record, machine, event.exit_code, event.finished_at)

    def _deliver_exit(
        self, uid: str, event: events.ContainerExited, is_shutting_down: asyncio.Future[bool]
    ) -> None:
        if is_shutting_down.result():
            self._deliver(uid, events.ContainerDisrupted(event.container, event.id))
        self._deliver(uid, event)
