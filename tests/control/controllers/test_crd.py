"""Tests for the CRD controller: name conflicts, deletion, and the cost of adding a CRD.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. An
`Intent` is one write request to the API server.
"""

from __future__ import annotations

from typing import Any

from holdfast.api import codec
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.control.aggregation.autoregister import AutoRegisterController
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.controllers.crd import CrdController
from holdfast.control.controllers.reconcile import ClusterView, Controller, Decision, ReconcileKey
from holdfast.control.registry import Intent, IntentVerb
from tests.support.crds import Tree, read, tree_of
from tests.support.custom_resources import OPEN
from tests.support.world import ADMIN, World


def crd_named(plural: str, **names: Any) -> Tree:
    """Return a CRD manifest with this plural. `names` holds other fields of `spec.names`."""
    manifest = tree_of(OPEN)
    manifest["metadata"]["name"] = f"{plural}.example.com"
    manifest["spec"]["names"] = {"plural": plural, "kind": plural.title(), **names}
    return manifest


async def cluster(*definitions: Tree) -> World:
    world = await World().boot()
    world.start(CrdController())
    for tree in definitions:
        await world.registry.commit(
            [Intent(IntentVerb.CREATE, CRD_RESOURCE, "", "", read(tree))], ADMIN
        )
        world.now += 1
    await world.settle()
    return world


def conditions(world: World, name: str) -> dict[str, tuple[str, str]]:
    entry = world.cache.get(CRD_RESOURCE, "", name)
    assert entry is not None
    return {
        condition.type: (condition.status, condition.reason)
        for condition in entry.message.status.conditions
    }


async def test_a_crd_is_established_with_its_names() -> None:
    world = await cluster(crd_named("widgets", shortNames=["wd"]))
    assert conditions(world, "widgets.example.com") == {
        "NamesAccepted": ("True", "NoConflicts"),
        "Established": ("True", "InitialNamesAccepted"),
    }
    entry = world.cache.get(CRD_RESOURCE, "", "widgets.example.com")
    assert entry is not None
    assert list(entry.message.status.acceptedNames.shortNames) == ["wd"]


async def test_first_crd_keeps_a_conflicting_name_until_it_is_deleted() -> None:
    world = await cluster(
        crd_named("as", shortNames=["x"]), crd_named("bs", kind="B", shortNames=["x"])
    )
    assert conditions(world, "bs.example.com") == {
        "NamesAccepted": ("False", "ShortNamesConflict"),
        "Established": ("False", "NotAccepted"),
    }
    await world.registry.commit(
        [Intent(IntentVerb.DELETE, CRD_RESOURCE, "", "as.example.com")], ADMIN
    )
    await world.settle()
    assert world.cache.get(CRD_RESOURCE, "", "as.example.com") is None
    assert conditions(world, "bs.example.com")["Established"][0] == "True"


async def test_custom_resources_are_deleted_before_their_crd() -> None:
    world = await cluster(crd_named("widgets"))
    resource = "widgets.example.com"
    kind = by_resource(world.cache, resource)
    for name in ("one", "two"):
        message, causes = codec.decode_as(
            kind, {"metadata": {"name": name, "namespace": "default"}, "spec": {"size": 1}}
        )
        assert not causes
        await world.registry.commit(
            [Intent(IntentVerb.CREATE, resource, "default", "", message)], ADMIN
        )
    assert len(world.cache.list(resource)) == 2
    await world.registry.commit([Intent(IntentVerb.DELETE, CRD_RESOURCE, "", resource)], ADMIN)
    assert len(world.cache.list(resource)) == 2
    await world.settle()
    assert not world.cache.list(resource)
    assert world.cache.get(CRD_RESOURCE, "", resource) is None


class CountingView:
    """A cluster view that counts the objects read through it."""

    def __init__(self, view: ClusterView) -> None:
        self._view, self.reads = view, 0

    def get(self, resource: str, namespace: str, name: str) -> Any:
        self.reads += 1
        return self._view.get(resource, namespace, name)

    def list(self, resource: str, namespace: str = "") -> Any:
        entries = self._view.list(resource, namespace)
        self.reads += len(entries)
        return entries


class CountingController:
    """A wrapper that makes a controller reconcile against a `CountingView`."""

    def __init__(self, inner: Controller, view: CountingView) -> None:
        self.name, self.interval_s, self.event_handlers = (
            inner.name,
            inner.interval_s,
            inner.event_handlers,
        )
        self._inner, self._view = inner, view

    def reconcile(self, _view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        view: Any = self._view
        return self._inner.reconcile(view, key, now)


async def test_cost_of_a_new_crd_does_not_grow_with_the_number_of_crds() -> None:
    world = await World().boot()
    view = CountingView(world.cache)
    world.start(
        CountingController(CrdController(), view),
        CountingController(AutoRegisterController(), view),
    )
    await world.settle()
    reads = []
    for number in range(20):
        tree = tree_of(OPEN)
        tree["metadata"]["name"] = f"widgets.g{number}.example.com"
        tree["spec"]["group"] = f"g{number}.example.com"
        view.reads = 0
        await world.do(Intent(IntentVerb.CREATE, CRD_RESOURCE, "", "", read(tree)))
        await world.settle()
        assert world.get("apiservices.apiregistration.k8s.io", f"v1.g{number}.example.com")
        reads.append(view.reads)
    assert max(reads) < 10
