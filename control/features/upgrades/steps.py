"""Decides the next step of a ClusterUpgrade.

All state is in the ClusterUpgrade and the Machines, so any leader can go on from any point. A step
is a new status and some machines' requests, which must be written atomically. These rules hold:

- No machine switches before all have staged the release, and each control node has a backup.
- A switch starts only when no other is open, and, on the way up, all machines are ready.
- On the way up, the control nodes precede the nodes. On the way back, they follow them.
- The members of the storage pool switch one at a time.
- After a failure, nothing starts until the administrator begins another round. A round is one value
  of the spec's action and attempt, and only the results of its own requests count.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.machines.disruption import BlockerReason, disruption_blocker
from holdfast.api.features.machines.machines import (
    MachineRequestPhase,
    UpgradeTask,
    has_open_request,
    is_ready,
    is_rebooting,
)
from holdfast.api.features.storagepool import disruption as pool_disruption
from holdfast.api.features.upgrades import plan, upgrades
from holdfast.api.features.upgrades.upgrades import UpgradeAction, UpgradePhase
from holdfast.api.machines.v1.machines_pb2 import Machine, MachineRequest
from holdfast.api.messages import copy_of
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
    from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade, ClusterUpgradeStatus

STAGING_MAX = 20
"""How many machines download the package at the same time."""
_NAMES_MAX = 10
_ACTIVITIES = {
    UpgradeTask.STAGE: "unpacking the release on",
    UpgradeTask.BACK_UP: "saving a backup on",
    UpgradeTask.SWITCH: "restarting the programs on",
}


class UpgradeFacts(NamedTuple):
    """The cluster as the leader sees it."""

    cluster_id: str
    data_format: int
    leader: str
    machines: Sequence[Machine]
    """The control nodes' Machines are enough for an upgrade that is not active."""
    nodes: Sequence[Node]
    now: float


class UpgradeStep(NamedTuple):
    """What to write."""

    status: ClusterUpgradeStatus
    requests: dict[str, MachineRequest | None]
    """By machine, its new request, or None to withdraw the one that it has."""


def next_step(
    upgrade: ClusterUpgrade, facts: UpgradeFacts, pool: StoragePool | None = None
) -> UpgradeStep:
    """Return the next step of the latest upgrade."""
    decision = _StepDecision(upgrade, facts, pool)
    if not upgrades.is_closed(upgrade):
        decision.decide()
    status = decision.status
    if decision.requests or (status.phase, status.observedGeneration) != (
        upgrade.status.phase,
        upgrade.status.observedGeneration,
    ):
        status.lastProgressTime.seconds = int(facts.now)
    return UpgradeStep(status, decision.requests)


def superseded(upgrade: ClusterUpgrade, successor: str) -> ClusterUpgradeStatus:
    """Return the last status of an upgrade that is still open when a later one starts."""
    status = copy_of(upgrade.status)
    if status.phase == UpgradePhase.UPGRADED and not upgrades.raises_format(upgrade):
        status.phase = UpgradePhase.FINISHED
    else:
        status.phase, status.reason = UpgradePhase.ABANDONED, "Superseded"
    status.message = f"{successor} has taken its place"
    return status


def _names(machines: Sequence[Machine]) -> list[str]:
    return [machine.metadata.name for machine in machines]


