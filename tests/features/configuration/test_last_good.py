"""Test that an automatic rollback also returns to the last good ConfigMaps and Secrets."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import kinds
from holdfast.api.apps.v1.apps_pb2 import ReplicaSet
from holdfast.api.objects import configuration, last_good, readiness, rollouts
from holdfast.control.controllers import create_controllers
from holdfast.control.registry.subresources import status_metadata
from tests.features.configuration.scenario import DEPLOYMENTS, Scenario, metadata
from tests.support.world import World

all_kinds = pytest.mark.parametrize("resource", configuration.WORKLOADS)
AUTO = {rollouts.AUTO_ROLLBACK: "true", rollouts.PROGRESS_DEADLINE: "5s"}
GOOD = {("web:1", "red")}


class Chart(Scenario):
    """Writes the ConfigMap before the workload, as Helm does."""

    @classmethod
    async def install(cls, resource: str, annotations: dict[str, str] = AUTO) -> Chart:
        chart = cls(await World().boot(), resource)
        await chart.world.node("n2")
        await chart.start(annotations)
        return chart

    async def upgrade(self, image: str, color: str) -> None:
        await self.set_color(color)
        await self.settle()
        await self.set_image(image)
        await self.settle()

    async def annotate(self, annotations: dict[str, str]) -> None:
        await self.world.change(
            self.resource, "web", lambda w: w.metadata.annotations.update(annotations)
        )

    async def rest(self) -> None:
        await self.world.settle()
        for _ in range(3):
            await self.world.wait(70)

    async def lose_pods(self) -> None:
        for pod in self.world.all("pods"):
            await self.world.delete("pods", pod.metadata.name)
        await self.settle()

    async def set_password(self, value: bytes) -> None:
        await self.world.change("secrets", "keys", lambda s: s.data.update({"password": value}))

    def passwords(self) -> set[bytes]:
        uses = (pod.spec.containers[0].env[0].valueFrom for pod in self.world.all("pods"))
        names = (use.secretKeyRef.localObjectReference.name for use in uses)
        return {self.world.get("secrets", name).data.get("password") for name in names}

    async def assert_live_update(self) -> None:
        pods = self.pod_uids()
        await self.set_color("live")
        assert {color for _, color in self.running()} == {"live"}
        await self.rest()
        assert self.pod_uids() == pods


@all_kinds
async def test_surviving_and_later_pods_read_the_good_configuration(resource: str) -> None:
    chart = await Chart.install(resource)
    await chart.set_password(b"wrong")
    await chart.upgrade("broken", "bad")
    chart.world.start(*create_controllers())
    await chart.rest()
    assert (chart.running(), chart.passwords()) == (GOOD, {b"one"})
    await chart.lose_pods()
    assert (chart.running(), len(chart.pod_uids())) == (GOOD, 2)
    assert chart.world.get("configmaps", "settings").data == {"c": "bad"}
    message = rollouts.true_condition(chart.workload, rollouts.ROLLED_BACK).message
    assert message.endswith("the last good version of configmap/settings, secret/keys")


@all_kinds
async def test_helm_rollback_returns_to_live_updates(resource: str) -> None:
    chart = await Chart.install(resource)
    await chart.upgrade("broken", "bad")
    await chart.rest()
    await chart.upgrade("web:1", "red")
    assert chart.running() == GOOD
    await chart.assert_live_update()
    assert [copy.data for copy in chart.copies()] == [{"c": "live"}]


@all_kinds
async def test_an_undo_keeps_the_good_content_until_the_source_changes(resource: str) -> None:
    chart = await Chart.install(resource)
    for color in ("bad", "worse"):
        await chart.upgrade("broken", color)
        await chart.rest()
        await chart.undo()
        await chart.rest()
        assert chart.running() == GOOD
    await chart.set_color("fixed")
    await chart.rest()
    assert chart.running() == {("web:1", "fixed")}


@all_kinds
async def test_opting_in_restarts_nothing_and_a_live_update_becomes_good(resource: str) -> None:
    chart = await Chart.install(resource, {})
    pods = chart.pod_uids()
    await chart.annotate(AUTO)
    await chart.settle()
    await chart.assert_live_update()
    assert chart.pod_uids() == pods
    await chart.upgrade("broken", "bad")
    await chart.rest()
    assert chart.running() == {("web:1", "live")}


@all_kinds
async def test_a_good_release_becomes_the_one_to_return_to(resource: str) -> None:
    chart = await Chart.install(resource)
    for image, color in (("broken", "bad"), ("web:2", "blue"), ("broken", "bad")):
        await chart.upgrade(image, color)
        await chart.rest()
    assert chart.running() == {("web:2", "blue")}


@all_kinds
async def test_a_release_may_delete_the_config_map_that_it_renamed(resource: str) -> None:
    def rename(workload: Any) -> None:
        spec = workload.spec.template.spec
        spec.volumes[0].volumeSource.configMap.localObjectReference.name = "renamed"
        spec.containers[0].image = "broken"

    chart = await Chart.install(resource)
    await chart.world.create("configmaps", {"metadata": metadata("renamed")})
    await chart.world.change(resource, "web", rename)
    await chart.world.delete("configmaps", "settings")
    await chart.rest()
    assert chart.running() == GOOD
    await chart.undo()
    await chart.rest()
    assert chart.running() == GOOD


@all_kinds
async def test_old_pods_that_the_new_configuration_breaks_are_no_excuse(resource: str) -> None:
    chart = await Chart.install(resource)
    await chart.upgrade("broken", "bad")
    world = chart.world
    await world.do(*(world.running(pod, "False") for pod in world.cache.list("pods")))
    await chart.rest()
    assert chart.running() == GOOD
    assert all(map(readiness.pod_ready, world.all("pods")))


async def test_what_the_release_did_not_change_stays_live_after_the_rollback() -> None:
    chart = await Chart.install(DEPLOYMENTS)
    await chart.upgrade("broken", "bad")
    await chart.rest()
    pods = chart.pod_uids()
    await chart.set_password(b"rotated")
    await chart.rest()
    assert (chart.running(), chart.passwords(), chart.pod_uids()) == (GOOD, {b"rotated"}, pods)


@pytest.mark.parametrize(("surge", "unavailable"), [(1, 0), (0, 1)])
async def test_pods_are_replaced_within_the_bounds_of_the_strategy(
    surge: int, unavailable: int
) -> None:
    def set_bounds(workload: Any) -> None:
        rolling = workload.spec.strategy.rollingUpdate
        for bound, value in ((rolling.maxSurge, surge), (rolling.maxUnavailable, unavailable)):
            bound.Clear()
            bound.intVal = value

    def check() -> None:
        pods = [*filter(readiness.pod_active, chart.world.all("pods"))]
        assert sum(map(readiness.pod_ready, pods)) >= 2 - unavailable
        assert sum(pod.spec.containers[0].image == "web:1" for pod in pods) <= 2 + surge

    chart = await Chart.install(DEPLOYMENTS)
    await chart.world.change(DEPLOYMENTS, "web", set_bounds)
    await chart.upgrade("broken", "bad")
    await chart.annotate({rollouts.ACTION: "abort"})
    await chart.world.settle(check=check)
    assert chart.running() == GOOD


async def test_recreate_never_runs_more_pods_than_replicas() -> None:
    def recreate(workload: Any) -> None:
        workload.spec.strategy.Clear()
        workload.spec.strategy.type = "Recreate"

    def check() -> None:
        assert len(chart.pod_uids()) <= 2

    chart = await Chart.install(DEPLOYMENTS)
    await chart.world.change(DEPLOYMENTS, "web", recreate)
    await chart.upgrade("broken", "bad")
    await chart.rest()
    assert chart.running() == GOOD
    await chart.set_color("red")
    await chart.set_image("web:1")
    await chart.world.settle(check=check)
    await chart.assert_live_update()


async def test_a_full_quota_does_not_hold_up_the_rollback() -> None:
    chart = await Chart.install(DEPLOYMENTS)
    chart.world.engine.term = 0
    quota = {"metadata": metadata("few"), "spec": {"hard": {"configmaps": "1"}}}
    await chart.world.create("resourcequotas", quota)
    await chart.settle()
    await chart.upgrade("broken", "bad")
    await chart.rest()
    assert (chart.running(), len(chart.copies())) == (GOOD, 1)


def test_a_status_update_cannot_pin_a_revision() -> None:
    stored = ReplicaSet()
    sent = ReplicaSet(metadata={"uid": "u", "annotations": {last_good.RECORD: "{}", "a": "b"}})
    status_metadata.copy_metadata(stored, sent, kinds.by_resource("replicasets.apps"))
    assert dict(stored.metadata.annotations) == {"a": "b"}


@all_kinds
async def test_a_failure_during_an_undo_returns_to_its_configuration(resource: str) -> None:
    chart = await Chart.install(resource)
    await chart.set_image("web:2")
    await chart.rest()
    await chart.undo()
    await chart.upgrade("broken", "bad")
    await chart.rest()
    await chart.lose_pods()
    assert chart.running() == GOOD
