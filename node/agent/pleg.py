"""The pod lifecycle event generator (PLEG), which turns runtime events into pod events.

It is driven by the runtime's event stream. A slow periodic relist catches what the stream missed,
and also runs immediately after the stream was interrupted. The subscription must precede the
relist, or whatever happens in between is lost.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import structlog

from holdfast.api.objects import run_states
from holdfast.node.agent import containers, sandboxes
from holdfast.node.cgroups import ContainerCgroup
from holdfast.node.dependencies import ContainerOwner, NodeDependencies
from holdfast.node.machine import events
from holdfast.node.machine.backoff import RetryBackoff
from holdfast.node.machine.containers import ContainerStage
from holdfast.node.machine.events import Event
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle, SandboxState
from holdfast.node.machine.transitions import FORCED_GRACE_S
from holdfast.runtime.interface import (
    LABEL_UID,
    ContainerRuntimeError,
    ContainerState,
    RuntimeContainer,
    RuntimeErrorCode,
    RuntimeEvent,
    RuntimeEventKind,
    Sandbox,
)
from holdfast.runtime.shims import CLEANING_S
from holdfast.system.metrics.histogram import BucketCounts
from holdfast.system.process.concurrency import wait_for_event

RELIST_S = 60.0  # the interval between relists
RETRY_S = 0.5  # the delay before reconnecting, and the first delay after a failed relist
LEFTOVERS_CERTAIN_S = CLEANING_S + 1.0
"""How long to wait after the runtime or the agent starts, before cleaning up interrupted starts.

Before that, a leftover process or cgroup may belong to a container that is still starting.
"""
SUBSCRIBED_S = 0.05
"""The delay after which an event subscription is assumed active. No runtime confirms it."""

Inventory = dict[str, tuple[list[Sandbox], list[RuntimeContainer]]]
"""The sandboxes and containers in the runtime, by pod UID."""

log = structlog.get_logger()


async def take_inventory(deps: NodeDependencies) -> Inventory:
    """List all sandboxes and containers with their full status, and record their owners.

    Raises ContainerRuntimeError.
    """
    inventory: Inventory = {}
    uid_by_sandbox_id = {}
    for sandbox in await deps.runtime.list_sandboxes():
        with_status = await deps.runtime.sandbox_status(sandbox.id) if sandbox.ready else sandbox
        inventory.setdefault(sandbox.uid, ([], []))[0].append(with_status)
        uid_by_sandbox_id[sandbox.id] = sandbox.uid
        deps.owners.add(sandbox.id, ContainerOwner(sandbox.uid, ""))
    for container in await deps.runtime.list_containers():
        uid = uid_by_sandbox_id.get(container.sandbox_id)
        if uid is None:
            continue
        if container.state is not ContainerState.CREATED:
            status = await deps.runtime.container_status(container.id)
            container = status._replace(sandbox_id=container.sandbox_id)
        inventory[uid][1].append(container)
        deps.owners.add(container.id, ContainerOwner(uid, container.name))
    return inventory


class _ExpectedState(NamedTuple):
    """A snapshot of what a pod's state machine expects to be running."""

    lifecycle: PodLifecycle
    sandbox_state: SandboxState
    sandbox_id: str
    containers: tuple[tuple[str, ContainerStage, str], ...]
    """The name, stage and runtime id of each container."""

    @classmethod
    def capture(cls, machine: PodMachine) -> _ExpectedState:
        containers = tuple((record.name, record.stage, record.id) for record in machine.records())
        return cls(machine.lifecycle, machine.sandbox_state, machine.sandbox_id, containers)


