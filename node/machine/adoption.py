"""Rebuild a pod's machine from what a runtime lists, after the agent was restarted. Pure module.

The runtime is the truth about what runs (attempt numbers are restart counts); the pod's last
status, which the cluster kept, fills in what no runtime knows: readiness, and since when each
condition is what it is.
"""

from __future__ import annotations

from collections.abc import Sequence

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.conditions import OF_NODES
from holdfast.node.machine import noting, resizing, restarts
from holdfast.node.machine.backoff import CRASH_FIRST_S, CRASH_MAX_S, crash_delay_after
from holdfast.node.machine.containers import (
    STATUS_UNKNOWN,
    UNKNOWN_CODE,
    ContainerRecord,
    Ended,
    Stage,
    fingerprint,
)
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import Course, Shell
from holdfast.runtime.interface import ANNOTATION_HASH, Container, ContainerState, Sandbox

LOST = (
    "The container could not be located when the pod was deleted.  The container used to be Running"
)


def adopt(
    pod: core.Pod,
    sandboxes: Sequence[Sandbox],
    containers: Sequence[Container],
    now: float,
    crash_max_s: float = CRASH_MAX_S,
    crash_first_s: float = CRASH_FIRST_S,
) -> PodMachine:
    """The machine of a pod that may have left things on this node.

    sandboxes and containers: all with the pod's uid, with addresses, times and exit codes.
    crash_max_s, crash_first_s: see PodMachine. Send the machine PodChanged next: what is missing
    follows from its state.
    """
    machine = PodMachine(resizing.recalled_whole(pod), now, crash_max_s, crash_first_s)
    for condition in pod.status.conditions:
        if condition.type in OF_NODES:
            since = condition.lastTransitionTime.seconds
            machine.conditions[condition.type] = (condition.status, since)
    statuses = {
        found.name: found
        for found in (
            *pod.status.initContainerStatuses,
            *pod.status.containerStatuses,
            *pod.status.ephemeralContainerStatuses,
        )
    }
    _adopt_sandbox(machine, sandboxes)
    for record in machine.records():
        mine = sorted(
            (found for found in containers if found.name == record.name),
            key=lambda found: found.attempt,
        )
        _adopt_container(machine, record, mine, statuses.get(record.name), now)
    lost = [
        record
        for record in machine.containers
        if not record.id and record.ended is None and _ran(statuses.get(record.name))
    ]
    if machine.course is Course.LIVE and any(map(_has_run, machine.containers)):
        # Its init containers did their work once, though their remains may be gone.
        for record in machine.inits:
            if not (record.done or record.sidecar) and machine.shell is Shell.READY:
                record.note_end(Ended("", 0, "Completed", "", 0.0, 0.0))
                record.stage = Stage.STOPPED
        machine.reached = len(machine.inits)
    else:
        begun = [number for number, record in enumerate(machine.inits) if _has_run(record)]
        machine.reached = max(begun, default=0)
    for record in lost:  # after all: what they left is gone, and so is the init containers' work
        record.note_end(Ended("", UNKNOWN_CODE, STATUS_UNKNOWN, LOST, 0.0, 0.0))
    return machine


def _ran(status: core.ContainerStatus | None) -> bool:
    """Whether a container ran when the cluster last heard of it."""
    return status is not None and status.state.HasField("running")


def _has_run(record: ContainerRecord) -> bool:
    return record.stage is Stage.RUNNING or record.ended is not None


def _adopt_sandbox(machine: PodMachine, sandboxes: Sequence[Sandbox]) -> None:
    if not sandboxes:
        return
    newest = max(sandboxes, key=lambda found: found.attempt)
    machine.sandbox_attempt = newest.attempt
    machine.sandbox_id, machine.ip = newest.id, newest.ip
    if newest.ready:
        machine.shell = Shell.READY
    elif machine.course is Course.LIVE:
        machine.shell = Shell.DEAD


def _adopt_container(
    machine: PodMachine,
    record: ContainerRecord,
    mine: Sequence[Container],
    status: core.ContainerStatus | None,
    now: float,
) -> None:
    if status is not None:
        record.spec = resizing.recalled(record.spec, status)
    if status is not None and status.containerID:
        record.restarts = status.restartCount
        record.attempt = status.restartCount + 1
    if not mine:
        if record.target is not None and status is not None and status.containerID:
            _recall(record, status)
        return
    ended = [
        found for found in mine if found.state is ContainerState.EXITED and not _was_cut_off(found)
    ]
    for found in ended[-2:]:
        record.note_end(_ended(found))
    newest = mine[-1]
    record.attempt = newest.attempt
    record.crash_delay_s = crash_delay_after(
        newest.attempt, record.crash_max_s, record.crash_first_s
    )
    if newest.state is ContainerState.RUNNING:
        _adopt_running(record, newest, status)
    elif newest.state is ContainerState.EXITED and not _was_cut_off(newest):
        record.id, record.image_ref = newest.id, newest.image_ref
        record.restarts = newest.attempt
        if machine.course is Course.LIVE and not machine.pod.metadata.HasField("deletionTimestamp"):
            restarts.after_end(record, machine.pod, now)
        else:
            record.stage = Stage.STOPPED
    else:
        # Created and never started: the agent ended in between. The next attempt replaces it.
        record.attempt = newest.attempt + 1


def _was_cut_off(found: Container) -> bool:
    """Whether its start was given up, in containerd's words, with the agent that had asked for it:
    that says nothing about the container."""
    return not found.started_at and "context canceled" in found.message


def _recall(record: ContainerRecord, status: core.ContainerStatus) -> None:
    """An ephemeral container of which nothing is left has had its one run all the same."""
    ended = status.state.terminated
    identity = status.containerID.rpartition("/")[2]
    reason = ended.reason or "ContainerStatusUnknown"
    times = (float(ended.startedAt.seconds), float(ended.finishedAt.seconds))
    record.note_end(Ended(identity, ended.exitCode, reason, ended.message, *times))
    record.restarts, record.stage = 0, Stage.STOPPED


def _adopt_running(
    record: ContainerRecord, found: Container, status: core.ContainerStatus | None
) -> None:
    record.stage = Stage.RUNNING
    record.restarts = found.attempt
    record.id, record.image_ref, record.started_at = found.id, found.image_ref, found.started_at
    if status is not None and status.containerID.endswith(found.id):
        noting.begin_probes(record, started=status.started, ready=status.ready)
    else:
        noting.begin_probes(record)
    wanted = found.annotations.get(ANNOTATION_HASH)
    record.replace = wanted is not None and wanted != fingerprint(record.spec)


def _ended(found: Container) -> Ended:
    return Ended(
        found.id,
        found.exit_code,
        found.reason,
        found.message,
        found.started_at,
        found.finished_at,
    )
