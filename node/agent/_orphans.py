"""Find and stop orphaned processes: those of a container that the runtime counts as exited or gone.

A runtime that loses its state reports every container as exited, although nothing has stopped them.
Only their cgroups show that. The pod must then not start a container, finish or go away, because
each of these lets a second instance run, on this node or on another one.

`OrphanReaper` holds such a pod, and must see an exit before the pod's state machine does.
Starting a container and cleaning up a pod also call `stop`, for containers that no state machine
has on record.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from functools import partial
from pathlib import Path

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine import events
from holdfast.node.machine.containers import ContainerStage
from holdfast.node.machine.events import Event
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import SandboxState
from holdfast.runtime import processes
from holdfast.runtime.interface import ContainerRuntimeError, ContainerState
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait
from holdfast.system.text.phrases import join_first

ORPHANED = "OrphanedProcesses"
"""The reason in the Event and the pod's status while the processes have their grace period."""
UNKILLABLE = "UnkillableProcesses"
"""The reason once they have survived SIGKILL."""
_SETTLE_S = 0.5
"""How long the runtime gets to kill the other processes of a container that has just exited."""
_KILL_S = 5.0
"""How long a process may take to exit after SIGKILL."""
_OVERDUE_S = 10.0
"""How long after the grace period the runtime may take to stop a container."""
_POLL_S = 0.1
_RETRY_S = 0.5
_PIDS_SHOWN_MAX = 5

log = structlog.get_logger()


class UnkillableProcessError(OSError):
    """Orphaned processes have survived SIGKILL."""


class OrphanReaper:
    """Passes events on to the state machines, and holds a pod until its orphans have exited."""

    def __init__(
        self,
        deps: NodeDependencies,
        machines: Mapping[str, PodMachine],
        deliver: Callable[[str, Event], None],
        kill_s: float = _KILL_S,
    ) -> None:
        """`kill_s` is how long a process may take to exit after SIGKILL."""
        self._deps = deps
        self._machines = machines
        self._deliver = deliver
        self._kill_s = kill_s
        self._tasks = TaskSet()
        # For each held pod, the containers whose exit was reported. The runtime's lists lag that.
        self._exited: dict[str, set[str]] = {}

    def deliver(self, uid: str, event: Event) -> None:
        """Deliver an event. If it is the exit of a container that has processes, hold the pod."""
        if (
            isinstance(event, events.ContainerExited | events.ContainerFailed)
            and (machine := self._machines.get(uid)) is not None
            and event.id in self._deps.cgroups.processes(uid)
        ):
            self._hold(machine)
            self._exited[uid].add(event.id)
        self._deliver(uid, event)

    def adopt(self, machine: PodMachine) -> None:
        """Hold a pod that has unexpected processes. A new machine needs it before any event."""
        if self._deps.cgroups.processes(machine.uid).keys() - running_ids(machine):
            self._hold(machine)

    async def stop(self) -> None:
        """Cancel the work in progress. The next agent finds the processes again."""
        await cancel_and_wait(*self._tasks)

    def _hold(self, machine: PodMachine) -> None:
        if machine.uid not in self._exited:
            self._exited[machine.uid] = set()
            machine.hold_for_orphans()
            self._tasks.spawn(self._reap(machine))

    async def _reap(self, machine: PodMachine) -> None:
        uid, was_killed = machine.uid, False

        def report(message: str) -> None:
            if not was_killed:
                self._deliver(uid, events.OrphansFound(ORPHANED, message))

        def grace_s() -> int:
            return 0 if was_killed else grace_period_s(machine)

        while True:
            try:
                await stop(
                    self._deps, uid, grace_s, report, exited=self._exited[uid], kill_s=self._kill_s
                )
                break
            except UnkillableProcessError as error:
                was_killed = True
                self._deliver(uid, events.OrphansFound(UNKILLABLE, str(error)))
            except (ContainerRuntimeError, OSError) as error:
                log.warning("failed to stop orphaned processes", uid=uid, why=str(error))
            await asyncio.sleep(_RETRY_S)
        del self._exited[uid]
        self._deliver(uid, events.OrphansExited())


def running_ids(machine: PodMachine) -> set[str]:
    """Return the IDs of the sandbox and the containers that a state machine counts as running."""
    ids = {record.id for record in machine.records() if record.stage is ContainerStage.RUNNING}
    return ids | {machine.sandbox_id} if machine.sandbox_state is SandboxState.READY else ids


def grace_period_s(machine: PodMachine) -> int:
    """Return the grace period of a pod's deletion, eviction or suspension, or else of its spec."""
    failure_s = machine.failure.grace_s if machine.failure is not None else None
    periods = (machine.grace_s, machine.suspend_grace_s, failure_s)
    return min((each for each in periods if each is not None), default=machine.spec_grace_s())


async def stop_before_start(
    deps: NodeDependencies, machine: PodMachine, report: Callable[[str], None]
) -> None:
    """Stop the orphans of a pod, and of the force-deleted pods that had its name. See `stop`."""
    for uid in {machine.uid, *_uids_with_name(deps, machine.pod)}:
        if deps.cgroups.processes(uid).keys() - running_ids(machine):
            await stop(deps, uid, partial(grace_period_s, machine), report)


