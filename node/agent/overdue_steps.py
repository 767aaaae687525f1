"""Finds the pods that wait for the runtime, as when a shim or a network plugin hangs.

The runtime then still answers other calls, and the pod has no error to show.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from holdfast.node.machine import events, instructions
from holdfast.node.machine.events import Event
from holdfast.node.machine.instructions import Instruction
from holdfast.node.machine.pod import PodMachine

EXPECTED_S = 10.0
"""How long a step may take, apart from a grace period. Only one that stays overdue is reported."""
_STOPPING = "stopping a container"
_ACTIONS: Mapping[type, str] = {
    instructions.RunSandbox: "creating the sandbox",
    instructions.StartContainer: "starting a container",
    instructions.StopContainer: _STOPPING,
    instructions.StopSandbox: "stopping the sandbox",
}


class OverdueSteps:
    """The instructions in progress that need the runtime. Times are on a monotonic clock."""

    def __init__(self) -> None:
        self._due_at: dict[tuple[str, str, str], float] = {}

    def begin(self, uid: str, instruction: Instruction, now: float) -> None:
        """Note that an instruction has begun. A repeated stop keeps the time of the first."""
        if type(instruction) in _ACTIONS:
            grace_s = (
                instruction.grace_s if isinstance(instruction, instructions.StopContainer) else 0
            )
            self._due_at.setdefault(_key(uid, instruction), now + grace_s + EXPECTED_S)

    def end(self, uid: str, instruction: Instruction, event: Event | None) -> None:
        """Note the result of an instruction."""
        if type(instruction) in _ACTIONS and not isinstance(event, events.StopFailed):
            self._due_at.pop(_key(uid, instruction), None)

    def problems(self, machines: Mapping[str, PodMachine], now: float) -> Iterator[str]:
        """Yield a clause for each overdue step, and forget the steps that no longer matter."""
        self._due_at = {
            (uid, action, container): due_at
            for (uid, action, container), due_at in self._due_at.items()
            if uid in machines and (action != _STOPPING or _is_busy(machines[uid], container))
        }
        for (uid, action, _), due_at in self._due_at.items():
            if now >= due_at:
                metadata = machines[uid].pod.metadata
                pod = f"{metadata.namespace}/{metadata.name}"
                yield f"its container runtime is stuck {action} of pod {pod}"


def _key(uid: str, instruction: Instruction) -> tuple[str, str, str]:
    container = ""
    if isinstance(instruction, instructions.StopContainer):
        container = instruction.id
    elif isinstance(instruction, instructions.StartContainer):
        container = instruction.container.name
    return uid, _ACTIONS[type(instruction)], container


def _is_busy(machine: PodMachine, container_id: str) -> bool:
    return any(record.busy and record.id == container_id for record in machine.records())
