"""Terminate a running container gracefully: the preStop hook, then SIGTERM, then SIGKILL.

The grace period starts when the stop is decided. The preStop hook and any wait for other containers
count against it, and a later request can shorten it. These functions run after every event and
never repeat a request to the runtime.

The containers of a deleted pod keep their readiness probes, as under the kubelet. The pod's
endpoints are then serving and terminating, so they get only the connections that no ready endpoint
can take. A container that stops for any other reason is unready at once, because nothing else would
take it out of its Services.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math

from holdfast.node.machine import instructions
from holdfast.node.machine.containers import ContainerRecord, ContainerStop
from holdfast.node.machine.events import LifecycleHook
from holdfast.node.machine.instructions import Instruction
from holdfast.node.machine.state import PodState

Out = list[Instruction]
"""The list to which a step appends instructions for the agent, such as StopContainer."""


def stop(
    state: PodState,
    record: ContainerRecord,
    message: str,
    grace_s: int,
    now: float,
    out: Out,
    after: bool = False,
) -> None:
    """Start to stop a container, or shorten its grace period.

    `message` is the message of the Killing Event. `after` means that other containers must exit
    first. The preStop hook does not run for a RestartAllContainers rule.
    """
    if record.stopping is None:
        hook = record.spec.lifecycle.HasField("preStop") and not state.restarting_all
        keeps_serving = state.is_terminating
        record.stopping = ContainerStop(grace_s, now, hook=hook, keeps_serving=keeps_serving)
        record.probes = tuple(
            item for item in record.probes if keeps_serving and item.kind.decides_readiness
        )
        state.dirty = True
        out.append(instructions.RecordPodEvent("Normal", "Killing", message, record.name))
    else:
        record.stopping.shorten(grace_s, now)
    advance(record, record.stopping, now, out, after=after)
    out += record.send_due_probes(now)


def advance(
    record: ContainerRecord, stopping: ContainerStop, now: float, out: Out, *, after: bool = False
) -> None:
    """Emit the next step of a stop: first the preStop hook, then StopContainer.

    `after` means that other containers must exit first. StopContainer waits for them and for the
    hook, but not beyond the grace period, which ends at `stopping.until`. It is sent again only if
    that deadline is now earlier than the one the runtime was given (`stopping.requested_until`).
    """
    if stopping.hook_due:
        stopping.hook_due, stopping.in_hook = False, True
        handler, left_s = record.spec.lifecycle.preStop, stopping.left_s(now)
        out.append(
            instructions.RunHook(record.name, record.id, LifecycleHook.PRE_STOP, handler, left_s)
        )
    stopping.waits = now < stopping.until and (stopping.in_hook or after)
    stopping.waited = stopping.waited or stopping.waits
    if stopping.waits or now < stopping.retry_at or stopping.until >= stopping.requested_until:
        return
    stopping.requested_until = stopping.until
    out.append(instructions.StopContainer(record.name, record.id, stopping.left_s(now)))


def schedule_retry(stopping: ContainerStop, again_s: float, now: float) -> None:
    """Retry a failed stop in `again_s` seconds.

    The grace period restarts, because the container got no signal.
    """
    stopping.retry_at = now + again_s
    stopping.begin(stopping.retry_at)


def next_at(record: ContainerRecord) -> float:
    """Return when a stopping container next needs a step or a probe, or else infinity."""
    stopping = record.stopping
    if stopping is None:
        return math.inf
    if stopping.requested_until < math.inf:
        return record.next_probe_at()
    return min(stopping.until if stopping.waits else stopping.retry_at, record.next_probe_at())
