"""Tests for ClusterRole aggregation.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.objects.rbac_subjects import CLUSTER_ROLES
from holdfast.control.controllers.clusterroleaggregation import ClusterRoleAggregationController
from tests.support.world import World


def _role(name: str, resource: str = "", **labels: str) -> dict[str, Any]:
    rules = [{"apiGroups": ["a.example"], "resources": [resource], "verbs": ["get"]}]
    return {"metadata": {"name": name, "labels": labels}, "rules": rules if resource else []}


def _resources(world: World, name: str) -> set[str]:
    entry = world.cache.get(CLUSTER_ROLES, "", name)
    assert entry is not None
    return {
        resource
        for rule in entry.message.rules
        if "a.example" in rule.apiGroups
        for resource in rule.resources
    }


async def test_rules_are_aggregated_transitively(world: World) -> None:
    """This is how the author of a CRD grants access to all users who have the edit role."""
    world.start(ClusterRoleAggregationController())
    await world.settle()
    labels = {"rbac.authorization.k8s.io/aggregate-to-edit": "true"}
    await world.create(CLUSTER_ROLES, _role("things", "things", **labels))
    await world.settle()
    assert _resources(world, "edit") == _resources(world, "admin") == {"things"}
    assert _resources(world, "view") == set()
    await world.delete(CLUSTER_ROLES, "things")
    await world.settle()
    assert _resources(world, "edit") == _resources(world, "admin") == set()
