"""A StatefulSet in an in-memory cluster."""

from __future__ import annotations

from typing import Any

from tests.support.objects import template
from tests.support.world import World

SETS, CLAIMS = "statefulsets.apps", "persistentvolumeclaims"


def stateful_set(replicas: int = 3, **spec: Any) -> dict[str, Any]:
    base_spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template()}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    base_spec["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
    metadata = {"name": "db", "namespace": "default"}
    return {"metadata": metadata, "spec": {**base_spec, "replicas": replicas, **spec}}


async def put(world: World, image: str = "", **fields: Any) -> None:
    """Update the StatefulSet's image, if given, and the spec fields in `fields`."""

    def change(message: Any) -> None:
        if image:
            message.spec.template.spec.containers[0].image = image
        for name, value in fields.items():
            setattr(message.spec, name, value)

    await world.change(SETS, "db", change)
