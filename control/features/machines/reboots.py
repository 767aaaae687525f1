"""Decides the next step of the cluster's reboots.

    Pending -> Draining -> Stopping -> Rebooting -> Recovering -> Succeeded

At most one machine is between Draining and Recovering. Until Rebooting, a reboot can fail or go
back to Pending, which gives the node back. After that it has no time limit, so a machine or
workload that does not return stops all further reboots until a user cancels this one.

All state is in the Machine's status, from which the Node's marks and the machine's request follow.
Each write needs the revision that was read, so any leader can continue after any of them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.machines import machines, windows
from holdfast.api.features.machines.disruption import (
    BlockerReason,
    DisruptionBlocker,
    disruption_blocker,
)
from holdfast.api.features.machines.machines import MachineRequestPhase, RebootPhase
from holdfast.api.features.storagepool.disruption import stop_obstacle
from holdfast.api.machines.v1.machines_pb2 import Machine, MachineRequest, RebootSpec
from holdfast.api.objects import readiness, run_states
from holdfast.api.objects.labels import EXCLUDED_FOR_REBOOT, EXCLUDED_FROM_LOAD_BALANCERS
from holdfast.api.objects.storage import replicated
from holdfast.control.features.machines import pods
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node, Pod
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

JOBS_S = 600.0
"""How long a drain lets running Jobs finish."""
DRAIN_S = 1800.0
"""The time limit of Draining, and of Stopping."""
PATIENCE_S = 60.0
"""For how long into these phases a reboot waits out another machine's fault, rather than yield."""
TRAFFIC_S = 5.0
"""The time for addresses to move to other nodes, and for requests in flight to end."""
SETTLE_S = 10.0
"""The least time in Recovering, in which the gateway returns and old pod statuses are replaced."""
_AUTOMATIC = "automatic-"
"""The prefix of the IDs of the reboots that the operating system has asked for."""
_WRITES_MAX = 100
_QUEUED = DisruptionBlocker("Queued", "it waits for the reboots of other machines")
_WINDOW_CLOSED = DisruptionBlocker("WindowClosed", "it waits for a maintenance window")


class RebootFacts(NamedTuple):
    """What the leader knows beyond the stored objects."""

    leader: str
    replicated: bool = True
    """Whether the control nodes need a quorum, and can hand over leadership."""
    silent: Sequence[str] = ()
    """The control nodes that have not just reported to this leader."""
    hold: str = ""
    """Why no reboot may start, such as a running upgrade."""


@dataclass(frozen=True, slots=True)
class RebootStep:
    """The effects of one decision."""

    writes: Sequence[Intent] = ()
    evictions: Sequence[Pod] = ()
    """The pods that must go. If there are none, any eviction that still waits is cancelled."""
    ignores_budgets: bool = False
    hands_over: bool = False
    """Whether another control node must lead."""


