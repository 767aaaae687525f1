"""Write a node's pod statuses, final pod deletions and Events in batches.

One batch at a time goes over the node's session, its stream to the control plane. Whatever
accumulates meanwhile goes into the next, with only the latest status of each pod. Statuses and
deletions are level-triggered: a failed one is rebuilt and retried with backoff. Events are sent in
the same batches.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Protocol

import structlog

from holdfast.api.client import Outcome, Write, WriteVerb
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.event_correlator import EventWrite
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.readiness import pod_finished
from holdfast.node.machine import status
from holdfast.node.machine.backoff import RetryBackoff
from holdfast.node.machine.instructions import AnyPodEvent
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.timers import TimerHeap
from holdfast.node.uplink.recorder import NodeEventRecorder

GATHER_S = 0.01
"""How long a status waits for others to batch with."""
STARTING_S = 0.5
"""How long a ContainerCreating status waits, in case the pod starts running first."""
EVENTS_S = 1.0
"""How long an Event waits for others to batch with."""
WRITES_MAX = 200
"""The most statuses in one batch, and also the most deletions."""

log = structlog.get_logger()


class BatchSender(Protocol):
    """Sends batches of writes. The node's session implements this."""

    async def batch(self, writes: Sequence[Write]) -> list[Outcome]: ...


