"""Test which images the control plane reports as needed. `World` is an in-memory cluster."""

from __future__ import annotations

import pytest

from holdfast.api.client.needed_images import NAMES_MAX
from holdfast.api.errors import ApiError
from holdfast.api.identity import for_gateway, for_node, for_service_account
from holdfast.api.rpc.v1.sessions_pb2 import ImageNames
from holdfast.control.rpc.needed_images import FRESH_S, NeededImagesService
from tests.support.objects import pod, replica_set, template
from tests.support.world import World


async def test_images_are_needed_for_as_long_as_an_object_names_them() -> None:
    world = await World().boot()
    service = NeededImagesService(world.cache, lambda: world.now)
    job = template("web:2")
    job["spec"]["restartPolicy"] = "Never"
    objects = {
        "replicasets.apps": replica_set(replicas=0),
        "cronjobs.batch": {
            "spec": {"schedule": "@daily", "jobTemplate": {"spec": {"template": job}}}
        },
        "controllerrevisions.apps": {
            "revision": 1,
            "data": {"spec": {"template": template("web:3")}},
        },
        "pods": pod(
            "web",
            containers=[{"name": "main", "image": "web"}],
            initContainers=[{"name": "first", "image": "web:4"}],
            volumes=[{"name": "files", "image": {"reference": "web:5"}}],
        ),
    }
    for resource, tree in objects.items():
        await world.create(resource, {"metadata": {"name": "web", "namespace": "default"}} | tree)
    names = [f"docker.io/library/web:{tag}" for tag in (1, 2, 3, 4, 5, "latest", "unused")]
    assert (await service.select(ImageNames(names=names), for_node("a"))).names == names[:-1]
    await world.delete("replicasets.apps", "web")
    world.now += FRESH_S
    assert (await service.select(ImageNames(names=names), for_node("a"))).names == names[1:-1]


async def test_other_callers_and_large_requests_are_rejected() -> None:
    service = NeededImagesService(World().cache, lambda: 0.0)
    for caller in (for_service_account("default", "default"), for_gateway("a")):
        with pytest.raises(ApiError, match="only nodes"):
            await service.select(ImageNames(), caller)
    with pytest.raises(ApiError, match="names must have at most"):
        await service.select(ImageNames(names=["a"] * (NAMES_MAX + 1)), for_node("a"))
