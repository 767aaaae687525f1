"""Releases of Swarm stacks: slots, global services, and the pace of updates and rollbacks."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects import readiness, replica_timing, slots, surge, taints, task_templates
from holdfast.applications.operations import lifecycle
from holdfast.control.controllers.daemonset.nodes import target_node
from tests.applications.watched import WatchedShop
from tests.applications.world_client import application_of
from tests.support.releases import describe

PER_SLOT = {"data": {"name": "{{.Service.Name}}-{{.Task.Slot}}"}}
DATA = ["data:/data:nocopy"]
NUMBERED = {"environment": {"ID": "{{.Task.Slot}}"}}


def stack(image: str = "app:1", volumes: Any = None, keys: Any = None, **deploy: Any) -> Any:
    deploy["update_config"] = {"monitor": "1s"} | deploy.get("update_config", {})
    service = {"image": image, "restart": "always", "deploy": deploy} | (keys or {})
    if volumes:
        service["volumes"] = DATA
    return describe({"app": service}, volumes=volumes or {})


async def three_nodes(description: Any = None) -> WatchedShop:
    shop = await WatchedShop.create()
    for name in "n2", "n3":
        await shop.world.node(name)
    if description:
        await release(shop, description)
    return shop


async def release(shop: WatchedShop, description: Any, phase: str = "Succeeded") -> None:
    await shop.deploy(description)
    status = await shop.finish()
    assert status.phase == phase, status.message


def active(shop: WatchedShop) -> list[Any]:
    return [*filter(readiness.pod_active, shop.pods("app"))]


def claims_by(shop: WatchedShop, key: Any) -> dict[str, str]:
    pods = active(shop)
    found = {key(p): p.spec.volumes[0].volumeSource.persistentVolumeClaim.claimName for p in pods}
    assert len(found) == len(pods)
    return found


def claims(shop: WatchedShop) -> list[str]:
    return sorted(each.metadata.name for each in shop.world.all("persistentvolumeclaims"))


def nodes(shop: WatchedShop) -> list[str]:
    return sorted(map(target_node, active(shop)))


class PodHistory:
    """Records each pod that becomes ready or is gone, as (time, "+" or "-", slot)."""

    def __init__(self, shop: WatchedShop, slot_of: Any = slots.number_of) -> None:
        self.events: list[tuple[float, str, str]] = []
        self._shop, self._slot_of = shop, slot_of
        self._ready = {pod.metadata.uid for pod in active(shop)}
        shop.world.cache.subscribe("pods", self._note)

    def _note(self, updates: Any) -> None:
        for update in updates:
            pod, sign = update.entry.message, ""
            if update.new is None:
                sign = "-"
            elif readiness.pod_ready(pod) and pod.metadata.uid not in self._ready:
                self._ready.add(pod.metadata.uid)
                sign = "+"
            if sign:
                self.events.append((self._shop.world.now, sign, self._slot_of(pod)))

    @property
    def trace(self) -> str:
        return " ".join(sign + slot for _, sign, slot in self.events)


async def test_each_slot_keeps_its_volume_through_scaling_failures_and_undo():
    shop = await three_nodes(stack(volumes=PER_SLOT, replicas=2))
    own = {str(n): f"shop-app-{n}" for n in (1, 2, 3)}
    application = await application_of(shop)
    for count in 3, 1, 3:
        await lifecycle.scale(application, {"app": count})
        await shop.world.wait(2)
        assert claims_by(shop, slots.number_of) == dict([*own.items()][:count])
        assert claims(shop) == [*own.values()]
    uids = [each.metadata.uid for each in shop.world.all("persistentvolumeclaims")]
    await release(shop, stack("broken", volumes=PER_SLOT, replicas=2), "Failed")
    await release(shop, stack("app:2", volumes=PER_SLOT, replicas=2))
    await shop.undo()
    assert (await shop.finish()).phase == "Succeeded"
    assert claims_by(shop, slots.number_of) == own
    assert [each.metadata.uid for each in shop.world.all("persistentvolumeclaims")] == uids


async def test_the_claims_of_further_slots_are_as_the_description_says():
    shop = await three_nodes(stack(volumes=PER_SLOT, replicas=3))
    await release(shop, stack(volumes=PER_SLOT, replicas=3), "Unchanged")
    sized = {"data": PER_SLOT["data"] | {"driver_opts": {"size": "2g"}}}
    shop = await three_nodes(stack(volumes=sized, replicas=2))
    sizes = (each.spec.resources.requests for each in shop.world.all("persistentvolumeclaims"))
    assert [each["storage"].string for each in sizes] == ["2Gi", "2Gi"]


async def test_one_replica_with_a_volume_for_each_slot_may_be_scaled():
    shop = await three_nodes(stack(volumes=PER_SLOT))
    await lifecycle.scale(await application_of(shop), {"app": 2})
    await shop.world.wait(2)
    assert claims_by(shop, slots.number_of) == {"1": "shop-app-1", "2": "shop-app-2"}


async def test_a_slot_waits_for_the_end_of_its_deleted_pod():
    shop = await three_nodes(stack(volumes=PER_SLOT, replicas=2))
    name = next(pod.metadata.name for pod in active(shop) if slots.number_of(pod) == "1")
    shop.world.slow_pods.add(name)
    await shop.world.delete("pods", name)
    await shop.world.wait(5)
    assert [*claims_by(shop, slots.number_of)] == ["2"]
    shop.world.slow_pods.clear()
    await shop.world.wait(2)
    assert claims_by(shop, slots.number_of) == {"1": "shop-app-1", "2": "shop-app-2"}


@pytest.mark.parametrize(
    ("update", "trace"),
    [
        ({}, "-1 +1 -2 +2 -3 +3"),
        ({"order": "stop-first", "delay": "5s"}, "-1 +1 -2 +2 -3 +3"),
        ({"order": "start-first", "delay": "5s"}, "+1 -1 +2 -2 +3 -3"),
    ],
)
async def test_an_update_goes_from_slot_to_slot(update, trace):
    shop = await three_nodes(stack(keys=NUMBERED, replicas=3, update_config=update))
    history = PodHistory(shop)
    await release(shop, stack("app:2", keys=NUMBERED, replicas=3, update_config=update))
    assert history.trace == trace
    ready = [at for at, sign, _ in history.events if sign == "+"]
    assert all((later - at >= 5) == ("delay" in update) for at, later in pairwise(ready))


async def test_replicas_that_stop_first_take_turns_and_wait_for_the_old_pod():
    update = {"order": "stop-first", "parallelism": 2}
    shop = await three_nodes(stack(replicas=5, update_config=update))
    shop.world.slow_pods.update(pod.metadata.name for pod in active(shop))
    await shop.deploy(stack("app:2", replicas=5, update_config=update))
    await shop.world.wait(20)
    assert len(active(shop)) == 3 and {*shop.images("app")} == {shop.images("app")[0]}
    shop.world.slow_pods.clear()
    assert (await shop.finish()).phase == "Succeeded"
    # Unlike a slot, such a replica is replaced as soon as its node is lost.
    assert surge.overlap_risk(active(shop)[0], shop.world.get("deployments.apps", "app"), 5) is None


async def test_a_delay_above_the_deadline_fails_no_release():
    update = {"delay": "20m"}
    shop = await three_nodes(stack(replicas=2, update_config=update))
    await release(shop, stack("app:2", replicas=2, update_config=update))


async def test_an_undo_has_the_pace_of_rollbacks():
    settings = {
        "replicas": 3,
        "update_config": {"order": "start-first", "delay": "30s"},
        "rollback_config": {"order": "stop-first", "parallelism": 0},
    }
    shop = await three_nodes(stack(**settings))
    await release(shop, stack("app:2", **settings))
    history = PodHistory(shop)
    await shop.undo()
    assert (await shop.finish()).phase == "Succeeded"
    assert history.trace.startswith("- ") and history.events[-1][0] - history.events[0][0] < 30


async def test_a_global_service_follows_the_nodes_and_their_labels():
    shop = await three_nodes(
        stack(mode="global", placement={"constraints": ["node.labels.agent != no"]})
    )
    assert nodes(shop) == ["n1", "n2", "n3"]
    await shop.world.node("n4")
    await shop.world.change("nodes", "n2", lambda node: node.metadata.labels.update(agent="no"))
    await shop.world.wait(2)
    assert nodes(shop) == ["n1", "n3", "n4"]
    assert shop.world.get("deployments.apps", "app").status.availableReplicas == 3


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
async def test_a_global_service_is_released_without_a_node_that_is_down(order):
    shop = await three_nodes(stack(mode="global", update_config={"order": order}))

    def lose(node):
        node.spec.taints.add(key=taints.UNREACHABLE, effect=taints.NO_EXECUTE)

    await shop.world.change("nodes", "n2", lose)
    lost = next(pod for pod in active(shop) if pod.spec.nodeName == "n2")
    await shop.report(lost, lambda status: status.ClearField("conditions"))
    await shop.world.wait(50)
    assert nodes(shop) == ["n1", "n2", "n3"]  # I11
    await release(shop, stack("app:2", mode="global", update_config={"order": order}))
    assert nodes(shop) == ["n1", "n3"]


async def test_a_drained_node_loses_its_pod_and_gets_its_volume_back():
    shop = await three_nodes(stack(mode="global", volumes={"data": {}}))
    before = claims_by(shop, target_node)
    assert sorted(before.values()) == ["shop-data", "shop-data-slot-2", "shop-data-slot-3"]
    for node, name in before.items():
        selected = {"volume.kubernetes.io/selected-node": node}
        await shop.world.change(
            "persistentvolumeclaims", name, lambda c, s=selected: c.metadata.annotations.update(s)
        )
    await shop.world.change("nodes", "n1", lambda node: setattr(node.spec, "unschedulable", True))
    await shop.world.delete(
        "pods", next(pod.metadata.name for pod in active(shop) if pod.spec.nodeName == "n1")
    )
    await shop.world.node("n0")
    await shop.world.wait(2)
    assert nodes(shop) == ["n0", "n2", "n3"]
    await shop.world.change("nodes", "n1", lambda node: node.spec.ClearField("unschedulable"))
    await release(shop, stack("app:2", mode="global", volumes={"data": {}}))
    assert claims_by(shop, target_node) == before | {"n0": "shop-data-slot-4"}


async def test_a_global_service_is_stopped_started_and_rolled_back_but_not_scaled():
    shop = await three_nodes(stack(mode="global"))
    application = await application_of(shop)
    with pytest.raises(ApiError, match="app has one pod on each node"):
        await lifecycle.scale(application, {"app": 2})
    await lifecycle.stop(application)
    await shop.world.node("n4")
    await shop.world.wait(2)
    assert nodes(shop) == []
    await lifecycle.start(application)
    await shop.world.wait(2)
    await release(shop, stack("broken", mode="global"), "Failed")
    assert nodes(shop) == ["n1", "n2", "n3", "n4"] and all(map(readiness.pod_ready, active(shop)))
    await release(shop, stack())
    assert len(active(shop)) == 1
    await shop.undo()
    await shop.finish()
    assert nodes(shop) == ["n1", "n2", "n3", "n4"]


async def test_a_global_pod_that_has_ended_is_not_replaced():
    shop = await three_nodes(stack(mode="global", restart_policy={"condition": "none"}))

    def succeed(status):
        status.phase = "Succeeded"
        del status.conditions[:]
        status.containerStatuses.add(name="app").state.terminated.exitCode = 0

    for left in ["n2", "n3"], ["n3"], []:
        await shop.report(min(active(shop), key=target_node), succeed)
        await shop.world.wait(5)
        assert nodes(shop) == left


@pytest.mark.parametrize(
    ("deploy", "message"),
    [
        ({"placement": {"constraints": ["node.labels.disk == ssd"]}}, "no node matches disk=ssd"),
        ({"placement": {"max_replicas_per_node": 1}, "replicas": 4}, "room for 3 of its 4"),
    ],
)
async def test_a_placement_that_cannot_be_met_stops_nothing(deploy, message):
    shop = await three_nodes(stack())
    before = [pod.metadata.uid for pod in active(shop)]
    await shop.deploy(stack(**deploy))
    status = await shop.finish()
    assert "services.app.deploy.placement" in str(status) and message in str(status)
    assert [pod.metadata.uid for pod in active(shop)] == before


async def test_a_new_restart_policy_reaches_the_running_pods():
    policy = {"condition": "any", "max_attempts": 3}
    shop = await three_nodes(stack(restart_policy=policy))
    (before,) = active(shop)
    await release(shop, stack(restart_policy=policy | {"delay": "5s", "window": "2m"}))
    (pod,) = active(shop)
    assert pod.metadata.uid == before.metadata.uid
    assert replica_timing.restart_timing(pod.metadata.annotations) == (5, 120, True)


async def test_pods_fill_in_only_swarms_own_placeholders():
    variables = {
        "A": "{{ .Service.Name }}.{{.Task.Slot}}@{{.Node.Hostname}} {{.Other}}",
        "B": '{{index .Service.Labels "tier"}}',
        "C": "{{range .Entries}}{{.Message}}{{end}}",
    }
    keys = {"environment": variables, "hostname": "peer-{{.Task.Slot}}"}
    shop = await three_nodes(stack(keys=keys, replicas=2, labels={"tier": "back"}))
    pod = max(active(shop), key=slots.number_of)
    assert task_templates.hostname_of(pod) == "peer-2"
    assert task_templates.variables_of(pod, variables) == {
        "A": "shop_app.2@n1 {{.Other}}",
        "B": "back",
    }
