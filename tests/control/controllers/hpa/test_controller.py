"""Tests for the HPA controller, in an in-memory cluster where each test sets the pods' metrics.

`World` is that cluster, and its `settle` runs the controllers until they are idle. An `Intent` is
one write request to the API server.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.objects.conditions import condition
from holdfast.control.controllers.deployment import DeploymentController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.sessions.metric_subscriptions import (
    CustomMetric,
    MetricInterest,
    MetricSubscription,
)
from tests.support.autoscaling import (
    RESOURCE,
    RecordingHpaController,
    ScaledDeployment,
    autoscaler,
)
from tests.support.objects import deployment, pod, replica_set, template
from tests.support.world import World

PROMETHEUS = {"prometheus.io/scrape": "true"}
JOBS = {"metric": {"name": "jobs"}, "target": {"type": "AverageValue", "averageValue": "10"}}
"""A custom metric named "jobs", with its target."""


async def cluster(replicas: int = 2, **spec: Any) -> ScaledDeployment:
    """Start the controllers. `replicas` is the Deployment's, and `spec` is the HPA's."""
    world = await World().boot()
    await world.node()
    instance = ScaledDeployment(world)
    world.start(DeploymentController(), ReplicaSetController(), RecordingHpaController(instance))
    manifest = deployment(replicas)
    manifest["spec"]["template"]["spec"]["containers"][0]["resources"] = {
        "requests": {"cpu": "100m"}
    }
    await world.create("deployments.apps", manifest)
    await world.settle()
    await world.wait(1.0)  # CPU usage counts from the second after a pod has become ready.
    await world.create(RESOURCE, autoscaler(**spec))
    await world.settle()
    return instance


async def test_scales_up_and_down_with_the_load() -> None:
    env = await cluster()
    assert (await env.advance(), env.hpa_condition()) == (2, ("True", "ValidMetricFound"))
    env.milli = 240
    assert await env.advance() == 4  # The count at most doubles in the first 15 s.
    assert await env.advance(15.0) == 6
    assert env.hpa_condition("ScalingLimited") == ("True", "TooManyReplicas")
    reason = "cpu resource utilization (percentage of request) above target"
    assert ("SuccessfulRescale", f"New size: 4; reason: {reason}") in env.world.events
    env.milli = 10
    assert await env.advance(2.0, 120) == 6
    assert env.hpa_condition("AbleToScale") == ("True", "ScaleDownStabilized")
    assert await env.advance(10.0, 8) == 1
    status = env.world.get(RESOURCE, "web").status
    assert (status.currentReplicas, status.desiredReplicas) == (1, 1)
    assert status.currentMetrics[0].resource.current.averageUtilization == 10


async def test_bounds_are_enforced_after_manual_scaling() -> None:
    env = await cluster(minReplicas=2)
    await env.scale(9)
    assert await env.advance() == 6
    await env.scale(1)
    assert await env.advance() == 2
    await env.scale(0)
    assert (await env.advance(), env.hpa_condition()) == (0, ("False", "ScalingDisabled"))
    await env.scale(3)
    assert (await env.advance(2.0, 2), env.hpa_condition()) == (3, ("True", "ValidMetricFound"))


async def test_scales_to_and_from_zero() -> None:
    behavior = {"scaleDown": {"stabilizationWindowSeconds": 0}}
    metrics = [{"type": "External", "external": JOBS}]
    env = await cluster(minReplicas=0, metrics=metrics, behavior=behavior)
    queue = pod("queue", {"app": "queue"})
    queue["metadata"]["annotations"] = PROMETHEUS
    await env.world.create("pods", queue)
    await env.world.settle()
    env.values = {CustomMetric("jobs"): 0.0}
    assert await env.advance() == 0
    assert env.hpa_condition("ScaledToZero") == ("True", "ScaledToZero")
    assert env.subscription == MetricSubscription(
        (MetricInterest("default", "", (CustomMetric("jobs"),)),), frozenset({"n1"})
    )
    env.values = {CustomMetric("jobs"): 30.5}
    assert await env.advance() == 4
    assert env.hpa_condition("ScaledToZero") == ("False", "NotScaledToZero")
    await env.scale(0)  # A manual scale to zero disables autoscaling.
    assert (await env.advance(30.0), env.hpa_condition()) == (0, ("False", "ScalingDisabled"))


@pytest.mark.parametrize(
    ("metric", "value", "wanted", "shown"),
    [
        ({"type": "Pods", "pods": JOBS}, 25.0, 4, "25"),
        ({"type": "Pods", "pods": JOBS}, 10.9, 2, "10900m"),
        ({"type": "Object", "object": JOBS}, 15.0, 3, "15"),
        ({"type": "External", "external": JOBS}, 15.0, 3, "15"),
        (
            {"type": "External", "external": {**JOBS, "target": {"type": "Value", "value": "20"}}},
            15.0, 3, "30",
        ),
    ],
)  # fmt: skip
async def test_scales_on_custom_and_external_metrics(
    metric: dict[str, Any], value: float, wanted: int, shown: str
) -> None:
    """Each pod exposes `value`. `wanted` is the replica count, `shown` the value in the status."""
    if metric["type"] == "Object":
        service = {"apiVersion": "v1", "kind": "Service", "name": "web"}
        metric = {"type": "Object", "object": {**JOBS, "describedObject": service}}
    env = await cluster(metrics=[metric])
    ports = [{"port": 80}]
    await env.world.create(
        "services",
        {
            "metadata": {"name": "web", "namespace": "default"},
            "spec": {"selector": {"app": "web"}, "ports": ports},
        },
    )
    env.values = {CustomMetric("jobs"): value}
    for replica in env.world.all("pods"):
        name = replica.metadata.name
        await env.world.change("pods", name, lambda p: p.metadata.annotations.update(PROMETHEUS))
    assert await env.advance() == wanted
    status = env.world.get(RESOURCE, "web").status.currentMetrics[0]
    current = getattr(status, metric["type"].lower()).current
    assert (current.averageValue.string or current.value.string) == shown


async def test_missing_metrics_are_reported_after_a_grace_period() -> None:
    env = await cluster(maxReplicas=3)
    env.milli = None
    assert env.hpa_condition() == ("True", "ValidMetricFound")
    assert (await env.advance(2.0, 2), env.hpa_condition()) == (2, ("True", "ValidMetricFound"))
    assert (await env.advance(2.0, 5), env.hpa_condition()) == (
        2,
        ("False", "FailedGetResourceMetric"),
    )
    reasons = [reason for reason, _ in env.world.events]
    assert reasons.count("FailedGetResourceMetric") == 1
    env.milli = 80
    assert (await env.advance(), env.hpa_condition()) == (2, ("True", "ValidMetricFound"))


async def test_missing_or_unscalable_target_is_reported() -> None:
    env = await cluster()
    for kind, version, message in (
        ("Deployment", "apps/v1", 'deployments.apps "other" not found'),
        ("Job", "batch/v1", "jobs.batch cannot be scaled"),
        ("Wish", "example.com/v1", 'no matches for kind "Wish" in group "example.com"'),
    ):
        reference = {"apiVersion": version, "kind": kind, "name": "other"}
        name = kind.lower()
        await env.world.create(RESOURCE, autoscaler(name, scaleTargetRef=reference))
        await env.world.settle()
        able_to_scale = condition(env.world.get(RESOURCE, name).status.conditions, "AbleToScale")
        assert (able_to_scale.reason, able_to_scale.message.endswith(message)) == (
            "FailedGetScale",
            True,
        )


@pytest.mark.parametrize(
    ("version", "kind", "resource"),
    [
        ("apps/v1", "ReplicaSet", "replicasets.apps"),
        ("apps/v1", "StatefulSet", "statefulsets.apps"),
        ("v1", "ReplicationController", "replicationcontrollers"),
    ],
)
async def test_all_workloads_with_replicas_can_be_scaled(
    version: str, kind: str, resource: str
) -> None:
    env = await cluster()
    manifest = replica_set("other", 1, template=template(app="other"))
    manifest["spec"]["selector"] = {"matchLabels": {"app": "other"}}
    if kind == "ReplicationController":
        manifest["spec"]["selector"] = {"app": "other"}
    await env.world.create(resource, manifest)
    reference = {"apiVersion": version, "kind": kind, "name": "other"}
    scaler = autoscaler("other", scaleTargetRef=reference, minReplicas=3)
    await env.world.create(RESOURCE, scaler)
    await env.world.settle()
    assert env.world.get(resource, "other").spec.replicas == 3


async def test_autoscalers_with_overlapping_pods_do_not_scale() -> None:
    env = await cluster()
    await env.world.create(RESOURCE, autoscaler("other"))
    env.milli = 300
    assert (await env.advance(2.0, 2), env.hpa_condition()) == (2, ("False", "AmbiguousSelector"))
    await env.world.delete(RESOURCE, "other")
    assert (await env.advance(2.0, 2), env.hpa_condition()) == (4, ("True", "ValidMetricFound"))


async def test_a_manifest_without_replicas_leaves_them_to_the_autoscaler() -> None:
    env = await cluster()
    env.milli = 300
    assert await env.advance() == 4

    def omit_replicas(message: Any) -> None:
        message.spec.ClearField("replicas")
        message.spec.minReadySeconds += 1

    await env.world.change("deployments.apps", "web", omit_replicas)
    assert env.replicas == 4
    await env.world.delete(RESOURCE, "web")
    await env.world.change("deployments.apps", "web", omit_replicas)
    assert env.replicas == 1


async def test_metric_only_status_changes_are_written_every_fifteen_seconds() -> None:
    env = await cluster()
    await env.advance()
    before = env.world.get(RESOURCE, "web").metadata.resourceVersion
    revision = env.world.cache.revision
    for milli in (81, 82, 83, 84):
        env.milli = milli
        await env.advance()
    assert env.world.cache.revision == revision, before
    await env.advance(15.0)
    status = env.world.get(RESOURCE, "web").status
    assert status.currentMetrics[0].resource.current.averageUtilization == 84


def _external_metric(kind: str, field: str) -> dict[str, Any]:
    """Return an External metric spec with a target of 10. `kind` is the target's type."""
    return {"type": "External", "external": {**JOBS, "target": {"type": kind, field: "10"}}}


