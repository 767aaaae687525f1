"""Tests that HPAs and PodDisruptionBudgets work with the scale subresource of custom resources.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. An
`Intent` is one write request to the API server.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.autoscaling.v1 import autoscaling_pb2 as scales
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.crd.objects import content_of
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.controllers.crd import CrdController
from holdfast.control.controllers.disruption import DisruptionController
from holdfast.control.registry import Intent, IntentVerb
from tests.control.controllers import budgets
from tests.support.autoscaling import RESOURCE, RecordingHpaController, ScaledDeployment, autoscaler
from tests.support.crds import read, tree_of
from tests.support.custom_resources import OPEN
from tests.support.objects import owned_by, pod
from tests.support.world import World

WIDGETS = "widgets.example.com"
SCALE = {
    "specReplicasPath": ".spec.size",
    "statusReplicasPath": ".status.size",
    "labelSelectorPath": ".status.selector",
}


async def cluster_with_widget(
    kind: str = "Widget", selector: str = "app=web", **spec: Any
) -> ScaledDeployment:
    """Return a cluster with a custom resource of size 3 and its three pods."""
    world = await World().boot()
    await world.node()
    cluster = ScaledDeployment(world)
    world.start(CrdController(), DisruptionController(), RecordingHpaController(cluster))
    definition = tree_of(OPEN, subresources={"scale": SCALE})
    definition["spec"] |= {"names": {"plural": "widgets", "kind": kind}, **spec}
    await world.do(Intent(IntentVerb.CREATE, CRD_RESOURCE, "", "", read(definition)))
    await world.settle()
    served = by_resource(world.cache, WIDGETS)
    widget = {"metadata": {"name": "web"}, "spec": {"size": 3}, "status": {"selector": selector}}
    namespace = "default" if served.namespaced else ""
    await world.do(
        Intent(IntentVerb.CREATE, WIDGETS, namespace, "", codec.decode_as(served, widget)[0])
    )
    owner = owned_by(world.all(WIDGETS, "")[0], "example.com/v1", kind, controller=True)
    for number in range(3):
        replica = pod(f"web-{number}")
        replica["metadata"]["ownerReferences"] = [owner]
        replica["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "100m"}}
        await world.create("pods", replica)
    await world.settle()
    return cluster


async def autoscale(cluster: ScaledDeployment) -> int:
    """Put twice the target load on the pods, and return the size that the HPA sets."""
    cluster.milli = 160  # Each pod's CPU usage in millicores.
    target = {"apiVersion": "example.com/v1", "kind": "Widget", "name": "web"}
    await cluster.world.create(RESOURCE, autoscaler(scaleTargetRef=target))
    await cluster.world.wait(2)
    return int(content_of(cluster.world.all(WIDGETS, "")[0])["spec"]["size"])


async def test_an_autoscaler_scales_a_custom_resource() -> None:
    assert await autoscale(await cluster_with_widget()) == 6


@pytest.mark.parametrize(
    ("widget_options", "why"),
    [
        ({"selector": ""}, "labelSelectorPath"),
        ({"selector": "app in"}, 'widgets.example.com "web": '),
        ({"scope": "Cluster"}, "cluster-scoped"),
    ],
)
async def test_an_autoscaler_reports_why_it_cannot_get_the_scale(
    widget_options: dict[str, Any], why: str
) -> None:
    cluster = await cluster_with_widget(**widget_options)
    assert await autoscale(cluster) == 3
    assert why in dict(cluster.world.events)["FailedGetScale"]


@pytest.mark.parametrize("kind", ["Widget", "StatefulSet"])
async def test_a_budget_follows_the_scale_of_a_custom_resource(kind: str) -> None:
    """The counts are expectedPods, desiredHealthy, currentHealthy and disruptionsAllowed."""
    world = (await cluster_with_widget(kind)).world
    await world.create(budgets.RESOURCE, budgets.budget(maxUnavailable=1))
    await world.settle()
    assert budgets.counts(world) == (3, 2, 3, 1)
    scale = scales.Scale(spec=scales.ScaleSpec(replicas=4))
    await world.do(Intent(IntentVerb.UPDATE, WIDGETS, "default", "web", scale, "scale"))
    await world.settle()
    assert budgets.counts(world) == (4, 3, 3, 0)
