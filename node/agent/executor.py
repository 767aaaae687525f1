"""Execute the instructions of pod state machines on the runtime, and answer each with one event.

Each pod has a state machine (`PodMachine`) that does no I/O and emits instructions, such as
StartContainer. Each instruction runs as a task, and a semaphore per type bounds concurrency. Every
failure must become an event, because a pod whose instruction ends silently would wait forever.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects.pods.bandwidth import requested_limits as requested_bandwidth
from holdfast.node.agent import (
    _orphans,
    cni,
    containers,
    docker_resolver,
    in_flight,
    resize,
    sandboxes,
)
from holdfast.node.agent.dependency_gate import DependencyGate
from holdfast.node.agent.encryption_gate import EncryptionGate
from holdfast.node.agent.host_ports import HostPortInUseError
from holdfast.node.agent.overdue_steps import OverdueSteps
from holdfast.node.agent.policy_gate import PolicyGate
from holdfast.node.agent.step_reporter import StepReporter
from holdfast.node.agent.volume_filler import VolumeFiller
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.images import ImagePuller, image_volumes, pull_records
from holdfast.node.machine import events, instructions, restarts
from holdfast.node.machine.events import Event
from holdfast.node.machine.instructions import Instruction
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.prober import first_request, hooks, listeners, probes
from holdfast.node.specs.environment import ContainerConfigError
from holdfast.node.uplink.writer import StatusWriter
from holdfast.node.volumedata import pause
from holdfast.node.volumemanager import mounter
from holdfast.node.volumes.files import VolumeError
from holdfast.runtime.interface import ContainerRuntimeError, RuntimeEvent, Sandbox
from holdfast.system.http.client import Connector
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait
from holdfast.system.process.side_work import log_failure

SANDBOXES_MAX = 8
"""The most sandboxes that are created at once. The same limit applies to cleaning up pods."""
STARTS_MAX = 8  # containers being started at once
STOPS_MAX = 64  # containers being stopped at once
PROBES_MAX = 32  # probes running at once
LISTENERS_AFTER_S = 0.5
"""How long a container must have run before a refused probe is worth a look at its sockets."""
LAST_STARTS_S = 5.0
"""How long an exiting agent waits for starts in progress of containers that may run only once."""

log = structlog.get_logger()


async def _always_allow(_pod: core.Pod, _sandbox_id: str) -> str:
    return ""


class InstructionExecutor:
    """Executes instructions, and passes each resulting event with the pod's UID to `deliver`."""

    def __init__(
        self,
        deps: NodeDependencies,
        writer: StatusWriter,
        deliver: Callable[[str, Event], None],
        replay: Callable[[RuntimeEvent], None],
        leave: Callable[[str], Awaitable[bool]],
        check_fencing: Callable[[core.Pod, str], Awaitable[str]] = _always_allow,
        policies: PolicyGate | None = None,
    ) -> None:
        """Build an executor from its callbacks.

        `replay` receives the runtime events that were held back while a container was starting,
        after its ContainerStarted event has been delivered. `leave` waits until no proxy sends
        traffic to a pod, and returns whether the pod may have had traffic until then.
        `check_fencing` returns why a pod's containers must not start in a sandbox, or ""; it may
        raise ApiError or OSError. `policies` makes a pod wait until its NetworkPolicy rules are in
        force, and its session serves the wait for dependencies; if it is None, pods do not wait.
        """
        self._deps = deps
        self._writer = writer
        self._deliver = deliver
        self._replay = replay
        self._leave = leave
        self._policies = policies
        self._check_fencing = check_fencing
        self.images = ImagePuller(
            deps.runtime,
            deps.objects,
            deps.node_context.data / pull_records.FILE,
            deps.stored_images,
        )
        self._filler = VolumeFiller(deps, self.images)
        self.steps = StepReporter()
        self.overdue = OverdueSteps()
        self._dependencies = DependencyGate(policies.send) if policies else None
        self.encryption = EncryptionGate(deps.node_context.data)
        self._starting_once = 0  # The starts in progress of containers that may run only once.
        self._tasks = TaskSet()
        self._cgroup_locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._semaphores: dict[type, asyncio.Semaphore] = {
            instructions.RunSandbox: asyncio.Semaphore(SANDBOXES_MAX),
            instructions.StartContainer: asyncio.Semaphore(STARTS_MAX),
            instructions.StopContainer: asyncio.Semaphore(STOPS_MAX),
            instructions.RunProbe: asyncio.Semaphore(PROBES_MAX),
            instructions.CleanPod: asyncio.Semaphore(SANDBOXES_MAX),
        }
        self._handlers: dict[type, Callable[..., Coroutine[Any, Any, Event | None]]] = {
            instructions.MountVolumes: self._mount,
            instructions.RunSandbox: self._run_sandbox,
            instructions.AwaitPolicies: self._await_policies,
            instructions.EnsureImage: self._ensure_image,
            instructions.StartContainer: self._start,
            instructions.ResizeContainer: self._resize,
            instructions.LeaveServices: self._leave_services,
            instructions.StopContainer: self._stop,
            instructions.RunProbe: self._probe,
            instructions.RunHook: self._hook,
            instructions.CleanPod: self._clean,
            instructions.StopSandbox: self._stop_sandbox,
            instructions.RemoveSandbox: self._remove_sandbox,
            instructions.RemoveContainer: self._remove_container,
        }

    def order_starts(self, found: Sequence[Sandbox]) -> None:
        """Start pods after their dependencies, if the agent's first listing shows a node start."""
        if self._dependencies is not None:
            self._dependencies.begin(sandboxes.pod_uids_on_node(self._deps, found), found)

    def execute(self, machine: PodMachine, instruction: Instruction) -> None:
        """Start an instruction. No event is delivered before this returns."""
        if isinstance(instruction, instructions.RecordPodEvent):
            self._writer.record(machine, instruction)
        elif isinstance(instruction, instructions.DeletePod):
            self._writer.delete(machine)
        else:
            self._tasks.spawn(self._perform(machine, instruction))
        runs_sandbox = isinstance(instruction, instructions.RunSandbox)
        if runs_sandbox and self._policies and machine.policy_wait is not None:
            # Ask the leader whether NetworkPolicies exist while the sandbox is being created, so
            # that this round trip does not delay the start of the first container.
            self._tasks.spawn(self._policies.confirm(machine.policy_wait.revision))

    async def stop(self) -> None:
        """Cancel the instructions in progress. Containers keep running.

        A container that may run only once gets time to start, because an interruption would fail
        its pod.
        """
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(LAST_STARTS_S):
                # Polling is acceptable, because this runs only once, when the agent exits.
                while self._starting_once:  # noqa: ASYNC110
                    await asyncio.sleep(0.02)
        await cancel_and_wait(*self._tasks)

    async def _perform(self, machine: PodMachine, instruction: Instruction) -> None:
        if self._dependencies is not None and isinstance(instruction, instructions.RunSandbox):
            # This comes before the semaphore, which the dependencies need too.
            for gate in (self.encryption, self._dependencies):
                await gate.wait(
                    machine,
                    lambda text: self._deliver(machine.uid, events.DependenciesPending(text)),
                )
        # A copy may take long, so it holds no semaphore, and is not the runtime's fault.
        if isinstance(instruction, instructions.StartContainer) and (
            failure := await self._fill_volumes(machine, instruction)
        ):
            self._deliver(machine.uid, failure)
            return
        started_at = self.steps.begin(machine, instruction)
        async with self._semaphore_of(instruction) or contextlib.nullcontext():
            self.overdue.begin(machine.uid, instruction, asyncio.get_running_loop().time())
            event = await self._handlers[type(instruction)](machine, instruction)
            self.overdue.end(machine.uid, instruction, event)
        if event is not None:
            with log_failure("step not reported"):
                self.steps.end(machine, instruction, event, started_at)
            self._deliver(machine.uid, event)
            if isinstance(event, events.ContainerStarted):
                for held_event in self._deps.owners.started(event.id):
                    self._replay(held_event)

    def _semaphore_of(self, instruction: Instruction) -> asyncio.Semaphore | None:
        # Slow first requests must not hold up other pods' probes. Each pod sends one at a time.
        if (
            isinstance(instruction, instructions.RunProbe)
            and instruction.kind is events.ProbeKind.FIRST_REQUEST
        ):
            return None
        return self._semaphores.get(type(instruction))

    async def _mount(self, machine: PodMachine, _: instructions.MountVolumes) -> Event:
        def report(event_type: str, reason: str, message: str) -> None:
            self._writer.record(machine, instructions.RecordPodEvent(event_type, reason, message))

        pod, directory = machine.pod, self._deps.node_context.pod_directory(machine.uid)
        runtime, pull_only = self._deps.runtime, self._deps.node_context.runtime.mounts_images
        mount_image = partial(
            image_volumes.mount, runtime, self.images, report, pull_only=pull_only
        )
        try:
            await mounter.mount(
                pod, directory, self._deps.volume_sources._replace(image=mount_image)
            )
        except VolumeError as error:
            return events.VolumesFailed(str(error))
        return events.VolumesReady()

    async def _run_sandbox(
        self, machine: PodMachine, instruction: instructions.RunSandbox
    ) -> Event:
        # Skip a deleted pod, so that it does not delay others that wait for a sandbox.
        if machine.lifecycle is PodLifecycle.ENDING:
            return events.SandboxFailed(
                instruction.attempt, "the pod was deleted before its sandbox was created"
            )
        devices = self._deps.devices
        if devices is not None and (rejection := await devices.admit(machine.pod)):
            return events.PodRejected("UnexpectedAdmissionError", rejection)
        try:
            await self._warn_if_bandwidth_is_unlimited(machine)
            sandbox = await sandboxes.run(self._deps, machine.pod, instruction.attempt)
        except ContainerRuntimeError as failure:
            return events.SandboxFailed(instruction.attempt, failure.message)
        except HostPortInUseError as error:
            return events.SandboxFailed(instruction.attempt, str(error), is_port_in_use=True)
        except (OSError, ApiError, ContainerConfigError) as error:
            return events.SandboxFailed(instruction.attempt, str(error))
        return events.SandboxStarted(
            instruction.attempt, sandbox.id, sandbox.ip, sandbox.additional_ips
        )

    async def _warn_if_bandwidth_is_unlimited(self, machine: PodMachine) -> None:
        """Record an Event if the pod requests a bandwidth limit that cannot be enforced.

        Raises ContainerRuntimeError.
        """
        if not requested_bandwidth(machine.pod):
            return
        if message := cni.bandwidth_warning(machine.pod, await self._deps.runtime.setup()):
            event = instructions.RecordPodEvent("Warning", "BandwidthNotLimited", message)
            self._writer.record(machine, event)

    async def _await_policies(
        self, machine: PodMachine, instruction: instructions.AwaitPolicies
    ) -> Event:
        def report(message: str) -> None:
            self._deliver(machine.uid, events.PoliciesPending(instruction.sandbox_id, message))

        if self._policies:
            sandbox_id, revision = instruction.sandbox_id, instruction.revision
            # The first start would do this after the wait. It also reports a failure.
            await asyncio.gather(
                self._policies.wait(machine, sandbox_id, revision, report),
                docker_resolver.try_prepare(self._deps, machine, sandbox_id),
            )
        return events.PoliciesApplied(instruction.sandbox_id)

    async def _ensure_image(
        self, machine: PodMachine, instruction: instructions.EnsureImage
    ) -> Event:
        def report(event_type: str, reason: str, message: str) -> None:
            event = instructions.RecordPodEvent(
                event_type, reason, message, instruction.container.name
            )
            self._writer.record(machine, event)

        record = machine.find(instruction.container.name)
        previous_image = "" if record is None else record.image_ref
        return await self.images.ensure(machine.pod, instruction.container, report, previous_image)

    async def _fill_volumes(
        self, machine: PodMachine, instruction: instructions.StartContainer
    ) -> Event | None:
        def report(event_type: str, reason: str, message: str) -> None:
            self._writer.record(machine, instructions.RecordPodEvent(event_type, reason, message))

        return await self._filler.prepare(machine, instruction, report)

    async def _start(self, machine: PodMachine, instruction: instructions.StartContainer) -> Event:
        def report(message: str) -> None:
            event = instructions.RecordPodEvent("Warning", _orphans.ORPHANED, message)
            self._writer.record(machine, event)

        try:
            await _orphans.stop_before_start(self._deps, machine, report)
            reason = await self._check_fencing(machine.pod, instruction.sandbox_id)
            if machine.pod.metadata.generation > 1:  # The pod may have been resized.
                async with self._cgroup_lock(machine):
                    await resize.resize_pod_cgroup(self._deps, machine)
        except (ApiError, ContainerRuntimeError, OSError) as error:
            reason = str(error)
        if reason:
            name, attempt = instruction.container.name, instruction.attempt
            return events.ContainerFailed(name, attempt, "CreateContainerError", reason)
        await self._prepare_resolver(machine, instruction.sandbox_id)
        record = machine.find(instruction.container.name)
        runs_once = record is not None and restarts.runs_once(record, machine.pod.spec)
        self._starting_once += runs_once
        try:
            return await containers.start(
                self._deps,
                machine.pod,
                machine.ip,
                instruction,
                once=runs_once,
                images=self.images,
                additional_ips=machine.additional_ips,
            )
        finally:
            self._starting_once -= runs_once

    async def _prepare_resolver(self, machine: PodMachine, sandbox_id: str) -> None:
        """A failure does not stop the pod, because few programs use Docker's resolver address."""
        if error := await docker_resolver.try_prepare(self._deps, machine, sandbox_id):
            message = f"DNS does not answer at {docker_resolver.ADDRESS}: {error}"
            event = instructions.RecordPodEvent("Warning", docker_resolver.UNAVAILABLE, message)
            self._writer.record(machine, event)

    async def _resize(
        self, machine: PodMachine, instruction: instructions.ResizeContainer
    ) -> Event:
        async with self._cgroup_lock(machine):
            return await resize.resize(self._deps, machine, instruction)

    def _cgroup_lock(self, machine: PodMachine) -> asyncio.Lock:
        """Return the lock that orders the changes of a pod's cgroup.

        Two resizes that ended together would each leave room for the other container's old limits,
        and the pod's limits would never be lowered.
        """
        return self._cgroup_locks.setdefault(machine.uid, asyncio.Lock())

    async def _leave_services(self, machine: PodMachine, _: instructions.LeaveServices) -> Event:
        """Drain a terminating pod: wait until no proxy sends it new connections."""
        await in_flight.drain(self._deps.runtime, machine, self._leave)
        return events.ServicesLeft()

    async def _stop(self, machine: PodMachine, instruction: instructions.StopContainer) -> Event:
        runtime, record = self._deps.runtime, machine.find(instruction.container)
        stop_signal = record.spec.lifecycle.stopSignal if record is not None else ""
        try:
            async with _orphans.ending_if_overdue(
                self._deps, machine.uid, instruction.id, instruction.grace_s
            ):
                await runtime.stop_container(instruction.id, instruction.grace_s, stop_signal)
        except ContainerRuntimeError as failure:
            return events.StopFailed(instruction.container, instruction.id, failure.message)
        return await containers.read_exit_status(runtime, instruction.container, instruction.id)

    async def _probe(self, machine: PodMachine, instruction: instructions.RunProbe) -> Event | None:
        record = machine.find(instruction.container)
        if record is None:
            return None
        ip = machine.ip or self._deps.node_context.host_ip
        runtime, probe = self._deps.runtime, instruction.probe
        if instruction.kind is events.ProbeKind.LISTENING:
            found = await listeners.read(runtime, machine.sandbox_id, machine.pod)
            return events.ListenersRead(instruction.container, instruction.id, found)
        code = 0
        if instruction.kind is not events.ProbeKind.FIRST_REQUEST:
            ok, message = await probes.run_probe(
                runtime, instruction.id, record.spec, probe, ip, self._from_pod(machine)
            )
        elif machine.ip or machine.pod.spec.hostNetwork:
            code, message = await first_request.send(probe, ip)
            ok = not message
        else:
            ok, message = None, "the pod has no address"
        if (
            ok is False
            and instruction.kind is not events.ProbeKind.LIVENESS
            and record.stopping is None
            and time.time() >= record.started_at + LISTENERS_AFTER_S
        ):
            message = await listeners.explain_failure(
                runtime, machine.sandbox_id, machine.pod, record.spec, probe, ip, message
            )
        is_fatal = ok is False and not instruction.kind.decides_readiness
        if is_fatal and pause.is_paused(self._deps.cgroups, machine.uid):
            ok, message = None, "the pod is paused while its volumes are copied"
        return events.ProbeFinished(
            instruction.container, instruction.id, instruction.kind, ok, message, code
        )

    async def _hook(self, machine: PodMachine, instruction: instructions.RunHook) -> Event | None:
        record = machine.find(instruction.container)
        if record is None:
            return None
        ip, runtime = machine.ip or self._deps.node_context.host_ip, self._deps.runtime
        error_text = await hooks.run(
            runtime,
            instruction.id,
            record.spec,
            instruction.handler,
            ip,
            instruction.limit_s,
            self._from_pod(machine),
        )
        return events.HookFinished(
            instruction.container, instruction.id, instruction.hook, error_text
        )

    def _from_pod(self, machine: PodMachine) -> Connector | None:
        """Return what connects from a pod's network, or None if that is the node's."""
        if machine.pod.spec.hostNetwork:
            return None
        return partial(probes.connect_from_pod, self._deps.runtime, machine.sandbox_id)

    async def _clean(self, machine: PodMachine, _: instructions.CleanPod) -> Event:
        try:
            await sandboxes.clean(self._deps, machine.uid)
        except (ContainerRuntimeError, OSError) as error:
            return events.CleanFailed(f"error killing pod: {error}")
        return events.PodCleaned()

    async def _stop_sandbox(
        self, machine: PodMachine, instruction: instructions.StopSandbox
    ) -> Event | None:
        """Stop a finished pod's sandbox and release its volumes, which other nodes may need."""
        stop_failure: Event | None = None
        try:
            if instruction.id:
                async with _orphans.ending_if_overdue(self._deps, machine.uid, instruction.id):
                    await self._deps.runtime.stop_sandbox(instruction.id)
        except ContainerRuntimeError as failure:
            log.warning("could not stop a sandbox", id=instruction.id, why=failure.message)
            stop_failure = events.SandboxStopFailed()
        try:
            await self._deps.drivers.release(machine.uid)
        except OSError as error:
            log.warning("could not release a finished pod's volumes", why=str(error))
            stop_failure = events.SandboxStopFailed()
        return stop_failure

    async def _remove_sandbox(
        self, machine: PodMachine, instruction: instructions.RemoveSandbox
    ) -> None:
        retiring = sandboxes.retire(self._deps, machine.pod, instruction.id)
        await self._try_cleanup("remove sandbox", retiring)

    async def _remove_container(
        self, _: PodMachine, instruction: instructions.RemoveContainer
    ) -> None:
        await self._try_cleanup(
            "remove container", self._deps.runtime.remove_container(instruction.id)
        )

    async def _try_cleanup(self, description: str, call: Coroutine[Any, Any, None]) -> None:
        """Run a cleanup step, and only log a failure. The next relist of containers retries it."""
        try:
            await call
        except (ContainerRuntimeError, ApiError, OSError) as error:
            log.warning("cleanup failed, will retry", what=description, why=str(error))
