"""Test the health rules of replication, elections and versions."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from holdfast.api.advice.member_rules import member_steps
from holdfast.api.advice.recovery_steps import repair_step
from holdfast.control.features.machines import member_health
from holdfast.control.features.machines.member_history import MemberHistory
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.store.replicated.members import MemberRole, MemberStatus, RaftMember
from tests.support.diagnosis import set_status
from tests.support.placement import cluster, node_manifest
from tests.support.world import World

FOLLOWER = MemberStatus(RaftMember(2, "c2", "192.0.2.2:6447"), MemberRole.VOTER, False, 1.0)


def context_of(world: World, history: MemberHistory, now: float) -> DiagnosisContext:
    context = DiagnosisContext(world.cache, now)
    context.live = [history]
    return context


@pytest.mark.parametrize(
    ("fields", "entries_per_s", "duration_s", "expected"),
    [
        ({}, 0, 60, "healthy"),
        ({"matched": -1.0}, 0, 60, "healthy"),
        ({"matched": 0.5}, 1, 60, "healthy"),
        ({"matched": 0.9999}, 0, 60, "failing"),
        ({"replicating": False}, 0, 3, "healthy"),
        ({"replicating": False}, 0, 10, "unknown"),
        ({"replicating": False}, 0, 60, "failing"),
        ({"replicating": False, "receives_snapshot": True}, 0, 60, "unknown"),
        ({"replicating": False, "receives_snapshot": True}, 0, 700, "failing"),
    ],
)
async def test_replication(
    fields: dict[str, Any], entries_per_s: int, duration_s: int, expected: str
) -> None:
    history = MemberHistory()
    for second in range(duration_s):
        history.sample([replace(FOLLOWER, match_index=second * entries_per_s, **fields)], second)
    context = context_of(World(), history, duration_s)
    found = member_health.diagnose_members(context).get("c2")
    assert expected == ("healthy" if not found else "unknown" if found.unmeasured else "failing")
    if expected == "failing":
        assert found.lasting()[0].steps[0] == repair_step("c2")
    history.sample([FOLLOWER], duration_s)
    assert not member_health.diagnose_members(context)


@pytest.mark.parametrize(
    ("terms", "apart_s", "later_s", "is_reported"),
    [(5, 10, 0, False), (6, 10, 0, True), (6, 10, 180, False), (20, 200, 0, False)],
)
async def test_elections(terms: int, apart_s: int, later_s: int, is_reported: bool) -> None:
    history = MemberHistory()
    for term in sorted([*range(1, terms + 1)] * 2):
        history.record_leader(term, term * apart_s)
    context = context_of(World(), history, terms * apart_s + later_s)
    assert bool(member_health.diagnose_elections(context)) is is_reported


@pytest.mark.parametrize(
    ("agent", "runtime", "is_reported"),
    [
        ("", "", False),
        ("v0.5.0", "containerd://1.6.20", False),
        ("v0.4.0", "", True),
        ("v9.0.0", "", True),
        ("", "containerd://1.5.9", True),
    ],
)
async def test_versions(agent: str, runtime: str, is_reported: bool) -> None:
    world = await cluster(node_manifest("n1"))
    info = {"kubeletVersion": agent, "containerRuntimeVersion": runtime}
    await set_status(world, "nodes", "n1", {"nodeInfo": info})
    found = member_health.diagnose_versions(context_of(world, MemberHistory(), world.now))
    assert bool(found) is is_reported


@pytest.mark.parametrize(("others", "is_offered"), [([], False), ([FOLLOWER], True)])
async def test_the_only_member_is_never_to_be_removed(others: list, is_offered: bool) -> None:
    history, diagnosis = MemberHistory(), Diagnosis()
    leader = MemberStatus(RaftMember(1, "c1", "192.0.2.1:6447"), MemberRole.VOTER, True, 1.0)
    history.sample([leader, *others], 0)
    diagnosis.report("ControlNodeDown", "it is silent", steps=member_steps("c1"))
    context = context_of(World(), history, 0)
    context.rules.drop_impossible_steps(context, diagnosis)
    assert diagnosis.problems[0].steps[0] == repair_step("c1")
    assert ("member remove" in repr(diagnosis)) is is_offered
