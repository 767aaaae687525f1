"""Reports the steps of pods' starts to the leader, for `holdfast trace`.

Times are sent as ages at the moment of sending, so the node's clock need not agree with the
leader's. Reports are dropped while there is no session.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable

from holdfast.api.rpc.v1.sessions_pb2 import NodeMessage, PodStep
from holdfast.node.machine import events, instructions
from holdfast.node.machine.events import Event
from holdfast.node.machine.instructions import Instruction
from holdfast.node.machine.pod import PodMachine

UNSENT_MAX = 1000
TEXT_CHARACTERS_MAX = 300
_KINDS = {
    instructions.MountVolumes: PodStep.VOLUMES,
    instructions.RunSandbox: PodStep.SANDBOX,
    instructions.AwaitPolicies: PodStep.POLICIES,
    instructions.EnsureImage: PodStep.PULL,
    instructions.StartContainer: PodStep.CONTAINER,
}
_FAILURES = (
    events.VolumesFailed,
    events.SandboxFailed,
    events.PodRejected,
    events.ImageFailed,
    events.ContainerFailed,
)


class StepReporter:
    """Measures the instructions that start a pod."""

    def __init__(self) -> None:
        # Each step has its start and its end, or None, on the monotonic clock.
        self._unsent: deque[tuple[PodStep, float, float | None]] = deque(maxlen=UNSENT_MAX)
        self._has_unsent = asyncio.Event()

    def begin(self, machine: PodMachine, instruction: Instruction) -> float:
        """Report that an instruction starts, and return the time to pass to `end`."""
        started_at = time.monotonic()
        if type(instruction) in _KINDS:
            self._add(_step(machine, instruction), started_at, None)
        return started_at

    def end(
        self, machine: PodMachine, instruction: Instruction, event: Event, started_at: float
    ) -> None:
        """Report the event with which an instruction ended."""
        if type(instruction) in _KINDS:
            step = _step(machine, instruction)
            if isinstance(event, _FAILURES):
                step.error = event.message[:TEXT_CHARACTERS_MAX] or "failed"
            elif isinstance(event, events.ImageReady) and not event.pulled:
                step.detail += " (present)"
            self._add(step, started_at, time.monotonic())
        elif isinstance(event, events.ProbeFinished) and not event.ok:
            step = _step(machine, instruction)
            step.error = f"{event.kind.label} failed: {event.message}"[:TEXT_CHARACTERS_MAX]
            self._add(step, started_at, time.monotonic())

    async def run(self, send: Callable[[NodeMessage], Awaitable[None]]) -> None:
        """Send the reports until cancelled."""
        while True:
            await self._has_unsent.wait()
            self._has_unsent.clear()
            message, now = NodeMessage(), time.monotonic()
            while self._unsent:
                step, started_at, ended_at = self._unsent.popleft()
                step.started_ago_us = round((now - started_at) * 1e6)
                if ended_at is not None:
                    step.ended_ago_us = round((now - ended_at) * 1e6)
                message.pod_steps.steps.append(step)
            await send(message)

    def _add(self, step: PodStep, started_at: float, ended_at: float | None) -> None:
        self._unsent.append((step, started_at, ended_at))
        self._has_unsent.set()


def _step(machine: PodMachine, instruction: Instruction) -> PodStep:
    metadata, kind = machine.pod.metadata, _KINDS.get(type(instruction), PodStep.PROBE)
    step = PodStep(namespace=metadata.namespace, pod=metadata.name, uid=machine.uid, kind=kind)
    if isinstance(instruction, instructions.EnsureImage | instructions.StartContainer):
        step.container = instruction.container.name
    if isinstance(instruction, instructions.EnsureImage):
        step.detail = instruction.container.image[:TEXT_CHARACTERS_MAX]
    return step
