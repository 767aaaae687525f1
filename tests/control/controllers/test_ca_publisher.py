"""Tests for the controller that publishes the kube-root-ca.crt ConfigMap in every namespace.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.control.controllers.ca_publisher import RootCaPublisher
from tests.support.world import World


async def test_root_ca_is_published_in_every_namespace_and_restored(world: World) -> None:
    world.start(RootCaPublisher(b"PEM"))
    await world.settle()
    name = "kube-root-ca.crt"
    assert world.get("configmaps", name).data["ca.crt"] == "PEM"
    assert len(world.all("configmaps", "kube-system")) == 1

    def forge(message: core.ConfigMap) -> None:
        message.data["ca.crt"] = "another"

    await world.change("configmaps", name, forge)
    await world.settle()
    assert world.get("configmaps", name).data["ca.crt"] == "PEM"
    await world.delete("configmaps", name)
    await world.settle()
    assert world.get("configmaps", name) is not None
