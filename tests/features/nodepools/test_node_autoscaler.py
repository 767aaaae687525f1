"""Scenarios of node pools, in a simulated cluster whose cloud also checks the promises."""

from __future__ import annotations

from asyncio import sleep
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from holdfast.api import kinds
from holdfast.api.errors import ApiError
from holdfast.api.features.nodepools.pools import ADOPTED_BY, CLAIMS, POOL_LABEL, POOLS
from holdfast.api.kinds import held_data
from holdfast.api.objects import cost
from holdfast.control.features.nodepools import shortfalls
from holdfast.control.features.nodepools.inventory import inventories
from holdfast.control.features.nodepools.metrics import NODE_POOLS
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent, IntentVerb
from tests.features.nodepools.simulation import (
    CloudMachine,
    PoolCluster,
    pool_manifest,
    random_faults,
    simulate,
    volume,
)
from tests.support.objects import claim, pod, workload_spec
from tests.support.state_metrics import render
from tests.support.survey import SurveyLab


def simulated(scenario: Callable[[PoolCluster], Awaitable[None]]) -> Callable[[], None]:
    def test() -> None:
        simulate(scenario)

    return test


def why(cluster: PoolCluster, name: str = "small") -> str:
    context = DiagnosisContext(cluster.cache, cluster.now)
    entry = cluster.cache.get(POOLS, "", name) or cluster.cache.get(CLAIMS, "", name)
    assert entry
    diagnosis = context.rules.examine(context, entry)
    return "\n".join(diagnosis.problems) or diagnosis.summary


async def start(cluster: PoolCluster, pods: int = 0, **spec: Any) -> list[str]:
    """Create the pool "small", and pods that each need a machine. Return the machines."""
    await cluster.create(POOLS, pool_manifest(**spec))
    await cluster.add_pods(pods)
    cluster.elect()
    await sleep(40)
    return sorted(cluster.machines)


async def add_daemon_set(cluster: PoolCluster, cpu: str) -> Any:
    spec: Any = workload_spec()
    spec["template"]["spec"]["containers"][0]["resources"] = {"limits": {"cpu": cpu}}
    metadata = {"name": "logs", "namespace": "default"}
    return await cluster.create("daemonsets.apps", {"metadata": metadata, "spec": spec})


async def add_driver(cluster: PoolCluster) -> None:
    spec = {"drivers": [{"name": "disks.example.com", "nodeID": "1"}]}
    await cluster.create("csinodes.storage.k8s.io", {"metadata": {"name": "control"}, "spec": spec})


@pytest.mark.parametrize("seed", [1, 2, 31])  # In 31, a machine joins just as it is given up.
def test_random_faults_leak_no_machine(seed: int) -> None:
    assert simulate(random_faults, seed).ordered


@simulated
async def test_each_pod_gets_the_cheapest_machine_that_fits(cluster: PoolCluster) -> None:
    taint, large = {"key": "spot", "effect": "NoSchedule"}, {"cpu": "8", "memory": "4Gi"}
    await cluster.create(POOLS, pool_manifest("large", price="3$/h", allocatable=large))
    await cluster.create(
        POOLS, pool_manifest("spot", price="1$/d", taints=[taint], labels={"a": "b"})
    )
    await cluster.add_pods(1, "7")
    await cluster.add_pods(1, "9")
    await cluster.add_pods(1, tolerations=[{"key": "spot"}], nodeSelector={"a": "b"})
    names = await start(cluster, 1)
    assert [name.partition("-")[0] for name in names] == ["large", "small", "spot"]
    node = cluster.get("nodes", names[2])
    assert (node.metadata.labels[POOL_LABEL], node.spec.taints[0].key) == ("spot", "spot")
    assert node.metadata.annotations[cost.PRICE] == "1$/d"
    assert "large (Insufficient cpu)" in dict(cluster.events)["NotTriggerScaleUp"]


@simulated
async def test_a_pool_grows_to_its_limits_and_shrinks_to_its_minimum(cluster: PoolCluster) -> None:
    assert len(await start(cluster, 5, minSize=1, costLimit="2$/h")) == 2
    assert "exceed its cost limit; 3 waiting pods would fit" in why(cluster)
    await cluster.change(POOLS, "small", lambda pool: pool.spec.ClearField("costLimit"))
    await sleep(40)
    assert "maximum size; 2 waiting pods" in why(cluster)
    await cluster.change(POOLS, "small", lambda pool: setattr(pool.spec, "maxSize", 2))
    await sleep(40)
    assert len(cluster.machines) == 2
    await cluster.remove_pods(cluster.all("pods"))
    await sleep(60)
    (last,) = cluster.machines
    assert why(cluster, last) == "it stays, because the pool is at its minimum size"
    assert len(cluster.ordered) == 3