class StatusWriter:
    """Batches one node's writes. Its methods are synchronous, and sending runs in a task.

    Each `machine` argument is a pod's state machine, from which the pod's status is built.
    """

    def __init__(
        self,
        timers: TimerHeap,
        recorder: NodeEventRecorder,
        host_ip: str,
        on_pod_gone: Callable[[str], None],
        additional_host_ips: tuple[str, ...] = (),
    ) -> None:
        """`on_pod_gone` receives the UID of a pod whose API object turns out not to exist."""
        self.host_ip = host_ip
        self._additional_host_ips = additional_host_ips
        self._sender: BatchSender | None = None
        self._on_static_pod_changed: Callable[[], None] = lambda: None
        self._timers = timers
        self._recorder = recorder
        self._on_gone = on_pod_gone
        # By pod UID: statuses to write with their due times, deletions, and the last status sent.
        self._statuses: dict[str, tuple[float, PodMachine]] = {}
        self._deletes: dict[str, PodMachine] = {}
        self._sent: dict[str, bytes] = {}
        self._unverified: set[str] = set()  # the pods that `resend` skipped, until their next write
        self._retry = RetryBackoff(0.2, 5.0)
        self._armed_for = 0.0  # when the next batch is scheduled, or 0.0 if none is
        self._task: asyncio.Task[None] | None = None
        self._stopped = False

    def connect(
        self, sender: BatchSender | None, mirrored: Callable[[], None] = lambda: None
    ) -> None:
        """Send batches through `sender` from now on, or hold them back if it is None.

        The writer outlives each connection to the control plane, so every new connection calls
        this. `mirrored` is called when a static pod changes, so that its mirror pod can be updated.
        """
        self._sender, self._on_static_pod_changed = sender, mirrored

    def changed(self, machine: PodMachine) -> None:
        """Queue a status write for a pod whose status may have changed."""
        machine.clear_dirty()
        if mirrors.is_static(machine.pod):
            self._on_static_pod_changed()
            return
        wait_s = STARTING_S if status.is_starting(machine) else GATHER_S
        due_at = self._timers.now() + wait_s
        queued = self._statuses.get(machine.uid)
        if queued is None or queued[0] > due_at:
            self._statuses[machine.uid] = (due_at, machine)
            self._arm(due_at)

    def delete(self, machine: PodMachine) -> None:
        """Queue the deletion of the API object of a pod that is fully cleaned up."""
        if mirrors.is_static(machine.pod):  # A static pod has no API object.
            self._timers.at(self._timers.now(), self._on_gone, machine.uid)
            self._timers.at(self._timers.now(), self._on_static_pod_changed)
            return
        if self._needs_final_status(machine):  # It goes in the same batch, before the deletion.
            self._statuses[machine.uid] = (0.0, machine)
        self._deletes[machine.uid] = machine
        self._arm(self._timers.now())

    def record(self, machine: PodMachine, event: AnyPodEvent) -> None:
        """Record an Event about a pod, subject to the rate limit."""
        now = self._timers.now()
        if self._recorder.record_for_pod(machine.pod, event, now) and len(self._recorder) == 1:
            self._arm(now + EVENTS_S)

    def record_about(self, involved_object: core.ObjectReference, event: AnyPodEvent) -> None:
        """Record an Event about any object."""
        now = self._timers.now()
        if self._recorder.record(involved_object, event, now) and len(self._recorder) == 1:
            self._arm(now + EVENTS_S)

    @property
    def is_behind(self) -> bool:
        """Whether statuses or deletions are queued, or a batch is in flight."""
        return bool(self._statuses or self._deletes or self._task is not None)

    def forget(self, uid: str) -> None:
        """Drop all state for a pod that is gone."""
        self._sent.pop(uid, None)
        self._unverified.discard(uid)
        self._statuses.pop(uid, None)
        self._deletes.pop(uid, None)

    def resend(self, machines: list[PodMachine]) -> None:
        """Send the statuses again that the control plane has missed or changed.

        A pod is skipped if the watch shows the status that was last sent. The watch may be behind,
        so pass its later updates to `verify`.
        """
        self._retry.clear()
        for machine in machines:
            if self._is_stored(machine):
                self._unverified.add(machine.uid)
            else:
                self.repeat(machine)
        self._arm_next()

    def verify(self, machine: PodMachine) -> None:
        """Handle a pod's update from the watch: resend a skipped status that turns out changed."""
        if machine.uid in self._unverified and not self._is_stored(machine):
            self.repeat(machine)

    def _is_stored(self, machine: PodMachine) -> bool:
        """Return whether the watched pod has the status that was last sent."""
        data = self._sent.get(machine.uid)
        if data is None:
            return False
        sent = core.PodStatus.FromString(data)
        scheduled = condition(sent.conditions, "PodScheduled")
        if scheduled is not None and sent.observedGeneration:  # as the control plane stores it
            scheduled.observedGeneration = sent.observedGeneration
        return sent == machine.pod.status

    def repeat(self, machine: PodMachine) -> None:
        """Send a pod's status again, even if it has not changed."""
        self._sent.pop(machine.uid, None)
        self._unverified.discard(machine.uid)
        self.changed(machine)

    async def stop(self) -> None:
        """Stop sending, and wait for the batch in flight."""
        self._stopped = True
        if self._task is not None:
            await asyncio.gather(self._task, return_exceptions=True)

    def _arm(self, when: float) -> None:
        """Schedule the next batch for `when`, unless one is in flight or scheduled earlier."""
        when = max(when, self._retry.at)
        if self._task is None and (self._armed_for == 0.0 or when < self._armed_for):
            self._armed_for = when
            self._timers.at(when, self._fire, when)

    def _fire(self, when: float) -> None:
        if when == self._armed_for and self._task is None and not self._stopped:
            self._armed_for = 0.0
            self._task = asyncio.get_running_loop().create_task(self._send())

    async def _send(self) -> None:
        event_writes: list[EventWrite] = []
        try:
            statuses, deletes = self._take_statuses(), self._take_deletes()
            writes = [write for _, write in (*statuses, *deletes)]
            event_writes = self._recorder.take(self._timers.now())
            writes += [_event_write(entry) for entry in event_writes]
            if writes:
                if self._sender is None:
                    raise ApiError(Reason.UNAVAILABLE, "not connected to a control node yet")
                outcomes = await self._sender.batch(writes)
                self._handle_outcomes(statuses, deletes, outcomes)
                now = self._timers.now()
                event_outcomes = outcomes[len(statuses) + len(deletes) :]
                for entry, outcome in zip(event_writes, event_outcomes, strict=False):
                    self._recorder.record_result(entry, outcome.error, now)
        except ApiError as error:
            for entry in event_writes:
                self._recorder.record_result(entry, error, self._timers.now())
            wait_s = self._retry.fail(self._timers.now())
            log.warning("writes not accepted", why=error.message, again_s=wait_s)
            self._put_back([*statuses, *deletes])
        finally:
            self._task = None
            self._arm_next()

    def _arm_next(self) -> None:
        times = [due_at for due_at, _ in self._statuses.values()]
        if self._deletes:
            times.append(0.0)
        if len(self._recorder):
            times.append(self._timers.now() + EVENTS_S)
        if times:
            self._arm(max(min(times), self._timers.now()))

    def _take_statuses(self) -> list[tuple[PodMachine, Write]]:
        """Take the statuses that are due and differ from the last ones sent."""
        now = self._timers.now()
        due = [machine for due_at, machine in self._statuses.values() if due_at <= now][:WRITES_MAX]
        writes = []
        for machine in due:
            del self._statuses[machine.uid]
            is_cleaning = machine.lifecycle in (PodLifecycle.CLEANING, PodLifecycle.GONE)
            if is_cleaning and not self._needs_final_status(machine):
                continue
            message = core.Pod()
            pod_status = message.status
            status.fill(pod_status, machine, self.host_ip, now, self._additional_host_ips)
            data = pod_status.SerializeToString(deterministic=True)
            if self._sent.get(machine.uid) != data:
                self._sent[machine.uid] = data
                self._unverified.discard(machine.uid)
                writes.append((machine, _status_write(machine, message)))
        return writes

    def _needs_final_status(self, machine: PodMachine) -> bool:
        """Return whether a pod that is being deleted needs one more status.

        It does if a finalizer holds its object, or if watchers would last see it running. A pod
        that was never reported as running is deleted without a status, which saves a write.
        """
        pod = machine.pod
        if machine.removed:
            return False
        sent = core.PodStatus.FromString(self._sent.get(machine.uid, b""))
        is_held = bool(pod.metadata.finalizers) and not pod_finished(pod)
        return is_held or _shows_running(pod.status) or _shows_running(sent)

    def _take_deletes(self) -> list[tuple[PodMachine, Write]]:
        due = list(self._deletes.values())[:WRITES_MAX]
        for machine in due:
            del self._deletes[machine.uid]
        return [(machine, _delete_write(machine)) for machine in due]

    def _handle_outcomes(
        self,
        statuses: list[tuple[PodMachine, Write]],
        deletes: list[tuple[PodMachine, Write]],
        outcomes: list[Outcome],
    ) -> None:
        retries: list[tuple[PodMachine, Write]] = []
        for item, outcome in zip((*statuses, *deletes), outcomes, strict=False):
            error, machine = outcome.error, item[0]
            if error is None:
                continue
            if error.reason is Reason.NOT_FOUND:
                self.forget(machine.uid)
                self._on_gone(machine.uid)
                continue
            log.warning("write rejected", pod=machine.pod.metadata.name, why=error.message)
            if error.reason is Reason.CONFLICT or item[1].verb is WriteVerb.DELETE:
                retries.append(item)
        if retries:
            self._retry.fail(self._timers.now())
            self._put_back(retries)
        else:
            self._retry.clear()

    def _put_back(self, items: list[tuple[PodMachine, Write]]) -> None:
        """Queue failed writes again."""
        for machine, write in items:
            if write.verb is WriteVerb.DELETE:
                self._deletes[machine.uid] = machine
            else:
                self._sent.pop(machine.uid, None)
                self._statuses.setdefault(machine.uid, (0.0, machine))


def _shows_running(pod_status: core.PodStatus) -> bool:
    containers = (*pod_status.initContainerStatuses, *pod_status.containerStatuses)
    return pod_status.phase == "Running" or any(
        container.state.HasField("running") for container in containers
    )


def _status_write(machine: PodMachine, message: core.Pod) -> Write:
    """Name a Pod that has only a status, and return its write."""
    meta, identity = machine.pod.metadata, message.metadata
    identity.namespace, identity.name = meta.namespace, meta.name
    return Write(WriteVerb.UPDATE, "pods", message=message, subresource="status", uid=meta.uid)


def _event_write(event_write: EventWrite) -> Write:
    verb = WriteVerb.UPDATE if event_write.is_update else WriteVerb.CREATE
    return Write(verb, "events", message=event_write.event)


def _delete_write(machine: PodMachine) -> Write:
    meta = machine.pod.metadata
    return Write(
        WriteVerb.DELETE,
        "pods",
        namespace=meta.namespace,
        name=meta.name,
        uid=meta.uid,
        grace_period_s=0,
    )
