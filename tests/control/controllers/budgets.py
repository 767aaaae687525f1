"""A PodDisruptionBudget in an in-memory cluster."""

from __future__ import annotations

from typing import Any

from holdfast.api.objects import conditions
from tests.support.world import World

RESOURCE = "poddisruptionbudgets.policy"


def budget(name: str = "web", **spec: Any) -> dict[str, Any]:
    spec = {"selector": {"matchLabels": {"app": "web"}}, **spec}
    return {"metadata": {"name": name, "namespace": "default"}, "spec": spec}


def counts(world: World, name: str = "web") -> tuple[int, int, int, int]:
    """Return the budget's expectedPods, desiredHealthy, currentHealthy and disruptionsAllowed."""
    status = world.get(RESOURCE, name).status
    condition = conditions.condition(status.conditions, "DisruptionAllowed")
    assert (condition.status == "True") == (status.disruptionsAllowed > 0)
    return (
        status.expectedPods, status.desiredHealthy, status.currentHealthy,
        status.disruptionsAllowed,
    )  # fmt: skip
