"""The leader's handling of reports, in virtual time."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from holdfast.api.advice.clocks import ClockSample, cluster_offset_s
from holdfast.api.errors import ApiError
from holdfast.api.features.machines import machines
from holdfast.api.features.machines.machines import CONTROL, NODE, RESOURCE
from holdfast.api.machines.v1.machines_pb2 import Machine
from holdfast.api.rpc.v1.machine_reports_pb2 import MachineReport
from holdfast.control.features.machines.tracker import MachineTracker
from holdfast.control.planning.simulation.virtual_time import VirtualTimeLoop, run_until_idle
from holdfast.control.store.replicated.members import MemberRole, MemberStatus, RaftMember
from holdfast.system.process.concurrency import in_background
from tests.support.world import World

REBOOT = Machine(spec={"request": {"id": "1", "action": "Reboot", "disruptive": True}})


class Leader(World):
    """A leader to which the control nodes c1 and c2 and the node n1 report."""

    def __init__(self) -> None:
        super().__init__()
        self.members = [
            MemberStatus(RaftMember(number, f"c{number}", "", ()), MemberRole.VOTER, False, 1.0)
            for number in (1, 2)
        ]
        self.programs: dict[tuple[str, str], dict[str, Any]] = {
            key: {"host": {"machineID": key[0]}}
            for key in (("c1", CONTROL), ("c2", CONTROL), ("n1", NODE))
        }

    async def lead(self, rounds: int = 7, cluster_id: str = "original") -> set[tuple[str, str]]:
        """Run a term, and return the programs that were given a request."""
        tracker = MachineTracker(
            self.cache, self.registry, lambda: self.members, lambda: self.now, 1, cluster_id
        )
        receivers = set()
        async with in_background(tracker.run()) as task:
            for _ in range(rounds):
                for key, fields in self.programs.items():
                    report = MachineReport(release="1", clock_term=1, **fields)
                    report.clock_offset_s += self.rng.random() / 2
                    if tracker.receive(*key, report).request.id:
                        receivers.add(key)
                await asyncio.sleep(tracker.interval_s())
            assert not task.done(), task
        return receivers

    def readiness(self) -> dict[str, bool]:
        return {each.metadata.name: machines.is_ready(each) for each in self.all(RESOURCE, "")}


def with_leader(scenario: Callable[[Leader], Awaitable[None]]) -> Callable[[], Awaitable[None]]:
    async def main() -> None:
        leader = Leader()
        await leader.boot()
        await leader.node("n1")
        await leader.node("hollow")
        await leader.lead()
        await scenario(leader)

    async def test() -> None:
        loop = VirtualTimeLoop(lambda: 0.0)
        task = loop.create_task(main())
        await run_until_idle(loop, lambda: task.done() or not loop.jump(math.inf))
        task.result()

    return test


@with_leader
async def test_machines_follow_members_and_nodes_without_idle_writes(leader: Leader) -> None:
    assert leader.readiness() == {"c1": True, "c2": True, "n1": True}
    revision = leader.cache.revision
    await leader.lead(20)
    del leader.programs["c2", CONTROL]
    await leader.lead(2)
    assert leader.cache.revision == revision
    await leader.lead()
    assert not leader.readiness()["c2"]
    leader.members.pop()
    await leader.delete("nodes", "n1")
    await leader.lead()
    assert leader.readiness() == {"c1": True}


@with_leader
async def test_a_node_cannot_speak_for_a_control_node(leader: Leader) -> None:
    claims = {"roles": [CONTROL], "reboot": {"phase": "Draining"}, "result": {"id": "1"}}
    leader.programs["n1", NODE] = {"host": claims}
    await leader.node("c1")
    await leader.change(RESOURCE, "c1", lambda machine: machine.MergeFrom(REBOOT))
    for machine_id, roles in (("other", [CONTROL]), ("c1", [CONTROL, NODE])):
        host = {**claims, "machineID": machine_id}
        leader.programs["c1", NODE] = {"host": host, "reboot_required": "yes"}
        assert await leader.lead() == {("c1", CONTROL)}
        machine = leader.get(RESOURCE, "c1")
        assert machine.status.roles == roles and not machine.status.result.id
        assert not machines.needs_reboot(machine)
    node = leader.get(RESOURCE, "n1")
    assert node.status.roles == [NODE] and not machines.is_rebooting(node)


@with_leader
async def test_no_control_node_gets_a_reboot_while_another_is_silent(leader: Leader) -> None:
    await leader.change(RESOURCE, "c1", lambda machine: machine.MergeFrom(REBOOT))
    del leader.programs["c2", CONTROL]
    assert not await leader.lead()


@with_leader
async def test_a_reinstalled_machine_gets_no_finished_request(leader: Leader) -> None:
    await leader.change(RESOURCE, "n1", lambda machine: machine.MergeFrom(REBOOT))
    leader.programs["n1", NODE] = {"host": {"result": {"id": "1", "phase": "Succeeded"}}}
    await leader.lead()
    leader.programs["n1", NODE] = {}
    assert not await leader.lead()


@with_leader
async def test_a_restored_cluster_replays_no_request(leader: Leader) -> None:
    await leader.change(RESOURCE, "n1", lambda machine: machine.MergeFrom(REBOOT))
    assert not await leader.lead(cluster_id="restored")
    assert not leader.get(RESOURCE, "n1").spec.request.id


@with_leader
async def test_the_wrong_clock_is_named_even_if_it_is_the_leaders(leader: Leader) -> None:
    for offsets, expected in (
        ((0, 0, 90), [0, 0, 90]),
        ((0, -259200, -259200), [259200, 0, 0]),
        ((0, 1, 3), [0, 0, 0]),
    ):
        for fields, offset_s in zip(leader.programs.values(), offsets, strict=True):
            fields["clock_offset_s"] = offset_s
        await leader.lead()
        stored = [each.status.clockOffsetSeconds for each in leader.all(RESOURCE, "")]
        assert stored == pytest.approx(expected, abs=3)


@with_leader
async def test_a_bad_report_is_rejected(leader: Leader) -> None:
    for field, value in (("clock_offset_s", math.nan), ("reboot_required", "x" * 20_000)):
        leader.programs["n1", NODE] = {field: value}
        with pytest.raises(ApiError):
            await leader.lead()


@pytest.mark.parametrize(("is_synchronized", "expected_s"), [(False, 0), (True, 60)])
def test_of_two_clocks_a_synchronized_one_is_right(is_synchronized: bool, expected_s: int) -> None:
    assert cluster_offset_s([ClockSample(0, False), ClockSample(60, is_synchronized)]) == expected_s