@simulated
async def test_daemon_sets_take_their_room_on_a_new_machine(cluster: PoolCluster) -> None:
    await add_daemon_set(cluster, "1")
    assert not await start(cluster, 1)
    assert why(cluster) == "1 waiting pod would not fit on a new machine: Insufficient cpu"


@simulated
async def test_a_daemons_real_pod_counts_if_it_is_larger(cluster: PoolCluster) -> None:
    daemon_set = await add_daemon_set(cluster, "1m")
    await cluster.add_pods(1, "1", owner=daemon_set.metadata.uid, nodeName="control")
    assert not await start(cluster, 1)


@simulated
async def test_a_pod_whose_data_is_elsewhere_gets_no_machine(cluster: PoolCluster) -> None:
    await cluster.add_volume(*await start(cluster, 1))
    await cluster.create("persistentvolumeclaims", claim("a", volumeName=cluster.ordered[0]))
    await cluster.add_pods(1, volumes=[{"name": "a", "persistentVolumeClaim": {"claimName": "a"}}])
    await sleep(30)
    assert len(cluster.ordered) == cluster.get(POOLS, "small").status.unfitPods == 1


@simulated
async def test_a_gang_gets_all_its_machines_or_none(cluster: PoolCluster) -> None:
    metadata, policy = {"name": "a", "namespace": "default"}, {"gang": {"minCount": 4}}
    group = {"metadata": metadata, "spec": {"schedulingPolicy": policy}}
    await cluster.create("podgroups.scheduling.k8s.io", group)
    await cluster.add_pods(4, schedulingGroup={"podGroupName": "a"})
    assert not await start(cluster)
    await cluster.change(POOLS, "small", lambda pool: setattr(pool.spec, "maxSize", 9))
    await cluster.until(lambda: not cluster.pods_on(""))
    assert len(cluster.ordered) == 4


@simulated
async def test_a_pool_learns_that_its_machines_are_smaller(cluster: PoolCluster) -> None:
    cluster.real_cpu = "1"
    await start(cluster, 1)
    await sleep(100)
    assert (len(cluster.ordered), cluster.machines) == (1, {})


@pytest.mark.parametrize("lack", ["no example.com/gpu", "no CSI driver disks.example.com"])
def test_an_empty_pool_remembers_what_its_machines_lack(lack: str) -> None:
    async def scenario(cluster: PoolCluster) -> None:
        waiting, amounts = pod("a"), {"cpu": "2", "memory": "4Gi"}
        if "gpu" in lack:
            amounts["example.com/gpu"] = "1"
            waiting["spec"]["containers"][0]["resources"] = {"limits": amounts}
        else:
            await add_driver(cluster)
            waiting["spec"]["volumes"] = [{"name": "a", "csi": {"driver": "disks.example.com"}}]
        await cluster.create("pods", waiting)
        (name,) = await start(cluster, allocatable=amounts)
        await sleep(200)
        assert [*cluster.machines] == [name]  # Its add-ons may still be starting.
        await sleep(200)
        cluster.elect()
        await sleep(40)
        assert (cluster.ordered, cluster.machines) == ([name], {})
        assert f"like {name}, which had {lack}" in why(cluster)
        (inventory,) = inventories(cluster.cache)
        assert not shortfalls.remembered(cluster.cache, inventory, cluster.now + shortfalls.RETRY_S)
        await add_daemon_set(cluster, "0")
        await cluster.until(lambda: cluster.machines)

    simulate(scenario)


@simulated
async def test_a_host_path_volume_holds_its_machine_after_its_pod(cluster: PoolCluster) -> None:
    (name,) = await start(cluster, 1)
    await cluster.create("persistentvolumes", volume(hostPath={"path": "/data"}))
    mounts = [{"name": "a", "persistentVolumeClaim": {"claimName": "a"}}]
    await cluster.add_pods(1, "1m", nodeName=name, volumes=mounts)
    await cluster.remove_pods(cluster.all("pods"))
    await sleep(10)
    cluster.elect()
    await sleep(60)
    assert why(cluster, name) == "it stays, because it holds the data of persistentvolume/a"
    await cluster.delete("persistentvolumes", "a", drop_finalizer="kubernetes.io/pv-protection")
    await cluster.until(lambda: not cluster.machines)


@simulated
async def test_an_unanswered_create_keeps_its_place_in_the_limits(cluster: PoolCluster) -> None:
    cluster.fault = lambda action: "timeout" if action == "create" and not cluster.ordered else ""
    await start(cluster, 1, maxSize=1, provider={"command": {"name": "a"}, "timeoutSeconds": 10})
    await sleep(400)
    assert "may still take effect for 3600 s" in why(cluster, *cluster.ordered)
    await cluster.change(POOLS, "small", lambda new: setattr(new.spec.provider, "settleSeconds", 0))
    await cluster.until(lambda: not cluster.pods_on(""))


