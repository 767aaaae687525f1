"""Receives the machines' reports on the leader, and creates, updates and deletes the Machines.

Reports stay in memory, and only a changed status is written. Silence is measured on the event
loop's clock, which does not jump.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import identity
from holdfast.api.advice import clocks
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.machines import machines
from holdfast.api.features.machines.machines import CONTROL, NODE, RESOURCE
from holdfast.api.features.machines.reporter import INTERVAL_MIN_S
from holdfast.api.machines.v1.machines_pb2 import Machine
from holdfast.api.objects import readiness
from holdfast.api.rpc.v1.machine_reports_pb2 import MachineReport, MachineReportReply
from holdfast.control.features.machines.status import MachineEvidence, derive_status
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store.replicated.members import MemberRole, MemberStatus
from holdfast.control.timeslice import Slices
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.registry import Registry

IDENTITY = identity.for_controller("machine")
REPORTS_PER_S_MAX = 100
"""The rate of all nodes' reports together."""
BUSY_INTERVAL_S = 1.0
"""The interval of a machine that is rebooting or has a request."""
MISSED_MAX = 5
"""The number of intervals after which a program is silent."""
REPORT_BYTES_MAX = 16 << 10
_OFFSET_MAX_S = 1e12
_WRITES_MAX = 100


class _Received(NamedTuple):
    report: MachineReport
    """Without its clock."""
    clock: clocks.ClockSample | None
    at: float
    expires_at: float