class _StepDecision:
    """Builds one step in `status` and `requests`."""

    def __init__(
        self, upgrade: ClusterUpgrade, facts: UpgradeFacts, pool: StoragePool | None
    ) -> None:
        self.status = copy_of(upgrade.status)
        self.requests: dict[str, MachineRequest | None] = {}
        self._upgrade, self._spec, self._facts = upgrade, upgrade.spec, facts
        self._pool = pool
        self._round = f"{upgrade.metadata.uid}/{upgrade.spec.action}/{upgrade.spec.attempt}"
        self._is_rollback = upgrade.spec.action == UpgradeAction.ROLL_BACK
        self._machines = plan.in_order(upgrade.spec, facts.machines, facts.leader)
        self._controls = list(filter(plan.is_control, self._machines))
        self._busy = [
            machine
            for machine in facts.machines
            if machine.spec.request.action in _ACTIVITIES and has_open_request(machine)
        ]

    def decide(self) -> None:
        spec, status = self._spec, self.status
        status.observedGeneration = self._upgrade.metadata.generation
        if spec.clusterID != self._facts.cluster_id:
            self._abandon(
                "OtherCluster", "it belongs to the cluster that this one was restored from"
            )
        elif not upgrades.is_active(self._upgrade):
            if self._is_overtaken():
                self._abandon("Superseded", "the control nodes got another release by other means")
        elif spec.action == UpgradeAction.FINISH:
            self._finish()
        elif not self._controls:
            self._set(status.phase or UpgradePhase.STAGING, "waiting for the machines to report")
        else:
            self._record_start()
            self._advance()

    def _is_overtaken(self) -> bool:
        """Return whether all control nodes run neither the new release nor their previous one."""
        for machine in self._controls:
            previous = upgrades.previous_release(self.status, machine.metadata.name)
            if machine.status.currentRelease in (self._spec.release, previous):
                return False
        return bool(self._controls)

    def _abandon(self, reason: str, message: str) -> None:
        self.requests = dict.fromkeys(_names(self._busy))
        self._set(UpgradePhase.ABANDONED, message, reason)

    def _finish(self) -> None:
        number = self._facts.data_format
        if number >= self._spec.dataFormat:
            self._set(UpgradePhase.FINISHED, f"the cluster writes data format {number}")
        else:
            message = f"waiting for all control nodes to offer data format {self._spec.dataFormat}"
            self._set(UpgradePhase.UPGRADED, message, "FormatPending")

    def _record_start(self) -> None:
        status = self.status
        if not status.previousDataFormat:
            before = {
                each.metadata.name: each.status.currentRelease for each in self._facts.machines
            }
            status.previousDataFormat = self._facts.data_format
            status.previousRelease = Counter(before.values()).most_common(1)[0][0]
            status.otherPreviousReleases.update(
                {name: old for name, old in before.items() if old != status.previousRelease}
            )

    def _advance(self) -> None:
        included = set(_names(self._machines))
        self.requests = dict.fromkeys(name for name in _names(self._busy) if name not in included)
        self._busy = [each for each in self._busy if each.metadata.name in included]
        # A switch is never withdrawn otherwise, because the machine may have begun it already.
        switching = [each for each in self._busy if each.spec.request.disruptive]
        upgraded = [each for each in self._machines if plan.runs(each, self._spec.release)]
        self.status.totalMachines = len(included)
        self.status.upgradedMachines = len(set(_names(upgraded)) - set(_names(switching)))
        failed = [each for each in self._machines if self._ended(each, MachineRequestPhase.FAILED)]
        if switching:
            self._report_work(UpgradeTask.SWITCH, switching)
        elif failed:
            result = failed[0].status.result
            self._fail(failed[0], result.reason, f"on {failed[0].metadata.name}, {result.message}")
        elif self._is_rollback:
            self._go_back()
        else:
            self._go_up()

    def _fail(self, machine: Machine, reason: str, message: str) -> None:
        self.requests.update(dict.fromkeys(_names(self._busy)))
        self._set(UpgradePhase.FAILED, message, reason, [machine])

    def _go_up(self) -> None:
        spec, status = self._spec, self.status
        pending = [each for each in self._machines if not plan.runs(each, spec.release)]
        for machine in filter(is_ready, pending):
            if obstacle := plan.why_unable(spec, machine):
                self._fail(machine, "CannotUpgrade", obstacle)
                return
        staging = _names(
            [each for each in self._busy if each.spec.request.action == UpgradeTask.STAGE]
        )
        if unstaged := [
            each
            for each in pending
            if spec.release not in each.status.installedReleases or each.metadata.name in staging
        ]:
            self._prepare(UpgradeTask.STAGE, unstaged, STAGING_MAX)
            return
        if pending and not status.backupFile:
            unsaved = [
                each for each in self._controls if not self._has_done(each, UpgradeTask.BACK_UP)
            ]
            if unsaved:
                self._prepare(UpgradeTask.BACK_UP, unsaved, 1)
                return
            status.backupFile = upgrades.backup_file(self._upgrade.metadata.name)
        if down := [each for each in self._machines if not is_ready(each)]:
            self._report_work(UpgradeTask.SWITCH, down)
        elif pending:
            self._switch(pending)
        else:
            skipped = sorted(set(spec.skippedMachines) - set(_names(self._controls)))
            others = f" except {join_first(skipped, 3)}" if skipped else ""
            self._set(UpgradePhase.UPGRADED, f"all machines{others} run {spec.release}")

    def _go_back(self) -> None:
        self.requests.update(dict.fromkeys(_names(self._busy)))
        new = self._spec.release
        pending = [
            each
            for each in self._machines
            if new in plan.releases_of(each) and self._target(each) != new
        ]
        if pending:
            self._switch(sorted(pending, key=plan.is_control))
        else:
            self._set(UpgradePhase.ROLLED_BACK, "the machines run the release that they ran before")

    def _prepare(self, task: UpgradeTask, pending: Sequence[Machine], open_max: int) -> None:
        """Hand out a task that interrupts nothing."""
        free = [
            each
            for each in pending
            if is_ready(each)
            and not (has_open_request(each) or is_rebooting(each) or self._has_done(each, task))
        ]
        starting = free[: max(0, open_max - len(self._busy))]
        for machine in starting:
            self._request(machine, task)
        self._report_work(task, [*self._busy, *starting] or pending)

    def _switch(self, pending: Sequence[Machine]) -> None:
        """Switch the first control node or the first few nodes, if the cluster can spare them."""
        first, task = pending[0], UpgradeTask.SWITCH
        if unconfirmed := [each for each in pending if self._has_done(each, task)]:
            self._report_work(task, unconfirmed)
            return
        skipped = set(self._spec.skippedMachines)
        nodes = (node for node in self._facts.nodes if node.metadata.name not in skipped)
        # No name is exempt, because the machine itself must not be rebooting either. Two control
        # nodes accept the short loss of their quorum, as a single one does.
        blocker = disruption_blocker("", self._machines, nodes, replicated=False)
        # Unready machines may be the reason for a rollback. A control node still checks by itself
        # that the others respond before it restarts.
        if blocker and not (self._is_rollback and blocker.reason == BlockerReason.MACHINE_DOWN):
            self._set(self._phase_of(task), f"waiting, because {blocker.message}", blocker.reason)
            return
        workers = [each for each in pending if not plan.is_control(each)]
        batch = [first] if plan.is_control(first) else workers[: self._spec.parallelism]
        members = pool_disruption.members(self._pool)
        storing = [name for name in _names(batch) if name in members]
        batch = [each for each in batch if each.metadata.name not in storing[1:]]
        # A switch leaves the disks running, so it may go on where waiting could last for ever.
        is_gated = storing and not self._is_rollback and members.isdisjoint(skipped)
        if is_gated and (
            obstacle := pool_disruption.stop_obstacle(self._pool, storing[0], self._facts.nodes)
        ):
            reason = BlockerReason.STORAGE_POOL
            self._set(self._phase_of(task), f"waiting, because {obstacle}", reason)
            return
        for machine in batch:
            self._request(machine, task)
        self._report_work(task, batch)

    def _target(self, machine: Machine) -> str:
        previous = upgrades.previous_release(self.status, machine.metadata.name)
        return previous if self._is_rollback else self._spec.release

    def _request(self, machine: Machine, task: UpgradeTask) -> None:
        meta, now = machine.metadata, int(self._facts.now)
        request = self.requests[meta.name] = MachineRequest(
            id=f"{self._upgrade.metadata.name}-{meta.generation}-{now}",
            action=task,
            disruptive=task is UpgradeTask.SWITCH,
            parameters={
                "upgrade": self._upgrade.metadata.name,
                "round": self._round,
                "clusterID": self._spec.clusterID,
                "release": self._target(machine),
                "sha256": plan.checksum_for(self._spec, machine),
            },
        )
        request.creationTime.seconds = now

    def _ended(self, machine: Machine, phase: MachineRequestPhase) -> bool:
        request, result = machine.spec.request, machine.status.result
        is_ours = request.parameters.get("round") == self._round
        return is_ours and (result.id, result.phase) == (request.id, phase)

    def _has_done(self, machine: Machine, task: UpgradeTask) -> bool:
        is_task = machine.spec.request.action == task
        return is_task and self._ended(machine, MachineRequestPhase.SUCCEEDED)

    def _phase_of(self, task: UpgradeTask) -> UpgradePhase:
        if task is UpgradeTask.SWITCH:
            return UpgradePhase.ROLLING_BACK if self._is_rollback else UpgradePhase.UPGRADING
        return UpgradePhase.STAGING if task is UpgradeTask.STAGE else UpgradePhase.BACKING_UP

    def _report_work(self, task: UpgradeTask, machines: Sequence[Machine]) -> None:
        """Say that these machines perform a task, or that it waits because they are down."""
        names = join_first(sorted(_names(machines)), 3)
        is_restart = task is UpgradeTask.SWITCH and any(map(has_open_request, machines))
        if is_restart or any(map(is_ready, machines)):
            message, reason = f"{_ACTIVITIES[task]} {names}", ""
        else:
            message, reason = f"waiting for {names} to be ready", BlockerReason.MACHINE_DOWN
        self._set(self._phase_of(task), message, reason, machines)

    def _set(
        self, phase: str, message: str, reason: str = "", machines: Sequence[Machine] = ()
    ) -> None:
        status = self.status
        status.phase, status.message = phase, message
        status.currentMachines[:] = sorted(_names(machines))[:_NAMES_MAX]
        status.ClearField("reason")
        if reason:
            status.reason = reason
