"""A StatefulSet in an in-memory cluster."""

from __future__ import annotations

from typing import Any

from tests.support.objects import claim_spec, named, workload_spec
from tests.support.world import World

SETS, CLAIMS = "statefulsets.apps", "persistentvolumeclaims"


def stateful_set(replicas: int = 3, **spec: Any) -> dict[str, Any]:
    claims = [{"metadata": {"name": "data"}, "spec": claim_spec()}]
    return named("db", **workload_spec(replicas=replicas, volumeClaimTemplates=claims) | spec)


async def put(world: World, image: str = "", **fields: Any) -> None:
    """Update the StatefulSet's image, if given, and the spec fields in `fields`."""

    def change(message: Any) -> None:
        if image:
            message.spec.template.spec.containers[0].image = image
        for name, value in fields.items():
            setattr(message.spec, name, value)

    await world.change(SETS, "db", change)