class MachineTracker:
    """Keeps the Machines during one term."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        members: Callable[[], Sequence[MemberStatus]],
        clock: Callable[[], float],
        term: int,
        cluster_id: str,
    ) -> None:
        self._cache = cache
        self._registry = registry
        self._members = members
        self._clock = clock
        self._term = term
        self._cluster_id = cluster_id
        self._monotonic = asyncio.get_running_loop().time
        self._started_at = self._monotonic()
        self._received: dict[tuple[str, str], _Received] = {}  # by name and role
        self._cluster_offset_s: float | None = None
        self._dirty: set[str] = set()
        self._wake = asyncio.Event()
        self._with_reboots: set[str] = set()
        self._restored: set[str] = set()
        self.has_reboots = asyncio.Event()
        """Set while any machine has to do with a reboot, and no Machine is from a backup."""

    def interval_s(self, role: str = NODE) -> float:
        """Return the time between two reports of an idle program."""
        count = self._cache.count(RESOURCE) if role == NODE else 0
        return max(INTERVAL_MIN_S, count / REPORTS_PER_S_MAX)

    def silent_control_nodes(self) -> list[str]:
        """Return those that have not just reported. A status can be older, or a former leader's."""
        since = self._monotonic() - 2 * INTERVAL_MIN_S
        last = {name: self._received.get((name, CONTROL)) for name in self._voting()}
        return sorted(name for name, each in last.items() if each is None or each.at < since)

    def _is_restored(self, machine: Machine) -> bool:
        """Return whether a Machine comes from a backup, so that nothing may act on it (I14)."""
        return machine.status.clusterID not in ("", self._cluster_id)

    def receive(self, name: str, role: str, report: MachineReport) -> MachineReportReply:
        """Take over the report of an authenticated program. Raises ApiError."""
        if report.ByteSize() > REPORT_BYTES_MAX:
            raise ApiError(Reason.BAD_REQUEST, f"the report exceeds {REPORT_BYTES_MAX} bytes")
        if not abs(report.clock_offset_s) < _OFFSET_MAX_S:
            raise ApiError(Reason.BAD_REQUEST, "clock_offset_s is out of range")
        sample = None
        if report.clock_term == self._term:
            sample = clocks.ClockSample(report.clock_offset_s, report.clock_synchronized)
        report.clock_offset_s = report.clock_term = 0
        report.DiscardUnknownFields()
        now, interval_s = self._monotonic(), self.interval_s(role)
        previous = self._received.get((name, role))
        self._received[name, role] = _Received(report, sample, now, now + MISSED_MAX * interval_s)
        if previous is None or previous.report != report:
            self._dirty.add(name)
            self._wake.set()
        reply = MachineReportReply(interval_s=interval_s, clock_s=self._clock(), term=self._term)
        if entry := self._cache.get(RESOURCE, "", name):
            machine = entry.message
            if machines.has_open_request(machine) or machines.is_rebooting(machine):
                reply.interval_s = BUSY_INTERVAL_S
                self._dirty.add(name)
                self._wake.set()
            if machines.has_open_request(machine) and self._may_deliver(machine, role):
                reply.request.CopyFrom(machine.spec.request)
        return reply

    def _may_deliver(self, machine: Machine, role: str) -> bool:
        if self._is_restored(machine):
            return False
        if role == NODE:
            return machine.metadata.name not in self._voting()
        # A machine that was cut off gets its request late, when another one may have failed.
        return machine.spec.request.action != machines.REBOOT or not self.silent_control_nodes()

    async def run(self) -> None:
        """Write the Machines until cancelled. The next sweep repeats a write that failed."""
        sweep_at = 0.0
        while True:
            self._wake.clear()
            names, self._dirty = self._dirty, set()
            if self._monotonic() >= sweep_at:
                sweep_at = self._monotonic() + self.interval_s()
                names.update(self._sweep(), self._with_reboots, self._restored)
            ordered = sorted(names)
            for start in range(0, len(ordered), _WRITES_MAX):
                await self._sync(ordered[start : start + _WRITES_MAX])
            if self._with_reboots and not self._restored:
                self.has_reboots.set()
            else:
                self.has_reboots.clear()
            await wait_for_event(self._wake, sweep_at - self._monotonic())

    def _sweep(self) -> Iterable[str]:
        """Forget old reports, find the cluster's time, and return the names of all machines."""
        now, voting = self._monotonic(), self._voting()
        self._received = {
            key: each for key, each in self._received.items() if now < each.expires_at
        }
        samples = [
            each.clock
            for (name, role), each in self._received.items()
            if each.clock and (role == CONTROL or name not in voting)
        ]
        if self._is_complete() or len(samples) >= max(1, self._cache.count(RESOURCE)):
            self._cluster_offset_s = clocks.cluster_offset_s(samples)
        stored = (entry.key.name for entry in self._cache.list(RESOURCE))
        return (*voting, *stored, *(name for name, _ in self._received))

    async def _sync(self, names: Sequence[str]) -> None:
        intents, voting, slices = [], self._voting(), Slices()
        for name in names:
            if intent := self._write_for(name, self._evidence(name, voting)):
                intents.append(intent)
            self._classify(name)
            await slices.pause()
        if intents:
            await self._registry.commit(intents, IDENTITY, term=self._term)

    def _classify(self, name: str) -> None:
        self._with_reboots.discard(name)
        self._restored.discard(name)
        entry, node = self._cache.get(RESOURCE, "", name), self._cache.get("nodes", "", name)
        if entry is None:
            return
        if self._is_restored(entry.message):
            self._restored.add(name)
        elif machines.involves_reboot(entry.message) or (node and machines.is_marked(node.message)):
            self._with_reboots.add(name)

    def _write_for(self, name: str, evidence: MachineEvidence) -> Intent | None:
        entry = self._cache.get(RESOURCE, "", name)
        if not evidence.serving or (entry and self._is_restored(entry.message)):
            return Intent.deletion_of(entry) if entry and not entry.is_deleting else None
        old = entry.message if entry else Machine()
        new = Machine(status=derive_status(old.status, evidence, self._clock()))
        new.status.clusterID = self._cluster_id
        if old.spec.request.id and not machines.has_open_request(old):
            # A reinstalled machine has lost its journal, and must not get the request again.
            new.status.result.CopyFrom(old.status.result)
        if entry is None:
            new.metadata.name = name
            return Intent(IntentVerb.CREATE, RESOURCE, "", name, new)
        return None if new.status == old.status else Intent.update_of(entry, new, "status")

    def _evidence(self, name: str, voting: dict[str, bool]) -> MachineEvidence:
        serving = {CONTROL: voting[name]} if name in voting else {}
        if node := self._cache.get("nodes", "", name):
            serving[NODE] = readiness.node_ready(node.message)
        received = {role: each for role in serving if (each := self._received.get((name, role)))}
        speaker, offset_s = received.get(CONTROL if name in voting else NODE), None
        if speaker and speaker.clock and self._cluster_offset_s is not None:
            offset_s = speaker.clock.offset_s - self._cluster_offset_s
        reports = {role: each.report for role, each in received.items()}
        return MachineEvidence(serving, reports, self._is_complete(), offset_s)

    def _is_complete(self) -> bool:
        return self._monotonic() >= self._started_at + MISSED_MAX * self.interval_s()

    def _voting(self) -> dict[str, bool]:
        """Return by name whether each control node votes."""
        return {each.member.name: each.role is MemberRole.VOTER for each in self._members()}
