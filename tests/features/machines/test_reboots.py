"""The decisions of rolling reboots, and what the health rule says about them."""

from __future__ import annotations

import math

import pytest

from holdfast.api.features.machines import machines
from holdfast.api.features.machines.machines import RESOURCE, WINDOWS
from holdfast.api.machines.v1.machines_pb2 import Machine
from holdfast.api.objects import readiness, run_states
from holdfast.api.objects.address_holder import takes_traffic
from holdfast.api.objects.replica_settings import STABLE_HOSTNAMES
from holdfast.control.cache import CacheUpdate
from holdfast.control.controllers import create_controllers
from holdfast.control.features.gateway.controllers.inventory import GatewayInventory
from holdfast.control.features.machines.reboots import DRAIN_S
from tests.features.machines.fleet import TICK_S, Fleet
from tests.features.machines.reboots import advance_to
from tests.support.objects import deployment, pod

DONE = ("Succeeded", "Rebooted")
HOUR_S, DAY_S = 3600, 86400
WINDOW = {"metadata": {"name": "default"}, "spec": {"start": "10:00"}}
"""It opens two hours after the fleet's clock starts."""


def cordoned(fleet: Fleet) -> list[str]:
    return [node.metadata.name for node in fleet.all("nodes", "") if node.spec.unschedulable]


@pytest.mark.parametrize("seed", range(8))
async def test_each_machine_reboots_once_despite_faults(seed: int) -> None:
    names = ["c1", "c2", "c3", "n1"]
    fleet = await Fleet(*names, seed=seed).boot()
    await fleet.deploy("web", 5, available_min=4)
    await fleet.deploy("db", 1, on="c2")
    await fleet.ask(*names)
    fleet.loss_rate = 0.3
    for tick in range(500):
        if tick < 120 and fleet.rng.random() < 0.04:
            fleet.back_at[fleet.rng.choice(names)] = fleet.now + fleet.rng.randint(2, 15) * TICK_S
        if tick < 120 and fleet.rng.random() < 0.1:
            fleet.leader = fleet.rng.choice(names[:3])
        before = {name: fleet.state(name)[0] for name in names}
        await fleet.tick()
        assert len(fleet.serving("web")) >= 4 and len(cordoned(fleet)) <= 1
        for name in names:
            if before[name] != fleet.state(name)[0] == "Rebooting":
                assert not fleet.back_at and fleet.leader != name
        if all(fleet.state(name) == DONE for name in names):
            break
    assert sorted(fleet.rebooted) == names and fleet.serving("db")
    assert not cordoned(fleet) and not any(map(machines.is_marked, fleet.all("nodes", "")))
    fleet.cache.verify()


async def test_nodes_go_first_nothing_is_reported_and_a_users_cordon_stays() -> None:
    fleet = await Fleet("c1", "c2", "c3", "n1").boot()
    await fleet.change("nodes", "c3", lambda node: setattr(node.spec, "unschedulable", True))
    await fleet.ask(*fleet.reports)
    for _ in range(70):
        await fleet.tick()
        assert not any(map(fleet.problems, fleet.reports))
    assert (fleet.rebooted, cordoned(fleet)) == (["n1", "c2", "c3", "c1"], ["c3"])


async def test_traffic_leaves_before_the_reboot_and_returns() -> None:
    fleet, gateways = await Fleet("c1", "n1").boot(), GatewayInventory()
    updates: list[CacheUpdate] = []
    fleet.cache.subscribe("nodes", updates.extend)
    label = {"holdfast.dev/gateway": "true"}
    await fleet.change("nodes", "n1", lambda node: node.metadata.labels.update(label))
    await fleet.ask("n1")
    for phase, serves in (("Draining", True), ("Rebooting", False), ("Succeeded", True)):
        await advance_to(fleet, "n1", phase)
        gateways.update_node(updates[-1])
        assert gateways.nodes["n1"].ready == takes_traffic(fleet.get("nodes", "n1")) == serves


async def test_a_machine_that_stays_away_stops_the_others() -> None:
    fleet = await Fleet("c1", "n1", "n2").boot()
    await fleet.ask("n1", "n2")
    await advance_to(fleet, "n1", "Rebooting")
    fleet.back_at["n1"] = math.inf
    fleet.now += DAY_S
    await fleet.tick(3)
    assert (fleet.problems("n1"), fleet.problems("n2")) == (["RebootBlocked"], [])
    await fleet.cancel("n1")
    await fleet.tick(5)
    assert fleet.state("n2") == ("Pending", "MachineDown")
    del fleet.back_at["n1"]
    await advance_to(fleet, "n2", "Succeeded")
    assert fleet.rebooted == ["n2"]


async def test_pods_that_do_not_return_stop_the_others() -> None:
    fleet = await Fleet("c1", "n1").boot()
    await fleet.deploy("db", 1, on="n1")
    fleet.starts_pods = False
    await fleet.ask("c1", "n1")
    await fleet.tick(30)
    assert (fleet.state("n1"), fleet.rebooted) == (("Recovering", "Workloads"), ["n1"])
    await fleet.change("replicasets.apps", "db", lambda db: setattr(db.spec, "replicas", 0))
    await advance_to(fleet, "c1", "Succeeded")


@pytest.mark.parametrize("names", [("c1",), ("c1", "n1")])
async def test_nothing_stops_that_cannot_move_while_a_budget_blocks(names: tuple[str]) -> None:
    fleet = await Fleet(*names).boot()
    await fleet.deploy("db", 1, on="c1")
    await fleet.deploy("guarded", 1, available_min=1, on="c1")
    original = fleet.serving("db")
    await fleet.ask("c1")
    await fleet.tick(6)
    assert fleet.state("c1") == ("Draining", "DisruptionBudget")
    fleet.now += DRAIN_S
    await fleet.tick(2)
    assert fleet.problems("c1") == ["RebootFailed"]
    assert fleet.serving("db") == original and not cordoned(fleet)
    await fleet.ask("c1", force=True)
    await advance_to(fleet, "c1", "Succeeded")
    assert fleet.serving("db") and fleet.serving("guarded")