def _uids_with_name(deps: NodeDependencies, pod: core.Pod) -> list[str]:
    logs = deps.node_context.log_directory(pod)
    prefix = logs.name.removesuffix(pod.metadata.uid)
    return [path.name.removeprefix(prefix) for path in logs.parent.glob(f"{prefix}*")]


async def stop(
    deps: NodeDependencies,
    uid: str,
    grace_s: Callable[[], int],
    report: Callable[[str], None] = lambda _: None,
    *,
    exited: Collection[str] = (),
    kill_s: float = _KILL_S,
) -> None:
    """Stop a pod's orphans with SIGTERM and then SIGKILL, and return once it has none.

    `report` receives a message before the first signal. `exited` holds the containers that count
    as exited whatever the runtime lists. It may grow, and `grace_s` may shrink, during the call.
    Raises ContainerRuntimeError or UnkillableProcessError.
    """
    while True:
        containers, sandboxes = await _find(deps, uid, exited)
        # Sandboxes come last, because a pause process takes a shared PID namespace with it.
        ids = containers or sandboxes
        if not ids:
            return
        remaining = partial(_processes_of, deps, uid, ids)
        if containers and (alive := await _wait(remaining, lambda: _SETTLE_S)):
            log.warning("stopping orphaned processes", uid=uid, pids=_format_pids(alive))
            report(f"{_describe(alive)}; they get SIGTERM, and SIGKILL after {grace_s()} s")
            _signal({pid: alive[pid] for pid in alive if _parent(pid) not in alive}, "SIGTERM")
            await _wait(remaining, grace_s)
        if alive := await _wait(remaining, lambda: kill_s, kill=True):
            raise UnkillableProcessError(f"{_describe(alive)}, and SIGKILL has not ended them")


@contextlib.asynccontextmanager
async def ending_if_overdue(
    deps: NodeDependencies, uid: str, runtime_id: str = "", grace_s: float = 0
) -> AsyncIterator[None]:
    """Stop a container or sandbox, or else a whole pod, directly if the block takes too long.

    The block is the runtime's stop call. It never returns if the OCI runtime has lost its state,
    because the runtime takes the failed signal for an exit, and waits for that.
    """

    async def end() -> None:
        await asyncio.sleep(grace_s + _OVERDUE_S)
        ids = [runtime_id] if runtime_id else [*deps.cgroups.processes(uid)]
        remaining = partial(_processes_of, deps, uid, ids)
        if alive := remaining():
            log.warning("the runtime has not stopped processes", uid=uid, pids=_format_pids(alive))
            _signal({pid: alive[pid] for pid in alive if _parent(pid) not in alive}, "SIGTERM")
            await _wait(remaining, lambda: min(grace_s, _KILL_S))
            await _wait(remaining, lambda: _KILL_S, kill=True)

    task = asyncio.create_task(end())
    try:
        yield
    finally:
        await cancel_and_wait(task)


async def _find(
    deps: NodeDependencies, uid: str, exited: Collection[str]
) -> tuple[list[str], list[str]]:
    """Return the IDs of a pod's containers that have orphans, and those of such sandboxes.

    The cgroups are read first, so whatever has a process in them is in the runtime's later lists.
    The exception is a sandbox that is starting.
    """
    occupied = set(deps.cgroups.processes(uid))
    if not occupied:
        return [], []
    is_starting = uid in deps.starting_sandboxes
    containers = await deps.runtime.list_containers()
    sandboxes = await deps.runtime.list_sandboxes()
    if is_starting:
        occupied &= {container.id for container in containers}
    occupied -= {sandbox.id for sandbox in sandboxes if sandbox.ready}
    for container in containers:
        if container.state is not ContainerState.EXITED and container.id not in exited:
            occupied -= {container.id, container.sandbox_id}
    sandbox_ids = {sandbox.id for sandbox in sandboxes}
    return sorted(occupied - sandbox_ids), sorted(occupied & sandbox_ids)


def _processes_of(deps: NodeDependencies, uid: str, ids: Sequence[str]) -> dict[int, str]:
    """Return the processes of some containers, as the container's ID by PID."""
    by_id = deps.cgroups.processes(uid)
    return {pid: runtime_id for runtime_id in ids for pid in by_id.get(runtime_id, ())}


async def _wait(
    remaining: Callable[[], dict[int, str]], limit_s: Callable[[], float], *, kill: bool = False
) -> dict[int, str]:
    """Wait for processes to exit, and return those that are left. cgroup v1 has to be polled."""
    started_at = time.monotonic()
    while (alive := remaining()) and time.monotonic() < started_at + limit_s():
        if kill:  # Repeat it, because they may fork.
            _signal(alive, "SIGKILL")
        await asyncio.sleep(_POLL_S)
    return alive


def _signal(targets: Mapping[int, str], name: str) -> None:
    for pid, runtime_id in targets.items():
        with contextlib.suppress(ContainerRuntimeError):  # It has exited, or is reported later.
            processes.signal_process(pid, runtime_id, name)


def _parent(pid: int) -> int | None:
    try:
        return int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1])
    except OSError:
        return None


def _describe(pids: Collection[int]) -> str:
    return f"the container runtime has lost processes that still run (PID {_format_pids(pids)})"


def _format_pids(pids: Collection[int]) -> str:
    return join_first([str(pid) for pid in sorted(pids)], _PIDS_SHOWN_MAX)
