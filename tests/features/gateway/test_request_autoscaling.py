"""Tests for HPAs on `requests-per-second`, between real controllers and a real monitor."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest

from holdfast.control.controllers.deployment import DeploymentController
from holdfast.control.controllers.hpa import HpaController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.features.gateway.backends import ZeroScaledWorkloads
from holdfast.control.sessions.metric_subscriptions import CustomMetric
from tests.features.gateway.objects import add_service, route
from tests.features.gateway.traffic import PlayedGateway, TrafficLeader, series, traffic_leader
from tests.support.autoscaling import KEY, RESOURCE, ScaledDeployment, autoscaler
from tests.support.objects import deployment

HELD = [{"namespace": "default", "service": "web", "count": 200}]
DEPLOYMENT = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
SERVICE = {"apiVersion": "v1", "kind": "Service", "name": "web"}
INGRESS = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "shop"}


def rate(metric_type: str = "Object", described: Any = DEPLOYMENT, **labels: str) -> dict[str, Any]:
    """Return a metric whose target is 10 requests per second and pod."""
    selector = {"selector": {"matchLabels": labels}} if labels else {}
    source = {
        "metric": {"name": "requests-per-second", **selector},
        "target": {"type": "AverageValue", "averageValue": "10"},
        **({"describedObject": described} if metric_type == "Object" else {}),
    }
    return {"type": metric_type, metric_type.lower(): source}


class RoutedCluster(ScaledDeployment):
    """A cluster in which a route leads to the Deployment "web"."""

    def __init__(self, leader: TrafficLeader) -> None:
        super().__init__(leader.world)
        self.leader = leader
        self.controller = HpaController(self.pod_metrics, requests=leader.monitor)

    async def autoscale(self, metric: dict[str, Any], minimum: int = 0) -> None:
        behavior = {"scaleDown": {"stabilizationWindowSeconds": 0}}
        tree = autoscaler(minReplicas=minimum, metrics=[metric], behavior=behavior)
        await self.world.create(RESOURCE, tree)
        await self.world.settle()

    async def send(self, gateway: PlayedGateway, *items: dict[str, Any]) -> int:
        """Report the same requests for longer than a window, and return the replicas."""
        for _ in range(14):
            await gateway.report(*items)
            await self.advance(1.0)
        return self.replicas

    async def idle_at_zero(self) -> PlayedGateway:
        gateway = await self.leader.connect()
        await self.autoscale(rate())
        assert await self.advance(12.0) == 0
        return gateway

    def requests(self, count: int, **fields: Any) -> dict[str, Any]:
        (replica_set,) = self.world.all("replicasets.apps")
        return series(count, controller=f"ReplicaSet/{replica_set.metadata.name}", **fields)

    @property
    def holds_requests(self) -> bool:
        return ZeroScaledWorkloads(self.world.cache, "default").any_selected_by({"app": "web"})


@pytest.fixture
async def env() -> AsyncIterator[RoutedCluster]:
    async with traffic_leader() as leader:
        instance, world = RoutedCluster(leader), leader.world
        world.start(DeploymentController(), ReplicaSetController(), instance.controller)
        await world.create("deployments.apps", deployment(2))
        await add_service(world, selector={"app": "web"})
        backend = {"service": {"name": "web", "port": {"number": 80}}}
        metadata = {"name": "shop", "namespace": "default"}
        await world.create(
            "ingresses.networking.k8s.io",
            {"metadata": metadata, "spec": {"defaultBackend": backend}},
        )
        leader.term.put("test", [route("shop", "web")])
        await world.settle()
        yield instance


@pytest.mark.parametrize(
    ("metric", "replicas"),
    [
        (rate("Pods"), 3),
        (rate(), 3),
        (rate(described=SERVICE), 4),
        (rate(described=INGRESS), 6),
        (rate("External"), 6),
        (rate("External", service="web", ingress="shop"), 4),
    ],
)
async def test_each_type_counts_its_own_requests(
    env: RoutedCluster, metric: dict[str, Any], replicas: int
) -> None:
    gateway = await env.leader.connect()
    await env.autoscale(metric, minimum=1)
    canary, other = series(10, controller="ReplicaSet/canary"), series(19, "other")
    assert await env.send(gateway, env.requests(28), canary, other) == replicas


async def test_silence_is_zero_only_after_a_window_with_a_gateway(env: RoutedCluster) -> None:
    await env.autoscale(rate())
    assert await env.advance(60.0) == 2
    assert env.hpa_condition() == ("False", "FailedGetObjectMetric")
    await env.leader.connect()
    assert await env.advance(8.0) == 2
    assert await env.advance(4.0) == 0


async def test_a_workload_without_a_route_is_not_scaled_down(env: RoutedCluster) -> None:
    env.leader.term.put("test", [])
    await env.leader.connect()
    await env.autoscale(rate())
    assert await env.advance(60.0) == 2


async def test_the_pods_own_metric_has_precedence_even_during_a_gap(env: RoutedCluster) -> None:
    gateway = await env.leader.connect()
    env.values = {CustomMetric("requests-per-second"): 10.0}
    await env.autoscale(rate("Pods"), minimum=1)
    assert await env.send(gateway, env.requests(60)) == 2
    env.values = {}
    assert await env.advance(60.0) == 2


async def test_a_request_in_flight_keeps_one_replica(env: RoutedCluster) -> None:
    gateway = await env.leader.connect()
    await env.autoscale(rate())
    await gateway.report(env.requests(0, in_flight=1))
    assert await env.advance(60.0) == 1
    await gateway.report(env.requests(1))
    assert await env.advance(2.0) == 1
    assert await env.advance(12.0) == 0


async def test_a_held_request_wakes_the_workload(env: RoutedCluster) -> None:
    gateway = await env.idle_at_zero()
    assert env.holds_requests
    await gateway.report(held=[{**HELD[0], "service": "other"}])
    assert not list(env.controller.keys_to_wake(env.world.cache, "default"))
    await gateway.report(held=HELD)
    assert list(env.controller.keys_to_wake(env.world.cache, "default")) == [KEY]
    assert await env.advance() == 1
    await gateway.report()
    assert await env.advance(2.0, 3) == 1
    assert await env.advance(12.0) == 0


async def test_a_pod_that_starts_slowly_outlasts_the_requests_that_woke_it(
    env: RoutedCluster,
) -> None:
    gateway = await env.idle_at_zero()

    def break_image(workload: Any) -> None:
        workload.spec.template.spec.containers[0].image = "broken"

    await env.world.change("deployments.apps", "web", break_image)
    await gateway.report(held=HELD)
    assert await env.advance() == 1
    await gateway.report()
    assert await env.advance(60.0, 5) == 1
    assert await env.advance(60.0, 7) == 0


async def test_a_workload_that_a_user_stopped_is_not_woken(env: RoutedCluster) -> None:
    gateway = await env.leader.connect()
    await env.autoscale(rate())
    await env.scale(0)
    await gateway.report(held=HELD)
    assert await env.advance(2.0, 2) == 0
    assert not env.holds_requests


async def test_requests_are_not_held_for_another_metric(env: RoutedCluster) -> None:
    metric = rate("External")
    metric["external"]["metric"]["name"] = "jobs"
    await env.autoscale(metric)
    assert not env.holds_requests