@pytest.mark.parametrize(
    ("metrics", "jobs"),
    [
        ([], 0.0),
        ([_external_metric("Value", "value")], 8.5),
        ([_external_metric("AverageValue", "averageValue")], 40.0),
    ],
)
async def test_the_surge_of_a_rollout_adds_no_replicas(metrics: list[Any], jobs: float) -> None:
    env = await cluster(4, minReplicas=4, maxReplicas=20, metrics=metrics)
    env.milli, env.values = 70, {CustomMetric("jobs"): jobs}
    exporter = pod("queue", {"app": "queue"})
    exporter["metadata"]["annotations"] = PROMETHEUS
    await env.world.create("pods", exporter)

    def roll(message: Any) -> None:
        message.spec.minReadySeconds = 14
        message.spec.strategy.rollingUpdate.maxSurge.strVal = "50%"
        message.spec.strategy.rollingUpdate.maxUnavailable.strVal = "0%"
        message.spec.template.spec.containers[0].image = "web:2"

    await env.world.change("deployments.apps", "web", roll)
    await env.advance()
    assert len(env.world.all("pods")) == 7
    assert [await env.advance() for _ in range(20)] == [4] * 20
    assert env.hpa_condition() == ("True", "ValidMetricFound")


async def test_pods_of_other_owners_do_not_count_although_the_selector_matches() -> None:
    env = await cluster()
    other = replica_set("canary", 3, selector={"matchLabels": {"track": "canary"}})
    other["spec"]["template"] = template(app="web", track="canary")  # These pods request no CPU.
    await env.world.create("replicasets.apps", other)
    await env.world.create("pods", pod("debug"))
    env.milli = 120
    await env.world.settle()
    assert (await env.advance(), env.hpa_condition()) == (3, ("True", "ValidMetricFound"))
