"""Simulate upgrades with changing leaders, lost writes, late reports and machines that fail.

Each seed has a phase of faults, in which every request is checked against the rules of `steps`, and
then one without, in which the upgrade must reach its goal.
"""

from __future__ import annotations

import pytest

from holdfast.api.features.machines import machines
from holdfast.api.features.upgrades import plan, upgrades
from holdfast.api.features.upgrades.upgrades import UpgradeAction, UpgradePhase
from holdfast.api.machines.v1.machines_pb2 import MachineStatus
from holdfast.control.features.upgrades.steps import next_step
from tests.features.upgrades.simulation import NEW, OLD, UpgradeSimulation


@pytest.mark.parametrize("seed", range(40))
def test_an_upgrade_keeps_its_rules_and_reaches_its_goal(seed: int) -> None:
    world = UpgradeSimulation(seed, controls=(1, 2, 3, 5)[seed % 4], nodes=seed % 5)
    turns_at = world.rng.randrange(200)
    for tick in range(120):
        world.disturb(rolls_back=tick >= turns_at)
    for host in world.hosts.values():
        host.is_up = True
    world.settle()
    world.ask()
    is_rollback = world.spec.action == UpgradeAction.ROLL_BACK
    assert world.settle() == (UpgradePhase.ROLLED_BACK if is_rollback else UpgradePhase.UPGRADED)
    for host in world.hosts.values():
        assert host.actual.currentRelease == (host.original if is_rollback else NEW)
    later = world.facts._replace(now=1e6)
    assert next_step(world.upgrade, later) == (world.upgrade.status, {}), "it must write no more"


@pytest.mark.parametrize("rounds", [0, 1, 20])
def test_a_node_that_is_down_is_awaited_until_it_is_skipped(rounds: int) -> None:
    world = UpgradeSimulation(1)
    world.settle(rounds)
    down = world.hosts["a-node-3"]
    down.is_up = False
    world.settle()
    status = world.upgrade.status
    assert (status.reason, status.currentMachines) == ("MachineDown", ["a-node-3"])
    world.spec.skippedMachines.append("a-node-3")
    assert world.settle() == UpgradePhase.UPGRADED
    assert not machines.has_open_request(down.stored)
    down.is_up, world.spec.skippedMachines[:] = True, []
    world.ask()
    assert world.settle() == UpgradePhase.UPGRADED
    assert down.actual.currentRelease == NEW


def test_a_reboot_in_progress_delays_the_switch() -> None:
    world = UpgradeSimulation(1)
    world.settle(5)
    world.hosts["a-node-0"].actual.reboot.phase = machines.RebootPhase.DRAINING
    world.settle()
    status = world.upgrade.status
    assert (status.reason, status.upgradedMachines) == ("OtherDisruption", 0)


@pytest.mark.parametrize("rounds", [0, 1, 6, 15, 120])
def test_a_restored_cluster_abandons_the_upgrade(rounds: int) -> None:
    world = UpgradeSimulation(1)
    world.settle(rounds)
    world.facts = world.facts._replace(cluster_id="restored")
    world.lead()
    assert world.upgrade.status.phase == UpgradePhase.ABANDONED
    assert not any(map(machines.has_open_request, world.facts.machines))
    assert upgrades.holds_format([world.upgrade], {NEW})
    assert not upgrades.holds_format([world.upgrade], {OLD})


def test_the_format_waits_for_finish() -> None:
    world = UpgradeSimulation(1)
    assert upgrades.why_not(world.upgrade, UpgradeAction.FINISH)
    world.settle()
    assert upgrades.holds_format([world.upgrade], {NEW})
    world.ask(UpgradeAction.FINISH)
    assert not upgrades.holds_format([world.upgrade], {NEW})
    assert upgrades.why_not(world.upgrade, UpgradeAction.ROLL_BACK)
    assert world.settle(2) == UpgradePhase.UPGRADED
    world.facts = world.facts._replace(data_format=8)
    assert world.settle() == UpgradePhase.FINISHED


def test_a_control_node_that_was_repaired_by_hand_can_roll_the_nodes_back() -> None:
    world = UpgradeSimulation(1, controls=1)
    world.settle()
    repaired = world.hosts["control-0"]
    repaired.run(repaired.original)
    world.settle()
    world.ask(UpgradeAction.ROLL_BACK)
    assert world.settle() == UpgradePhase.ROLLED_BACK


def test_a_later_upgrade_by_other_means_is_left_alone() -> None:
    world = UpgradeSimulation(1)
    world.settle()
    for host in world.hosts.values():
        host.run("0.7.0")
        world.settle()
    assert world.upgrade.status.phase == UpgradePhase.ABANDONED
    assert not upgrades.holds_format([world.upgrade], {"0.7.0"})
    assert {host.actual.currentRelease for host in world.hosts.values()} == {"0.7.0"}


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"managed": False}, "cannot upgrade itself"),
        ({"architecture": "arm64"}, "needs the package for arm64"),
        ({"currentRelease": "0.9.0"}, "one minor release at a time"),
        ({"nodeRelease": "0.4.0"}, "no longer supported: upgrade it to 0.5.0 first"),
    ],
)
def test_one_unable_machine_keeps_all_from_changing(
    change: dict[str, object], expected: str
) -> None:
    world = UpgradeSimulation(1)
    world.hosts["a-node-2"].actual.MergeFrom(MachineStatus(**change))
    assert world.settle(1) == UpgradePhase.FAILED
    assert expected in plan.why_not_start(world.spec, world.facts.machines, ())
    world.spec.skippedMachines.append("a-node-2")
    assert not plan.why_not_start(world.spec, world.facts.machines, ())
    assert "node old cannot" in plan.why_not_start(world.spec, world.facts.machines, ["old"])
