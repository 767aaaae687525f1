"""A simulated upgrade: the stored objects, the hosts and the leader."""

from __future__ import annotations

import random
from dataclasses import dataclass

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

OLDER, OLD, NEW = "0.5.0+a", "0.5.0+b", "0.6.0+c"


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
