"""Tests for namespace deletion and for the default ServiceAccount of each namespace.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. An
`Intent` is one write request to the API server.
"""

from __future__ import annotations

from holdfast.api.objects import readiness
from holdfast.control.controllers.namespace import NamespaceController
from holdfast.control.controllers.serviceaccount import ServiceAccountController
from holdfast.control.registry import Intent, IntentVerb
from tests.support.objects import pod
from tests.support.world import World


async def create_config_map(world: World, name: str, **meta: list[str]) -> None:
    manifest = {"metadata": {"name": name, "namespace": "shop", **meta}}
    await world.create("configmaps", manifest)


async def test_terminating_namespace_is_emptied_and_removed(world: World) -> None:
    world.start(NamespaceController(), ServiceAccountController())
    await world.create("namespaces", {"metadata": {"name": "shop"}})
    await world.settle()
    assert [account.metadata.name for account in world.all("serviceaccounts", "shop")] == [
        "default"
    ]
    for number in range(700):
        await create_config_map(world, f"c{number}")
    await world.delete("namespaces", "shop")
    await world.settle()
    assert world.get("namespaces", "shop") is None
    assert not world.all("configmaps", "shop")
    assert not world.all("serviceaccounts", "shop")


async def test_waits_for_finalizers_and_reports_remaining_content(world: World) -> None:
    world.start(NamespaceController())
    await world.create("namespaces", {"metadata": {"name": "shop"}})
    await create_config_map(world, "held", finalizers=["x.io/hold"])
    await world.delete("namespaces", "shop")
    await world.settle()
    namespace = world.get("namespaces", "shop")
    assert namespace.status.phase == "Terminating"
    condition = readiness.condition(namespace.status.conditions, "NamespaceContentRemaining")
    assert condition.message == "Some resources are remaining: configmaps has 1 instances"
    blocker = world.cache.get("configmaps", "shop", "held")
    assert blocker is not None
    copy = type(blocker.message)()
    copy.CopyFrom(blocker.message)
    copy.metadata.ClearField("finalizers")
    await world.do(Intent(IntentVerb.UPDATE, *blocker.key, copy))
    await world.settle()
    assert world.get("namespaces", "shop") is None


async def test_other_objects_are_deleted_only_after_the_pods(world: World) -> None:
    world.start(NamespaceController())
    await world.create("namespaces", {"metadata": {"name": "shop"}})
    await create_config_map(world, "settings")
    manifest = pod("last")
    manifest["metadata"]["namespace"] = "shop"
    await world.create("pods", manifest)
    await world.settle()
    await world.delete("namespaces", "shop")
    await world.settle(agents=False)
    assert len(world.all("pods", "shop")) == len(world.all("configmaps", "shop")) == 1
    await world.settle()
    assert world.get("namespaces", "shop") is None


async def test_deleted_default_service_account_is_recreated(world: World) -> None:
    world.start(ServiceAccountController())
    await world.settle()
    before = world.get("serviceaccounts", "default")
    await world.delete("serviceaccounts", "default")
    await world.settle()
    after = world.get("serviceaccounts", "default")
    assert after is not None
    assert after.metadata.uid != before.metadata.uid