async def test_a_compose_service_that_cannot_move_keeps_its_files() -> None:
    fleet = await Fleet("c1").boot()
    fleet.start(*create_controllers())
    tree = deployment(2)
    tree["metadata"]["annotations"] = {STABLE_HOSTNAMES: "true"}
    await fleet.create("deployments.apps", tree)
    await fleet.tick(4)
    before = {each.metadata.uid for each in fleet.all("pods")}
    await fleet.ask("c1")
    await advance_to(fleet, "c1", "Succeeded")
    running = filter(readiness.pod_active, fleet.all("pods"))
    assert {run_states.pod_state(each).files_from for each in running} == before


async def test_pods_that_no_other_node_accepts_stop_last() -> None:
    fleet = await Fleet("n1", "c1").boot()
    await fleet.deploy("web", 1)
    taint = {"key": "reserved", "effect": "NoSchedule"}
    await fleet.change("nodes", "c1", lambda node: node.spec.taints.add(**taint))
    original = fleet.serving("web")
    await fleet.ask("n1")
    await advance_to(fleet, "n1", "Stopping")
    assert fleet.serving("web") == original


@pytest.mark.parametrize("reason", ["Quorum", "PodsWithoutController"])
async def test_a_loss_needs_force(reason: str) -> None:
    fleet = await Fleet("c1", "c2" if reason == "Quorum" else "n1").boot()
    await fleet.create("pods", pod("bare", nodeName="c1"))
    await fleet.ask("c1")
    await fleet.tick(2)
    assert fleet.state("c1") == ("Failed", reason)
    await fleet.ask("c1", force=True)
    await advance_to(fleet, "c1", "Succeeded")


async def test_a_reboot_waits_for_an_upgrade_and_can_be_cancelled() -> None:
    fleet = await Fleet("c1", "n1").boot()
    result = fleet.reports["c1"].host.result
    result.id, result.phase, fleet.hold = "up", "Running", "an upgrade is running"
    switch = Machine(spec={"request": {"id": "up", "action": "Switch", "disruptive": True}})
    await fleet.change(RESOURCE, "c1", lambda machine: machine.MergeFrom(switch))
    await fleet.ask("n1")
    for reason in ("Held", "OtherDisruption"):
        await fleet.tick()
        assert fleet.state("n1") == ("Pending", reason)
        fleet.hold = ""
    result.phase = "Succeeded"
    await advance_to(fleet, "n1", "Stopping")
    await fleet.cancel("n1")
    await fleet.tick(4)
    assert (fleet.state("n1")[0], cordoned(fleet), fleet.rebooted) == ("Cancelled", [], [])


async def test_a_needed_reboot_happens_once_in_each_window() -> None:
    fleet = await Fleet("c1").boot()
    await fleet.create(WINDOWS, WINDOW)
    for wait_s, reboots in ((0, 0), (2 * HOUR_S, 1), (0, 1), (3 * HOUR_S, 1), (21 * HOUR_S, 2)):
        fleet.reports["c1"].reboot_required = "libc6 changed"
        fleet.now += wait_s
        await fleet.tick(20)
        assert (len(fleet.rebooted), fleet.problems("c1")) == (reboots, [])


@pytest.mark.parametrize("is_managed", [True, False])
async def test_a_reboot_that_cannot_happen_is_reported_after_a_day(is_managed: bool) -> None:
    fleet = await Fleet("c1").boot()
    fleet.reports["c1"].host.managed, fleet.reports["c1"].reboot_required = is_managed, "libc6"
    if not is_managed:
        await fleet.create(WINDOWS, WINDOW)
    for wait_s, problems in ((2 * HOUR_S, []), (DAY_S, ["RebootPending"])):
        fleet.now += wait_s
        await fleet.tick(3)
        assert (fleet.state("c1"), fleet.problems("c1")) == (("", ""), problems)


async def test_unusable_files_and_changed_volumes_are_problems_while_they_last() -> None:
    fleet = await Fleet("c1", "n1").boot()
    fleet.reports["c1"].file_faults.append("the file system of /var/lib/holdfast is read-only")
    fleet.reports["n1"].changed_volumes.append("pvc-1")
    await fleet.tick(3)
    assert [*map(fleet.problems, fleet.reports)] == [["FilesUnusable"], ["VolumeOwnersChanged"]]
    fleet.reports["c1"].ClearField("file_faults")
    await fleet.tick(1)
    assert not fleet.problems("c1")


async def test_a_silent_control_node_and_a_filling_disk_are_problems() -> None:
    fleet = await Fleet("c1", "c2", "n1").boot()
    fleet.back_at |= {"c2": math.inf, "n1": math.inf}
    fleet.reports["c1"].filling_directories.append("/var/lib/holdfast/control")
    await fleet.tick(3)
    assert [*map(fleet.problems, fleet.reports)] == [["DiskFilling"], ["ControlNodeDown"], []]


async def test_a_stale_haproxy_is_a_problem_until_it_is_updated() -> None:
    fleet = await Fleet("c1", "n1").boot()
    for sentence, problems in (("it lacks updates", ["HAProxyStale"]), ("", [])):
        fleet.reports["n1"].stale_haproxy = sentence
        await fleet.tick(3)
        assert fleet.problems("n1") == problems