class Pleg:
    """The PLEG for one runtime.

    `machines` holds each pod's state machine by UID, and `deliver` passes an event to one of them.
    `on_runtime_error` receives "" when the runtime responds, and otherwise the error. `pods_synced`
    returns whether all of the node's pods are known, so that orphans can be removed.
    """

    def __init__(
        self,
        deps: NodeDependencies,
        machines: Mapping[str, PodMachine],
        deliver: Callable[[str, Event], None],
        on_runtime_error: Callable[[str], None],
        pods_synced: Callable[[], bool],
    ) -> None:
        self._deps = deps
        self._machines = machines
        self._deliver = deliver
        self._on_runtime_error = on_runtime_error
        self._pods_synced = pods_synced
        self.relist_durations = BucketCounts()
        self.is_relist_failing = False
        self._relist_now = asyncio.Event()

    async def run(self) -> None:
        """Watch events and relist forever, reconnecting after a runtime outage."""
        while True:
            try:
                await self._watch_events()
            except ContainerRuntimeError as failure:
                self._on_runtime_error(f"container runtime is down: {failure.message}")
                log.warning("container runtime is unavailable", why=failure.message)
            await asyncio.sleep(RETRY_S)

    async def _watch_events(self) -> None:
        await self._deps.runtime.version()
        stream = self._deps.runtime.events()
        async with asyncio.TaskGroup() as group:
            relisting = group.create_task(self._relist_forever())
            try:
                async for event in stream:
                    self.handle_event(event)
            except ContainerRuntimeError as failure:
                relisting.cancel()
                stream_error = failure
            else:
                relisting.cancel()
                return
        raise stream_error

    def handle_event(self, event: RuntimeEvent) -> None:
        """Handle one runtime event."""
        if self._deps.owners.hold_if_starting(event):
            return
        owner = self._deps.owners.get(event.id)
        if owner is None or event.kind is RuntimeEventKind.STARTED:
            return
        if not owner.container:
            if event.kind is RuntimeEventKind.EXITED:
                self._deliver(owner.uid, events.SandboxExited(event.id))
        elif event.kind is RuntimeEventKind.OOM:
            self._deliver(owner.uid, events.ContainerOutOfMemory(owner.container, event.id))
        else:
            # Do not wait for the runtime's status, which lags the event, badly so under load.
            reason = "Completed" if event.exit_code == 0 else "Error"
            self._deliver(
                owner.uid,
                events.ContainerExited(
                    owner.container, event.id, event.exit_code, reason, "", 0.0, event.at
                ),
            )

    async def _deliver_exit_status(self, container_id: str, owner: ContainerOwner) -> None:
        event = await containers.read_exit_status(self._deps.runtime, owner.container, container_id)
        if not isinstance(event, events.StopFailed):
            self._deliver(owner.uid, event)

    async def _relist_forever(self) -> None:
        await asyncio.sleep(SUBSCRIBED_S)
        retry = RetryBackoff(RETRY_S, RELIST_S)
        cleanup_safe_at = time.monotonic() + LEFTOVERS_CERTAIN_S
        while True:
            until_safe_s = cleanup_safe_at - time.monotonic()
            pause_s = until_safe_s if until_safe_s > 0 else RELIST_S
            try:
                started_at = time.monotonic()
                await self.relist()
                self.relist_durations.observe(time.monotonic() - started_at)
                self._on_runtime_error("")
                self.is_relist_failing = False
                retry.clear()
            except (ContainerRuntimeError, OSError) as error:
                self.is_relist_failing = True
                pause_s = min(pause_s, retry.fail(0.0))
                log.warning("failed to relist containers", why=str(error))
            await wait_for_event(self._relist_now, pause_s)
            self._relist_now.clear()

    def request_relist(self) -> None:
        """Relist now instead of at the next interval."""
        self._relist_now.set()

    async def relist(self) -> None:
        """Compare the runtime's state with that of the pods' state machines, and fix differences.

        Pods start and stop while this waits for the runtime, so the lists may be out of date. Only
        containers and sandboxes that were known before the lists were requested are reported as
        exited. Raises ContainerRuntimeError.
        """
        runtime = self._deps.runtime
        before = {uid: _ExpectedState.capture(machine) for uid, machine in self._machines.items()}
        cgroups = await asyncio.to_thread(self._deps.cgroups.container_cgroups)
        containers = await runtime.list_containers()
        running = {listed.id for listed in containers if listed.state is ContainerState.RUNNING}
        sandboxes = {listed.id: listed for listed in await runtime.list_sandboxes()}
        unchanged = {
            uid: machine
            for uid, machine in self._machines.items()
            if before.get(uid) == _ExpectedState.capture(machine)
        }
        orphaned = [
            cgroup
            for cgroup in cgroups
            if _is_orphaned(cgroup, unchanged.get(cgroup.uid), containers, sandboxes)
        ]
        listed_ids = {listed.id for listed in containers}
        for uid, expected in before.items():
            sandbox = sandboxes.get(expected.sandbox_id)
            if expected.sandbox_state is SandboxState.READY and (
                sandbox is None or not sandbox.ready
            ):
                self._deliver(uid, events.SandboxExited(expected.sandbox_id))
            for name, stage, container_id in expected.containers:
                if stage is ContainerStage.RUNNING and container_id not in running:
                    is_lost = container_id in self._deps.cgroups.processes(uid).keys() - listed_ids
                    await self._deliver_exit_status(container_id, ContainerOwner(uid, name))
                    if is_lost:
                        # The runtime keeps the sandbox's resolv.conf beside the lost record.
                        self._deliver(uid, events.SandboxExited(expected.sandbox_id))
        await self._stop_duplicates([listed for listed in containers if listed.id in running])
        await self._remove_extra_sandboxes(sandboxes.values(), containers)
        with _isolate_failure("runtime resources"):
            if orphans := await runtime.remove_orphans(self._deps.node_context.data):
                log.warning("removed orphaned runtime resources", count=orphans)
        with _isolate_failure("container cgroups"):
            await asyncio.to_thread(self._deps.cgroups.remove_container_cgroups, orphaned)
        if self._pods_synced():
            await self._remove_leftovers(sandboxes.values())

    async def _remove_leftovers(self, all_sandboxes: Iterable[Sandbox]) -> None:
        """Remove the sandboxes, directories and cgroups of pods that are not bound to this node.

        A pod may arrive at any `await`, so check before each removal.
        """
        for uid in await asyncio.to_thread(sandboxes.pod_uids_on_node, self._deps, all_sandboxes):
            if uid not in self._machines:
                log.info("removing an orphaned pod", uid=uid)
                with _isolate_failure(uid):
                    await sandboxes.clean(self._deps, uid)
        with _isolate_failure("pod cgroups"):
            await asyncio.to_thread(self._deps.cgroups.sweep, self._machines)

    async def _remove_extra_sandboxes(
        self, all_sandboxes: Iterable[Sandbox], containers: Sequence[RuntimeContainer]
    ) -> None:
        """Remove retired sandboxes, and those whose start seemed to fail during an outage."""
        for sandbox in all_sandboxes:
            machine = self._machines.get(sandbox.uid)
            if machine is None or machine.sandbox_id in ("", sandbox.id):
                continue
            if not sandbox.ready and _holds_files(sandbox, machine, containers):
                continue
            if (
                machine.sandbox_state is SandboxState.READY
                or machine.lifecycle is PodLifecycle.OVER
            ):
                log.info("removing an extra sandbox", pod=sandbox.name, id=sandbox.id)
                with _isolate_failure(sandbox.id):
                    await sandboxes.remove(self._deps, sandbox.id)

    async def _stop_duplicates(self, running: list[RuntimeContainer]) -> None:
        """Stop running containers that the pod's state machine does not know as its current ones.

        Their start seemed to fail during a runtime outage, so they are being replaced.
        """
        for container in running:
            machine = self._machines.get(container.labels.get(LABEL_UID, ""))
            record = machine.find(container.name) if machine is not None else None
            if (
                record is None
                or record.stage is ContainerStage.STARTING
                or record.id == container.id
            ):
                continue
            log.warning("stopping a duplicate container", container=container.name, id=container.id)
            with _isolate_failure(container.id):
                await self._deps.runtime.stop_container(container.id, FORCED_GRACE_S)