@simulated
async def test_alerts_and_metrics_report_limits_and_failures(cluster: PoolCluster) -> None:
    alerts, key = SurveyLab(cluster, 0), f"{POOLS}//small"
    await start(cluster, 2, maxSize=1)
    assert (await alerts.reasons())[key] == "MaxSizeReached"
    assert key not in await alerts.reasons("default")
    metrics = render(NODE_POOLS, cluster.get(POOLS, "small"))
    for name in ("spec_max_size", "status_size", "status_ready", "status_blocked_pods"):
        assert f'holdfast_nodepool_{name}{{nodepool="small"}} 1\n' in metrics
    await cluster.remove_pods(cluster.all("pods"))
    while cluster.all(CLAIMS, ""):
        await sleep(6)
        assert not await alerts.reasons()  # The removal of a machine is no problem.
    cluster.fault = lambda action: "error" if action == "create" else ""
    await cluster.add_pods(1)
    await sleep(30)
    assert (await alerts.reasons())[key] == "MachinesFailing"
    assert 'failures{nodepool="small"} 1' in render(NODE_POOLS, cluster.get(POOLS, "small"))
    cluster.fault = lambda _: "error"
    await sleep(200)
    assert (await alerts.reasons())[key] == "ProviderFailing"


@simulated
async def test_a_pool_with_machines_keeps_its_secret_and_is_not_pruned(
    cluster: PoolCluster,
) -> None:
    await cluster.create("secrets", {"metadata": {"name": "a", "namespace": "kube-system"}})
    deletion = Intent(IntentVerb.DELETE, "secrets", "kube-system", "a")
    await start(cluster, minSize=1, provider={"command": {"name": "a"}, "secretName": "a"})
    assert held_data.reason(kinds.by_resource(POOLS), cluster.get(POOLS, "small"))
    with pytest.raises(ApiError, match="update the Secret instead"):
        await cluster.change(POOLS, "small", lambda new: new.spec.provider.ClearField("secretName"))
    with pytest.raises(ApiError, match="nodepool/small needs this Secret"):
        await cluster.do(deletion)
    await cluster.delete(POOLS, "small")
    await cluster.until(lambda: not cluster.get(POOLS, "small"))
    await cluster.do(deletion)


@simulated
async def test_small_pods_move_together_unless_they_must_stay(cluster: PoolCluster) -> None:
    names, large = await start(cluster, 3), cluster.all("pods")
    for name, policy in zip(names, ("Never", "Always", "Always"), strict=True):
        await cluster.add_pods(1, "400m", nodeName=name, restartPolicy=policy)
    budget = {
        "metadata": {"name": "a", "namespace": "default"},
        "spec": {"maxUnavailable": 0, "selector": {}},
    }
    await cluster.create("poddisruptionbudgets.policy", budget)
    await cluster.remove_pods(large)
    await sleep(60)
    assert "has not finished its work" in why(cluster, names[0])
    assert "budget default/a allows no eviction" in why(cluster, names[1])
    await cluster.delete("poddisruptionbudgets.policy", "a")
    await cluster.until(lambda: [*cluster.machines] == names[:1])
    assert len(cluster.pods_on(names[0])) == len(cluster.ordered) == 3


@simulated
async def test_the_last_ready_replica_keeps_its_machine(cluster: PoolCluster) -> None:
    (first, second), large = await start(cluster, 2), cluster.all("pods")
    await cluster.add_pods(1, "100m", owner="db", nodeName=first)
    await cluster.remove_pods(large[:1] if large[0].spec.nodeName == first else large[1:])
    await cluster.do(*map(cluster.running, cluster.cache.list("pods")))
    await sleep(40)
    assert "has no replica elsewhere" in why(cluster, first)
    await cluster.add_pods(1, "100m", owner="db", nodeName=second)
    await sleep(10)
    assert "of the same workload is not ready yet" in why(cluster, first)
    await cluster.do(*map(cluster.running, cluster.cache.list("pods")))
    await cluster.until(lambda: [*cluster.machines] == [second])


@simulated
async def test_a_provider_that_looks_elsewhere_is_not_believed(cluster: PoolCluster) -> None:
    first, second = await start(cluster, minSize=2, maxSize=2)
    cluster.machines.clear()
    await cluster.delete(CLAIMS, first)
    await sleep(100)
    assert cluster.get(CLAIMS, first) and cluster.get("nodes", first)
    assert f"does not list {second}, which is running" in why(cluster)


@simulated
async def test_a_tainted_machine_does_not_fill_the_pool(cluster: PoolCluster) -> None:
    (name,) = await start(cluster, minSize=1)
    await cluster.change(
        "nodes", name, lambda node: node.spec.taints.add(key="a", effect="NoSchedule")
    )
    await cluster.add_pods(1)
    await sleep(320)
    assert cluster.ordered == [name]
    assert "taint" in why(cluster)


