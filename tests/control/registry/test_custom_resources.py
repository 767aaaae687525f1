"""Tests for custom resources, written through the registry and its store.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry, and `env.one` commits one. `tree_of` returns the
manifest of a Widget CRD with a given schema, and `read` decodes that manifest.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError, Reason
from holdfast.control.cache.hub import WatchHub
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.registry import Intent, IntentVerb
from tests.support.crds import tree_of
from tests.support.custom_resources import SCHEMA, SUBRESOURCES, WIDGETS, define, widget
from tests.support.registry import RegistryLab, pod, registry_lab


def widget_json(cluster: RegistryLab, version: str = "") -> Any:
    return codec.to_json(cluster.get(WIDGETS, "one"), by_resource(cluster.cache, WIDGETS, version))


async def test_a_restart_changes_nothing(tmp_path: Path) -> None:
    async with registry_lab(tmp_path / "data") as cluster:
        await define(cluster, tree_of(SCHEMA, **SUBRESOURCES))
        entry = await cluster.create(WIDGETS, widget(cluster, spec={"color": "red"}))
        data, before = entry.data, widget_json(cluster)
        assert before["spec"] == {"color": "red", "size": 3}
    async with registry_lab(tmp_path / "data") as cluster:
        reloaded = cluster.cache.get(WIDGETS, "default", "one")
        assert reloaded is not None
        assert reloaded.data == data
        assert widget_json(cluster) == before
        with pytest.raises(ApiError, match=r"spec\.size.*greater than or equal to 1"):
            await cluster.update(WIDGETS, widget(cluster, spec={"size": 0}))


async def test_status_and_spec_are_written_separately(env: RegistryLab) -> None:
    await define(env, tree_of(SCHEMA, **SUBRESOURCES))
    await env.create(WIDGETS, widget(env, spec={}, status={"ready": 9}))
    assert "status" not in widget_json(env)
    await env.update(WIDGETS, widget(env, spec={"size": 8}, status={"ready": 1}), "status")
    tree = widget_json(env)
    assert (tree["spec"], tree["status"]) == ({"size": 3}, {"ready": 1})
    assert tree["metadata"]["generation"] == 1
    await env.update(WIDGETS, widget(env, spec={"size": 5}, status={"ready": 7}))
    tree = widget_json(env)
    assert (tree["spec"], tree["status"]) == ({"size": 5}, {"ready": 1})
    assert tree["metadata"]["generation"] == 2


async def test_every_version_shows_the_same_object(env: RegistryLab) -> None:
    tree = tree_of(SCHEMA)
    first = tree["spec"]["versions"][0]
    tree["spec"]["versions"].append({**first, "name": "v2", "storage": False})
    await define(env, tree)
    await env.create(WIDGETS, widget(env, "v2", spec={"size": 2}))
    assert widget_json(env)["apiVersion"] == "example.com/v1"
    assert widget_json(env, "v2") == {**widget_json(env), "apiVersion": "example.com/v2"}


async def test_create_fails_for_a_terminating_or_missing_crd(env: RegistryLab) -> None:
    await define(env, tree_of(SCHEMA))
    message = widget(env)
    await env.delete(CRD_RESOURCE, WIDGETS, "")
    with pytest.raises(ApiError, match="terminating") as excinfo:
        await env.create(WIDGETS, message)
    assert excinfo.value.reason is Reason.METHOD_NOT_ALLOWED
    with pytest.raises(ApiError, match="doesn't have a resource type"):
        await env.one(Intent(IntentVerb.CREATE, "gadgets.example.com", "default", "", message))


async def test_watch_ends_when_its_crd_changes(env: RegistryLab) -> None:
    """The watch first delivers all earlier events. Watches of other resources continue."""
    await define(env, tree_of(SCHEMA))
    hub = WatchHub(env.cache)
    watches = [hub.watch(resource, after=env.cache.revision) for resource in (WIDGETS, "pods")]
    await env.create(WIDGETS, widget(env))
    definition = env.copy(CRD_RESOURCE, WIDGETS, "")
    definition.spec.versions[0].additionalPrinterColumns.add(
        name="Size", type="integer", jsonPath=".spec.size"
    )
    await env.update(CRD_RESOURCE, definition)
    (event,) = (await watches[0].next()).events
    assert event.key.name == "one"
    with pytest.raises(ApiError, match="watch again"):
        await watches[0].next()
    await env.create("pods", pod("web"))
    assert (await watches[1].next()).events
    hub.close()
