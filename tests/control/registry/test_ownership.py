"""Tests for server-side apply and managed fields in the registry.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry. `env.one` commits a single intent and returns the
object's cache entry, or raises the error that rejected it.
"""

from __future__ import annotations

import json

import pytest

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.managedfields import derived, fieldsets
from holdfast.control.registry import ApplyConfiguration, Intent, IntentVerb
from holdfast.control.registry.ownership.managed_fields import TRACKED_BYTES_MAX
from tests.support.objects import decoded
from tests.support.registry import RegistryLab, config_map, deployment

LABELS = ("f:metadata", "f:labels")


def apply_intent(resource, name, config, part="", *, force=False):
    """Return a server-side apply request for the manifest `config`. `part` names a subresource."""
    kind = kinds.by_resource(resource)
    config = {
        "apiVersion": kind.api_version,
        "kind": kind.kind,
        "metadata": {"name": name},
        **config,
    }
    message = decoded(kinds.subresource_message(kind, part), config)
    applied = ApplyConfiguration(config, force)
    return Intent(IntentVerb.APPLY, resource, "default", name, message, part, applied=applied)


def owned_fields(message):
    """Return the owned field paths, keyed by (operation, manager, subresource)."""
    return {
        (entry.operation, entry.manager, entry.subresource): fieldsets.parse(entry.fieldsV1.Raw)
        for entry in message.metadata.managedFields
    }


def data(*keys):
    """Return the managedFields paths of these keys of a ConfigMap's data."""
    return {("f:data", f"f:{key}") for key in keys}


async def test_apply_creates_an_object_owned_by_its_field_manager(env: RegistryLab):
    entry = await env.one(apply_intent("configmaps", "a", {"data": {"x": "1"}}), field_manager="me")
    assert dict(entry.message.data) == {"x": "1"}
    assert entry.message.metadata.uid
    assert owned_fields(entry.message) == {("Apply", "me", ""): data("x")}


async def test_fields_that_are_no_longer_applied_are_removed(env: RegistryLab):
    await env.one(
        apply_intent("configmaps", "a", {"data": {"x": "1", "y": "2"}}), field_manager="me"
    )
    await env.one(apply_intent("configmaps", "a", {"data": {"z": "3"}}), field_manager="other")
    entry = await env.one(apply_intent("configmaps", "a", {"data": {"y": "2"}}), field_manager="me")
    assert dict(entry.message.data) == {"y": "2", "z": "3"}


async def test_nothing_is_written_when_nothing_changes(env: RegistryLab):
    intent = apply_intent("configmaps", "a", {"data": {"x": "1"}})
    first = await env.one(intent, field_manager="me")
    env.now += 60
    assert (await env.one(intent, field_manager="me")).revision == first.revision
    shared = await env.one(intent, field_manager="other")
    assert shared.revision > first.revision
    assert set(owned_fields(shared.message)) == {("Apply", "me", ""), ("Apply", "other", "")}


async def test_applying_fields_of_another_manager_needs_force(env: RegistryLab):
    await env.create("configmaps", config_map("a", x="1"), field_manager="maker")
    change = apply_intent("configmaps", "a", {"data": {"x": "2"}})
    with pytest.raises(ApiError) as excinfo:
        await env.one(change, field_manager="me")
    assert excinfo.value.reason is Reason.CONFLICT
    assert excinfo.value.message == (
        'Apply failed with 1 conflict: conflict with "maker" using v1: .data.x'
    )
    assert [cause.field for cause in excinfo.value.causes] == [".data.x"]
    forced = apply_intent("configmaps", "a", {"data": {"x": "2"}}, force=True)
    entry = await env.one(forced, field_manager="me")
    assert dict(entry.message.data) == {"x": "2"}
    assert owned_fields(entry.message)["Apply", "me", ""] == data("x")


async def test_updates_take_ownership_from_the_applier(env: RegistryLab):
    await env.one(
        apply_intent("configmaps", "a", {"data": {"x": "1", "y": "2"}}), field_manager="me"
    )
    changed = env.copy("configmaps", "a")
    changed.data["x"] = "9"
    entry = await env.update("configmaps", changed, field_manager="editor")
    assert owned_fields(entry.message) == {
        ("Apply", "me", ""): data("y"),
        ("Update", "editor", ""): data("x"),
    }