@pytest.mark.parametrize("count", [1, 2])
def test_a_new_node_that_waits_for_its_network_is_still_expected(count: int) -> None:
    async def scenario(cluster: PoolCluster) -> None:
        taint = {"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}
        for name in await start(cluster, minSize=count):
            await cluster.ready(name, "False")
            await cluster.change("nodes", name, lambda node: node.spec.taints.add(**taint))
        await cluster.add_pods(count)
        await sleep(30)
        assert len(cluster.ordered) == count
        assert "most nodes" not in why(cluster)

    simulate(scenario)


@simulated
async def test_a_pool_whose_machines_do_not_join_tries_only_one(cluster: PoolCluster) -> None:
    cluster.fault = lambda action: "error" if action == "boot" else ""
    await start(cluster, 3)
    await sleep(100)
    assert (len(cluster.ordered), len(cluster.machines)) == (4, 1)
    assert "did not join within 60 s" in why(cluster)


@simulated
async def test_dead_machines_are_replaced_but_kept_for_their_data(cluster: PoolCluster) -> None:
    plain, with_data, _ = await start(cluster, minSize=3, maxSize=4)
    await cluster.add_volume(with_data)
    for name in (with_data, plain):
        await cluster.kill(name)
        await sleep(55)
        assert name in cluster.machines
        await sleep(60)
    assert (cluster.get("nodes", plain), cluster.get(POOLS, "small").status.ready) == (None, 3)
    assert "is dead, but is not deleted, because it holds the data" in why(cluster, with_data)
    await cluster.delete(POOLS, "small")
    await sleep(100)
    assert [*cluster.machines] == [with_data]
    await cluster.remove_volume(with_data)
    await cluster.until(lambda: not cluster.machines and not cluster.get(POOLS, "small"))


@simulated
async def test_a_leader_that_is_cut_off_replaces_nothing(cluster: PoolCluster) -> None:
    names = await start(cluster, 2, maxSize=9)
    for name in names:
        await cluster.kill(name)
    await sleep(200)
    assert sorted(cluster.machines) == sorted(cluster.ordered) == names
    assert "most nodes are not ready" in why(cluster)
    cluster.machines.clear()  # Now the provider confirms their end.
    await cluster.until(lambda: not cluster.pods_on(""))


@simulated
async def test_a_create_that_succeeds_after_its_timeout_is_used(cluster: PoolCluster) -> None:
    cluster.fault = lambda action: "late effect" if action == "create" else ""
    await start(cluster, 1)
    await cluster.until(lambda: not cluster.pods_on(""))
    assert len(cluster.ordered) == 1


@simulated
async def test_a_machine_that_appears_much_later_is_deleted(cluster: PoolCluster) -> None:
    cluster.fault = lambda action: "timeout" if action == "create" else ""
    await start(cluster, 1)
    await cluster.remove_pods(cluster.all("pods"))
    await cluster.until(lambda: not cluster.all(CLAIMS, ""))
    (late,), uid = cluster.ordered, cluster.get(POOLS, "small").metadata.uid
    cluster.machines = {name: CloudMachine(uid) for name in (late, f"{late}0")}
    await sleep(60)
    assert [*cluster.machines] == [f"{late}0"]
    assert f"without a NodeClaim count against its limits: {late}0" in why(cluster)


@simulated
async def test_a_failing_pool_gives_way_to_a_dearer_one(cluster: PoolCluster) -> None:
    cluster.fault = lambda action: "error" if action == "create" and not cluster.ordered else ""
    await cluster.create(POOLS, pool_manifest("dear", price="2$/h"))
    (name,) = await start(cluster, 1)
    assert name.startswith("dear-")
    assert "create failed: out of stock" in why(cluster)


@pytest.mark.parametrize("is_adopted", [False, True])
def test_a_restored_copy_leaves_the_originals_machines_alone(is_adopted: bool) -> None:
    async def scenario(cluster: PoolCluster) -> None:
        names = await start(cluster, 1)
        cluster.tasks[1].cancel()  # the leader
        cluster.counts.clear()
        leader = cluster.elect("copy")
        await cluster.kill(*names)
        await sleep(100)
        assert not cluster.counts
        assert f"{ADOPTED_BY}=copy" in why(cluster)
        adoption = {ADOPTED_BY: "copy" if is_adopted else "original"}
        await cluster.change(
            POOLS, "small", lambda pool: pool.metadata.annotations.update(adoption)
        )
        await sleep(100)
        assert names[0] in cluster.machines
        await cluster.delete(POOLS, "small")
        await cluster.until(leader.done)
        assert [*cluster.machines] == ([] if is_adopted else names)

    simulate(scenario)
