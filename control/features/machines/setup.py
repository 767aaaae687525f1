"""Adds Machines to a control node: its own reports, and the leader's service and components."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.machines import machines, reporter
from holdfast.api.features.machines.host import HostObserver
from holdfast.api.identity import MEMBERS, Identity, for_member
from holdfast.api.rpc.v1.machine_reports_pb2 import MachineReport, MachineReportReply
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.cluster.manager import ControlManager, LeaderTerm, RpcGuards
from holdfast.control.features.machines.leader_link import MachineReportLink
from holdfast.control.features.machines.member_history import MemberHistory
from holdfast.control.features.machines.tracker import MachineTracker
from holdfast.control.manager import Component
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.system.process.concurrency import wait_for_event
from holdfast.system.process.imports import preload
from holdfast.system.process.side_work import log_failure


def reboot_holds(_manager: ControlManager) -> list[Callable[[], str]]:
    """Create the list for `manager.shared`. Each function says why no reboot may start, or ""."""
    return []


def register(manager: ControlManager) -> None:
    """Report on every control node, and keep the Machines on the leader."""
    service = MachinesService(manager)
    manager.hooks.services.append(service.handlers)
    manager.hooks.components.append(Component("machine-reporter", run=service.report_own_machine))
    manager.hooks.leader_components["machines"] = service.lead
    _observe_members(manager)


def _observe_members(manager: ControlManager) -> None:
    """Count elections on every control node, and sample replication on the leader."""
    history, group = MemberHistory(), manager.group

    def record_leader(_view: object = None) -> None:
        if group.view.leader:
            history.record_leader(group.view.term, manager.clock())

    def sample() -> MemberHistory:
        history.sample(group.members(), manager.clock())
        return history

    async def sample_during(_term: LeaderTerm) -> None:
        history.sample((), manager.clock())
        while True:
            sample()
            await asyncio.sleep(reporter.INTERVAL_MIN_S)

    record_leader()
    group.watch(record_leader)
    manager.planner.hooks.live_data.append(sample)
    manager.hooks.leader_components["member-history"] = sample_during


class MachinesService:
    """Implements holdfast.api.rpc.v1.Machines. A caller's identity selects its Machine (I9)."""

    def __init__(self, manager: ControlManager) -> None:
        self._manager = manager
        self._tracker: MachineTracker | None = None
        self._has_led = asyncio.Event()

    def handlers(self, rpc: RpcGuards) -> Iterator[ServiceHandler]:
        """Yield the handler to register with the gRPC server."""
        method = leader_only(rpc.require, self._receive)
        handler = unary("Machines/Report", rpc.authenticate, MachineReport, method)
        yield ServiceHandler(reporter.SERVICE, {"Report": handler})

    async def lead(self, term: LeaderTerm) -> None:
        """Keep the Machines, and reboot them, until cancelled."""
        manager = self._manager
        self._tracker = tracker = MachineTracker(
            manager.cache,
            manager.registry,
            manager.group.members,
            manager.clock,
            term.number,
            manager.engine.status().cluster_id,
        )
        self._has_led.set()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(tracker.run())
                group.create_task(self._reboot_when_needed(term, tracker))
        finally:
            self._tracker = None

    async def _reboot_when_needed(self, term: LeaderTerm, tracker: MachineTracker) -> None:
        while True:
            await tracker.has_reboots.wait()
            await preload(f"{__package__}.rebooter")
            from holdfast.control.features.machines.rebooter import MachineRebooter

            holds = self._manager.shared(reboot_holds)
            with log_failure("reboots failed"):
                await MachineRebooter(self._manager, term, tracker, holds).run()
            await asyncio.sleep(tracker.interval_s())

    async def report_own_machine(self, _term: int) -> None:
        """Report this control node's machine until cancelled."""
        manager, member = self._manager, self._manager.group.member
        leader = MachineReportLink(manager)

        async def send(report: MachineReport) -> MachineReportReply:
            if manager.group.view.leads or manager.leadership.alone:
                await wait_for_event(self._has_led, reporter.TIMEOUT_S)
                return await self._receive(report, for_member(member))
            report.endpoints[:] = manager.config.endpoints
            report.peer = manager.config.peer
            return await leader.send(report)

        try:
            await reporter.report_forever(
                HostObserver(manager.config.data_dir), send, manager.clock
            )
        finally:
            await leader.close()

    async def _receive(self, report: MachineReport, caller: Identity) -> MachineReportReply:
        name, role = caller.node, machines.NODE
        if MEMBERS in caller.groups:
            members = (status.member for status in self._manager.group.members())
            own = next((each for each in members if for_member(each.id).name == caller.name), None)
            name, role = own.name if own else "", machines.CONTROL
            if own and report.endpoints:
                await self._manager.member_list.set_endpoints(
                    own, tuple(report.endpoints), report.peer
                )
        if not name:
            raise ApiError(Reason.FORBIDDEN, "only nodes and control nodes may report a machine")
        if self._tracker is None:
            raise self._manager.leadership.not_leader_error()
        return self._tracker.receive(name, role, report)