def _is_orphaned(
    cgroup: ContainerCgroup,
    machine: PodMachine | None,
    containers: Iterable[RuntimeContainer],
    sandboxes: Mapping[str, Sandbox],
) -> bool:
    """Return whether nothing will ever run in a cgroup that existed before the runtime was listed.

    That is the case if the start of its container or sandbox was interrupted before the runtime
    recorded anything. `machine` is None if the pod is unknown or has changed since the lists were
    requested.
    """
    if machine is None:
        return False
    sandbox = sandboxes.get(cgroup.runtime_id)
    if sandbox is not None:
        return machine.lifecycle is PodLifecycle.OVER and not sandbox.ready
    if (
        machine.sandbox_state is not SandboxState.READY
        and machine.lifecycle is not PodLifecycle.OVER
    ):
        return False
    container = next((listed for listed in containers if listed.id == cgroup.runtime_id), None)
    if container is None or container.state is ContainerState.EXITED:
        return True
    record = machine.find(container.name)
    is_starting = record is not None and record.stage is ContainerStage.STARTING
    return container.state is ContainerState.CREATED and not is_starting


@contextlib.contextmanager
def _isolate_failure(leftover_id: str) -> Iterator[None]:
    """Log a failed removal of the leftover with this ID or kind, and leave it to the next relist.

    The failure must not count as a runtime failure, which would keep the whole node from being
    Ready. Only an error that says that the runtime is unavailable is raised again.
    """
    try:
        yield
    except (ContainerRuntimeError, OSError) as error:
        if isinstance(error, ContainerRuntimeError) and error.code is RuntimeErrorCode.UNAVAILABLE:
            raise
        log.warning("failed to remove a leftover", id=leftover_id, why=str(error))


def _holds_files(
    sandbox: Sandbox, machine: PodMachine, containers: Sequence[RuntimeContainer]
) -> bool:
    """Return whether a container of a retired sandbox has files that no later one has got yet."""
    needed = {
        record.ended.id
        for record in machine.containers
        if record.ended is not None and record.stage is not ContainerStage.RUNNING
    }
    return run_states.keeps_files(machine.pod) and any(
        each.sandbox_id == sandbox.id and each.id in needed for each in containers
    )