async def test_an_object_with_one_manager_is_stored_without_field_sets(env: RegistryLab):
    await env.create("configmaps", config_map("a", x="1"), field_manager="maker")
    changed = derived.with_field_sets(env.copy("configmaps", "a"), kinds.by_resource("configmaps"))
    changed.data["x"] = "2"
    entry = await env.update("configmaps", changed, field_manager="maker")
    entries = entry.message.metadata.managedFields
    assert [(managed.manager, managed.HasField("fieldsV1")) for managed in entries] == [
        ("maker", False)
    ]


async def test_a_second_manager_owns_only_what_it_changes(env: RegistryLab):
    await env.create("configmaps", config_map("a", x="1"), field_manager="maker")
    changed = env.copy("configmaps", "a")
    changed.data["y"] = "2"
    entry = await env.update("configmaps", changed, field_manager="editor")
    assert owned_fields(entry.message) == {
        ("Update", "maker", ""): {("f:data",)} | data("x"),
        ("Update", "editor", ""): data("y"),
    }


async def test_untracked_fields_are_owned_by_before_first_apply(
    env: RegistryLab,
):
    """A second manager does not start field tracking in an object over `TRACKED_BYTES_MAX`."""
    large = "x" * TRACKED_BYTES_MAX
    await env.create("configmaps", config_map("a", x=large), field_manager="maker")
    changed = env.copy("configmaps", "a")
    changed.data["y"] = "2"
    await env.update("configmaps", changed, field_manager="editor")
    with pytest.raises(ApiError, match=r'conflict with "before-first-apply" using v1: \.data\.y'):
        await env.one(apply_intent("configmaps", "a", {"data": {"y": "3"}}), field_manager="me")


async def test_status_and_scale_have_owners_of_their_own(env: RegistryLab):
    await env.one(
        apply_intent("deployments.apps", "web", codec.to_json(deployment("web"))),
        field_manager="me",
    )
    status = apply_intent("deployments.apps", "web", {"status": {"replicas": 3}}, "status")
    entry = await env.one(status, field_manager="teller")
    assert entry.message.status.replicas == 3
    updated = env.copy("deployments.apps", "web")
    updated.status.replicas = 4
    await env.update("deployments.apps", updated, "status", field_manager="controller")
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": 5}}
    forced = apply_intent("deployments.apps", "web", scale, "scale", force=True)
    entry = await env.one(forced, field_manager="scaler")
    assert entry.message.spec.replicas == 5
    owners = owned_fields(entry.message)
    assert owners["Update", "controller", "status"] == {("f:status", "f:replicas")}
    assert owners["Apply", "scaler", "scale"] == {("f:spec", "f:replicas")}
    assert ("Apply", "teller", "status") not in owners


async def test_managed_fields_can_be_written_directly(env: RegistryLab):
    """kubectl does this when it migrates an object from client-side apply."""
    await env.one(apply_intent("configmaps", "a", {"data": {"x": "1"}}), field_manager="me")
    changed = env.copy("configmaps", "a")
    changed.metadata.managedFields[0].manager = "you"
    entry = await env.update("configmaps", changed, field_manager="hand")
    assert owned_fields(entry.message) == {("Apply", "you", ""): data("x")}
    del changed.metadata.managedFields[:]
    changed.metadata.managedFields.add()
    entry = await env.update("configmaps", changed, field_manager="hand")
    assert not entry.message.metadata.managedFields


async def test_client_side_applied_fields_are_taken_over(env: RegistryLab):
    manifest = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "a"},
        "data": {"x": "1"},
    }
    message = config_map("a", x="1")
    message.metadata.annotations["kubectl.kubernetes.io/last-applied-configuration"] = json.dumps(
        manifest
    )
    await env.create("configmaps", message, field_manager="kubectl-client-side-apply")
    changed = env.copy("configmaps", "a")
    changed.data["other"] = "kept"
    await env.update("configmaps", changed, field_manager="controller")
    entry = await env.one(
        apply_intent("configmaps", "a", {"data": {"y": "2"}}), field_manager="kubectl"
    )
    assert dict(entry.message.data) == {"y": "2", "other": "kept"}
    (annotation,) = entry.message.metadata.annotations.values()
    assert json.loads(annotation)["data"] == {"y": "2"}


async def test_applied_revision_is_a_precondition(env: RegistryLab):
    old = await env.create("configmaps", config_map("a"))
    await env.update("configmaps", config_map("a", x="1"))
    stale = apply_intent("configmaps", "a", {"data": {"z": "1"}})._replace(
        expect_revision=old.revision
    )
    with pytest.raises(ApiError, match="modified"):
        await env.one(stale, field_manager="me")
