"""Simulate upgrades with changing leaders, lost writes, late reports and machines that fail.

Each seed has a phase of faults, in which every request is checked against the rules of `steps`, and
then one without, in which the upgrade must reach its goal.
"""

from __future__ import annotations

import random
from dataclasses import dataclass

import pytest

from holdfast.api.features.machines import machines
from holdfast.api.features.machines.machines import UpgradeTask
from holdfast.api.features.upgrades import plan, upgrades
from holdfast.api.features.upgrades.upgrades import UpgradeAction, UpgradePhase
from holdfast.api.machines.v1.machines_pb2 import Machine, MachineRequest, MachineStatus
from holdfast.api.messages import copy_of
from holdfast.api.objects.conditions import set_condition
from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade
from holdfast.control.features.upgrades.steps import UpgradeFacts, next_step

OLDER, OLD, NEW = "0.4.0+a", "0.4.0+b", "0.5.0+c"


@dataclass
class SimulatedHost:
    """A machine as it is. Its Machine shows only what it has last reported."""

    stored: Machine
    actual: MachineStatus
    original: str
    request: MachineRequest | None = None
    is_up: bool = True
    has_backup: bool = False
    before: str = ""
    """The release to which a failed switch returns."""

    def run(self, release: str) -> None:
        self.actual.currentRelease = self.actual.nodeRelease = release

    def report(self) -> None:
        if self.is_up:
            self.stored.status.CopyFrom(self.actual)
            if self.request is None and machines.has_open_request(self.stored):
                self.request = copy_of(self.stored.spec.request)
        set_condition(self.stored.status.conditions, "Ready", str(self.is_up), 0)

    def work(self, fails: bool) -> None:
        request, result = self.request, self.actual.result
        if request is None or not self.is_up:
            return
        if result.id != request.id:
            result.id, result.phase = request.id, "Running"
            if request.disruptive:
                self.before = self.actual.currentRelease
                self.run(request.parameters["release"])
            return
        self.request, result.phase = None, "Failed" if fails else "Succeeded"
        if fails and request.disruptive:
            self.run(self.before)
        elif not fails and request.action == UpgradeTask.STAGE:
            self.actual.installedReleases.append(NEW)
        elif not fails and request.action == UpgradeTask.BACK_UP:
            self.has_backup = True


class UpgradeSimulation:
    """The stored objects, the hosts, and a leader that keeps no state."""

    def __init__(self, seed: int, controls: int = 3, nodes: int = 4) -> None:
        self.rng = random.Random(seed)
        self.pool: StoragePool | None = None
        self.hosts: dict[str, SimulatedHost] = {}
        self.controls = [f"control-{number}" for number in range(controls)]
        for name in (*self.controls, *(f"a-node-{number}" for number in range(nodes))):
            role = machines.CONTROL if name in self.controls else machines.NODE
            status = MachineStatus(roles=[role], managed=True, architecture="amd64")
            original = self.rng.choice([OLD, OLD, OLDER])
            host = self.hosts[name] = SimulatedHost(
                Machine(metadata={"name": name}), status, original
            )
            host.run(original)
            host.report()
        self.upgrade = ClusterUpgrade(metadata={"name": "upgrade-1", "uid": "u", "generation": 1})
        spec = self.spec = self.upgrade.spec
        spec.clusterID, spec.release, spec.dataFormat = "ours", NEW, 8
        spec.action, spec.parallelism = UpgradeAction.UPGRADE, self.rng.choice([1, 3])
        spec.packages.add(architecture="amd64", sha256="a" * 64)
        stored = [host.stored for host in self.hosts.values()]
        self.facts = UpgradeFacts("ours", 7, self.controls[0], stored, (), 0.0)

    def ask(self, action: str = "") -> None:
        """Change the spec as the client does."""
        if not upgrades.why_not(self.upgrade, action or self.spec.action):
            self.spec.action = action or self.spec.action
            self.spec.attempt += self.upgrade.status.phase == UpgradePhase.FAILED
            self.upgrade.metadata.generation += 1

    def lead(self) -> None:
        step = next_step(self.upgrade, self.facts, self.pool)
        for name, request in step.requests.items():
            if request is not None:
                self.check(name, request)
        self.upgrade.status.CopyFrom(step.status)
        for name, request in step.requests.items():
            self.hosts[name].stored.spec.request.CopyFrom(request or MachineRequest())
            self.hosts[name].stored.metadata.generation += 1
        switching = [each for each in self.facts.machines if machines.is_disrupted(each)]
        assert len(switching) <= (
            1 if any(map(plan.is_control, switching)) else self.spec.parallelism
        )
        assert upgrades.is_active(self.upgrade) or not switching

    def check(self, name: str, request: MachineRequest) -> None:
        hosts = {
            key: host for key, host in self.hosts.items() if key not in self.spec.skippedMachines
        }
        assert name in hosts and upgrades.is_active(self.upgrade)
        for host in hosts.values():
            wanted, result = host.stored.spec.request, host.stored.status.result
            if wanted.parameters.get("round") == request.parameters["round"]:
                assert (result.id, result.phase) != (wanted.id, "Failed"), "a failure must stop it"
        if not request.disruptive:
            return
        assert not any(host.request and host.request.disruptive for host in hosts.values())
        upgraded = {key for key, host in hosts.items() if host.actual.currentRelease == NEW}
        if self.spec.action == UpgradeAction.ROLL_BACK:
            assert name not in self.controls or upgraded <= set(self.controls)
            return
        assert all(NEW in host.actual.installedReleases for host in hosts.values())
        assert all(machines.is_ready(host.stored) for host in hosts.values())
        assert all(hosts[control].has_backup for control in self.controls)
        if name == self.facts.leader or name not in self.controls:
            assert set(self.controls) - {name} <= upgraded

    def disturb(self, rolls_back: bool) -> None:
        """Take one random step, in which the leader may be absent or lose its write."""
        rng = self.rng
        self.facts = self.facts._replace(leader=rng.choice(self.controls), now=self.facts.now + 0.3)
        for host in self.hosts.values():
            host.is_up = rng.random() < (0.99 if host.is_up else 0.3)
            if rng.random() < 0.7:
                host.report()
            if rng.random() < 0.7:
                host.work(fails=rng.random() < 0.1)
        if rng.random() < 0.7:
            self.lead()
        if rng.random() < 0.2:
            self.ask(UpgradeAction.ROLL_BACK if rolls_back else "")

    def settle(self, rounds: int = 120) -> str:
        """Run without faults until the upgrade rests, and return its phase."""
        for _ in range(rounds):
            for host in self.hosts.values():
                host.work(fails=False)
                host.report()
            self.lead()
            if not upgrades.is_active(self.upgrade):
                break
        return self.upgrade.status.phase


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
        host.run("0.6.0")
        world.settle()
    assert world.upgrade.status.phase == UpgradePhase.ABANDONED
    assert not upgrades.holds_format([world.upgrade], {"0.6.0"})
    assert {host.actual.currentRelease for host in world.hosts.values()} == {"0.6.0"}


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"managed": False}, "cannot upgrade itself"),
        ({"architecture": "arm64"}, "needs the package for arm64"),
        ({"currentRelease": "0.9.0"}, "one minor release at a time"),
        ({"nodeRelease": "0.3.0"}, "no longer supported: upgrade it to 0.4.0 first"),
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