class RebootPlanner:
    """Makes one decision from one state of the cluster."""

    def __init__(self, view: ClusterView, facts: RebootFacts, now: float) -> None:
        self._view = view
        self._facts = facts
        self._now = now
        self._entries: Sequence[CacheEntry[Machine]] = view.list(machines.RESOURCE)

    def next_step(self) -> RebootStep:
        """Return what to do now. Decide again after its writes, or else after a second."""
        if marks := [write for entry in self._entries for write in self._mark_node(entry.message)]:
            return RebootStep(marks[:_WRITES_MAX])
        involved = [each for each in self._entries if machines.involves_reboot(each.message)]
        active = next((each for each in involved if machines.is_rebooting(each.message)), None)
        step = self._advance(active) if active else RebootStep()
        writes, has_turn = list(step.writes), active is None
        idle = [each for each in involved if not machines.is_rebooting(each.message)]
        for entry in sorted(idle, key=self._place_in_queue):
            if len(writes) >= _WRITES_MAX:
                break
            if machines.has_open_reboot(entry.message):
                writes += self._start(entry, has_turn=has_turn)
                has_turn = False
            else:
                writes += self._while_idle(entry)
        return RebootStep(writes, step.evictions, step.ignores_budgets, step.hands_over)

    # Before a reboot starts.

    def _place_in_queue(self, entry: CacheEntry[Machine]) -> tuple[bool, ...]:
        machine = entry.message
        return (
            self._awaits_window(machine),
            not machines.is_ready(machine),
            bool(self._pool_blocker(entry.key.name)),  # Another reboot may repair the pool.
            *machines.reboot_order(machine, self._facts.leader),
        )

    def _while_idle(self, entry: CacheEntry[Machine]) -> list[Intent]:
        """Ask for the reboot that the operating system needs, at most once in each window."""
        last = entry.message.status.reboot
        if last.phase == RebootPhase.PENDING:
            return self._record(entry, RebootPhase.CANCELLED, "Cancelled", "it was cancelled")
        opened_at = self._window_opened_at
        if opened_at is None or opened_at <= last.lastTransitionTime.seconds <= self._now:
            return []
        new = entry.copy_message()
        new.spec.reboot.CopyFrom(RebootSpec(id=f"{_AUTOMATIC}{int(self._now)}", inWindow=True))
        return [Intent.update_of(entry, new)]

    def _start(self, entry: CacheEntry[Machine], *, has_turn: bool) -> list[Intent]:
        machine, wanted = entry.message, entry.message.spec.reboot
        is_automatic = wanted.inWindow and wanted.id.startswith(_AUTOMATIC)
        if is_automatic and not machines.needs_reboot(machine):
            return self._record(entry, RebootPhase.CANCELLED, "NotNeeded", "it is no longer needed")
        if not machine.status.managed:
            return self._record(entry, RebootPhase.FAILED, "NotManaged", machines.NOT_MANAGED)
        if self._awaits_window(machine):
            return self._record(entry, RebootPhase.PENDING, *_WINDOW_CLOSED)
        if not has_turn:
            return self._record(entry, RebootPhase.PENDING, *_QUEUED)
        if self._facts.hold:
            return self._record(entry, RebootPhase.PENDING, "Held", self._facts.hold)
        if blocker := self._blocker(machine):
            is_final = blocker.reason == BlockerReason.QUORUM
            return self._record(
                entry, RebootPhase.FAILED if is_final else RebootPhase.PENDING, *blocker
            )
        if loss := self._loss(machine):
            return self._record(entry, RebootPhase.FAILED, *loss)
        return self._record(entry, RebootPhase.DRAINING, "Started", "the drain has started")

    # From the drain to the recovery.

    def _advance(self, entry: CacheEntry[Machine]) -> RebootStep:
        machine, reboot = entry.message, entry.message.status.reboot
        # If the clock has gone back, no wait lasts until it has caught up.
        elapsed_s = abs(self._now - reboot.lastTransitionTime.seconds)
        if reboot.phase == RebootPhase.REBOOTING:
            return RebootStep(self._reboot(entry, elapsed_s))
        if not machine.spec.reboot.id:
            return self._step(entry, RebootPhase.CANCELLED, "Cancelled", "it was cancelled")
        if reboot.phase == RebootPhase.RECOVERING:
            return RebootStep(self._recover(entry, elapsed_s))
        if blocker := self._blocker(machine):
            phase = reboot.phase if elapsed_s < PATIENCE_S else RebootPhase.PENDING
            return self._step(entry, phase, *blocker)
        if elapsed_s >= DRAIN_S:
            message = f"the drain did not end in {DRAIN_S / 60:.0f} minutes: {reboot.message}"
            return self._step(entry, RebootPhase.FAILED, "DrainTimedOut", message)
        if loss := self._loss(machine):
            return self._step(entry, RebootPhase.FAILED, *loss)
        if entry.key.name == self._facts.leader and self._can_hand_over():
            message = "it hands over the leadership"
            return RebootStep(self._record(entry, reboot.phase, "Leader", message), hands_over=True)
        if reboot.phase == RebootPhase.DRAINING:
            return self._drain(entry, elapsed_s)
        return self._stop(entry, elapsed_s)

    def _drain(self, entry: CacheEntry[Machine], elapsed_s: float) -> RebootStep:
        """Move what can move. The rest keeps running until all of it may stop at once."""
        machine, view, phase = entry.message, self._view, RebootPhase.DRAINING
        remaining, force = self._pods_to_stop(machine), machine.spec.reboot.force
        if self._awaits_window(machine):
            if machine.status.reboot.reason != "DisruptionBudget":
                return self._step(entry, RebootPhase.PENDING, *_WINDOW_CLOSED)
            message = f"the maintenance window has closed: {machine.status.reboot.message}"
            return self._step(entry, RebootPhase.FAILED, "DrainTimedOut", message)
        jobs = [pod for pod in remaining if pods.owner_kind(pod) == "Job"]
        if jobs and elapsed_s < JOBS_S and not force:
            return self._step(entry, phase, "Jobs", f"it lets {pods.format_pods(jobs)} finish")
        others = [node for node in self._other_ready_nodes(machine) if not node.spec.unschedulable]
        if movable := [pod for pod in remaining if pods.can_move(view, pod, others)]:
            return self._evict(entry, movable, ignores_budgets=False)
        if not force and (denial := pods.budget_denial(view, remaining, self._now)):
            return self._step(entry, phase, "DisruptionBudget", denial)
        return self._step(entry, RebootPhase.STOPPING, "Traffic", "traffic leaves the machine")

    def _stop(self, entry: CacheEntry[Machine], elapsed_s: float) -> RebootStep:
        """Stop what cannot move. A Compose service's pod stays, for the files outside volumes."""
        if elapsed_s < TRAFFIC_S:
            return RebootStep()
        view, phase, force = self._view, RebootPhase.STOPPING, entry.message.spec.reboot.force
        if not (remaining := self._pods_to_stop(entry.message)):
            return self._step(entry, RebootPhase.REBOOTING, "Requested", "the machine reboots")
        running = [pod for pod in remaining if not run_states.is_halted(pod)]
        if kept := [pod for pod in running if pods.hands_files_on(view, pod)]:
            if not force and (denial := pods.budget_denial(view, kept, self._now)):
                return self._step(entry, phase, "DisruptionBudget", denial)
            return RebootStep([pods.stop_intent(view, pod) for pod in kept[:_WRITES_MAX]])
        if running:
            return self._evict(entry, running, ignores_budgets=force)
        return self._step(entry, phase, "Stopping", f"it stops {pods.format_pods(remaining)}")

    def _evict(
        self, entry: CacheEntry[Machine], leaving: Sequence[Pod], *, ignores_budgets: bool
    ) -> RebootStep:
        reason, message = "Evicting", f"it evicts {pods.format_pods(leaving)}"
        if not ignores_budgets and (denial := pods.budget_denial(self._view, leaving, self._now)):
            reason, message = "DisruptionBudget", denial
        writes = self._record(entry, entry.message.status.reboot.phase, reason, message)
        return RebootStep(writes, leaving, ignores_budgets)

    def _reboot(self, entry: CacheEntry[Machine], elapsed_s: float) -> list[Intent]:
        machine = entry.message
        reboot, result = machine.status.reboot, machine.status.result
        request = MachineRequest(
            id=f"reboot-{reboot.lastTransitionTime.seconds}-{reboot.id}",
            action=machines.REBOOT,
            disruptive=True,
            creationTime=reboot.lastTransitionTime,
        )
        outcome = result.phase if result.id == request.id else ""
        if outcome == MachineRequestPhase.FAILED:
            return self._record(entry, RebootPhase.FAILED, result.reason, result.message)
        if outcome == MachineRequestPhase.SUCCEEDED and machines.is_ready(machine):
            return self._record(entry, RebootPhase.RECOVERING, "Returned", "the machine is back")
        new, is_requested = entry.copy_message(), machine.spec.request.id == request.id
        if machine.spec.reboot.id:
            new.spec.request.CopyFrom(request)
            return [] if is_requested else [Intent.update_of(entry, new)]
        if not is_requested:
            return self._record(entry, RebootPhase.CANCELLED, "Cancelled", "it was cancelled")
        if machines.is_ready(machine) and elapsed_s < machines.OVERDUE_S:
            return []  # It may have the request already, so no other machine may take its turn.
        new.spec.ClearField("request")
        return [Intent.update_of(entry, new)]

    def _recover(self, entry: CacheEntry[Machine], elapsed_s: float) -> list[Intent]:
        machine, phase = entry.message, RebootPhase.RECOVERING
        if not machines.is_ready(machine):
            return self._record(entry, phase, "NotReady", "the machine is not ready")
        if shortfall := pods.shortfall(self._view, machine.status.reboot.workloads):
            return self._record(entry, phase, "Workloads", shortfall)
        if elapsed_s < SETTLE_S:
            return []
        return self._record(entry, RebootPhase.SUCCEEDED, "Rebooted", "the machine has rebooted")

    # Questions about the cluster.

    @cached_property
    def _nodes(self) -> list[Node]:
        return [entry.message for entry in self._view.list("nodes")]

    @cached_property
    def _window_opened_at(self) -> float | None:
        leader = self._view.get(machines.RESOURCE, "", self._facts.leader)
        if leader and leader.message.status.clockOffsetSeconds:
            return None  # The leader does not know the time of day.
        stored = (entry.message for entry in self._view.list(machines.WINDOWS))
        return windows.open_since(stored, self._now)

    def _awaits_window(self, machine: Machine) -> bool:
        return machine.spec.reboot.inWindow and self._window_opened_at is None

    def _other_ready_nodes(self, machine: Machine) -> list[Node]:
        others = (node for node in self._nodes if node.metadata.name != machine.metadata.name)
        return [node for node in others if readiness.node_ready(node)]

    def _can_hand_over(self) -> bool:
        controls = sum(machines.CONTROL in each.message.status.roles for each in self._entries)
        return self._facts.replicated and controls > 1

    def _blocker(self, machine: Machine) -> DisruptionBlocker | None:
        name, facts = machine.metadata.name, self._facts
        if down := (facts.silent if machines.is_ready(machine) else [name]):
            return DisruptionBlocker(BlockerReason.MACHINE_DOWN, f"machine {down[0]} is not ready")
        if machines.has_open_request(machine):
            message = f"the machine has yet to finish the action {machine.spec.request.action}"
            return DisruptionBlocker(BlockerReason.OTHER_DISRUPTION, message)
        stored = [entry.message for entry in self._entries]
        needs_quorum = facts.replicated and not machine.spec.reboot.force
        blocker = disruption_blocker(name, stored, self._nodes, replicated=needs_quorum)
        return blocker or self._pool_blocker(name)

    def _pool_blocker(self, name: str) -> DisruptionBlocker | None:
        pool = self._view.get(*replicated.POOL_KEY)
        obstacle = stop_obstacle(pool.message, name, self._nodes) if pool else ""
        return DisruptionBlocker(BlockerReason.STORAGE_POOL, obstacle) if obstacle else None

    def _loss(self, machine: Machine) -> DisruptionBlocker | None:
        """Return the pods that the reboot would destroy for good, unless it is forced."""
        evictable = filter(pods.is_evictable, self._pods_on(machine))
        lost = [pod for pod in evictable if readiness.pod_active(pod) and not pods.owner_kind(pod)]
        if not lost or machine.spec.reboot.force:
            return None
        message = f"no controller would replace {pods.format_pods(lost)}"
        return DisruptionBlocker("PodsWithoutController", message)

    def _pods_on(self, machine: Machine) -> list[Pod]:
        is_node = machines.NODE in machine.status.roles
        return pods.running_on(self._view, machine.metadata.name) if is_node else []

    def _pods_to_stop(self, machine: Machine) -> list[Pod]:
        """Leave out the pods that came in this phase: they ignore the cordon, and would again."""
        began_at = machine.status.reboot.lastTransitionTime.seconds
        return [
            pod
            for pod in filter(pods.is_evictable, self._pods_on(machine))
            if not began_at < pod.metadata.creationTimestamp.seconds <= self._now
        ]

    # Writes.

    def _mark_node(self, machine: Machine) -> list[Intent]:
        """Cordon the Node and take it out of load balancers as the phase asks, or undo that.

        A cordon or label that was there before belongs to a user, and stays.
        """
        entry = self._view.get("nodes", "", machine.metadata.name)
        phase = machine.status.reboot.phase if machines.NODE in machine.status.roles else ""
        if entry is None or not (
            phase in machines.CORDONED_PHASES or machines.is_marked(entry.message)
        ):
            return []
        node: Node = entry.copy_message()
        labels, annotations = node.metadata.labels, node.metadata.annotations
        if phase not in machines.CORDONED_PHASES:
            if machines.CORDONED_FOR in annotations:
                del annotations[machines.CORDONED_FOR]
                node.spec.ClearField("unschedulable")
        elif not node.spec.unschedulable:
            node.spec.unschedulable, annotations[machines.CORDONED_FOR] = True, "reboot"
        if phase not in (RebootPhase.STOPPING, RebootPhase.REBOOTING):
            if labels.get(EXCLUDED_FROM_LOAD_BALANCERS) == EXCLUDED_FOR_REBOOT:
                del labels[EXCLUDED_FROM_LOAD_BALANCERS]
        elif EXCLUDED_FROM_LOAD_BALANCERS not in labels and self._other_ready_nodes(machine):
            labels[EXCLUDED_FROM_LOAD_BALANCERS] = EXCLUDED_FOR_REBOOT
        return [] if node == entry.message else [Intent.update_of(entry, node)]

    def _step(self, entry: CacheEntry[Machine], phase: str, reason: str, text: str) -> RebootStep:
        return RebootStep(self._record(entry, phase, reason, text))

    def _record(
        self, entry: CacheEntry[Machine], phase: str, reason: str, message: str
    ) -> list[Intent]:
        """Return the write of the reboot's status, or nothing if that is unchanged."""
        machine, old = entry.message, entry.message.status.reboot
        reboot_id = old.id if machines.is_rebooting(machine) else machine.spec.reboot.id or old.id
        if (old.id, old.phase, old.reason, old.message) == (reboot_id, phase, reason, message):
            return []
        new = entry.copy_message()
        reboot = new.status.reboot
        reboot.id, reboot.phase, reboot.reason, reboot.message = reboot_id, phase, reason, message
        was_in_line = old.reason in (_QUEUED.reason, _WINDOW_CLOSED.reason)
        if (old.id, old.phase) != (reboot_id, phase) or was_in_line:
            reboot.lastTransitionTime.seconds = int(self._now)
        if not machines.is_rebooting(new):
            del reboot.workloads[:]
        elif not machines.is_rebooting(machine):
            reboot.workloads.extend(pods.workloads_of(self._view, self._pods_on(machine)))
        return [Intent.update_of(entry, new, "status")]
