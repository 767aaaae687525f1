"""Tests that an invalid write gets one clear error that names the field, and changes nothing.

This is promise I10 in docs/ARCHITECTURE.md. The last two tests cover the scale subresource and the
objects that every cluster starts with.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry. `env.one` commits a single intent, and raises the
error if it is rejected.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from holdfast.api.autoscaling.v1 import autoscaling_pb2 as autoscaling
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.control.registry import Intent, IntentVerb, bootstrap
from tests.support.registry import RegistryLab, config_map, deployment, node, pod, service


def _create(message: Any, resource: str) -> Intent:
    return Intent(IntentVerb.CREATE, resource, "", "", message)


def _update(message: Any, resource: str, subresource: str = "") -> Intent:
    meta = message.metadata
    return Intent(IntentVerb.UPDATE, resource, meta.namespace, meta.name, message, subresource)


def _with(message: Any, change: Callable[[Any], object]) -> Any:
    """Apply `change` to `message` in place, and return the message."""
    change(message)
    return message


def _clear_image(p: Any) -> None:
    p.spec.containers[0].image = ""


def _set(path: str, value: Any) -> Callable[[Any], None]:
    *parents, last = path.split(".")

    def change(message: Any) -> None:
        for parent in parents:
            message = getattr(message, parent)
        setattr(message, last, value)

    return change


def _quantity(text: str) -> Any:
    resources = core.ResourceRequirements()
    resources.limits["x"].string = text
    return resources.limits.get("x")


BAD: list[tuple[str, Intent, Reason, str]] = [
    ("unknown resource", _create(config_map(), "widgets"), Reason.NOT_FOUND, '"widgets"'),
    ("internal resource", _create(config_map(), "~tokens"), Reason.NOT_FOUND, '"~tokens"'),
    (
        "unsupported kind",
        _create(_with(core.ComponentStatus(), _set("metadata.name", "s")), "componentstatuses"),
        Reason.NOT_BUILT,
        "ComponentStatus",
    ),
    ("duplicate name", _create(config_map("here"), "configmaps"), Reason.ALREADY_EXISTS, "here"),
    (
        "unknown namespace",
        _create(_with(config_map(), _set("metadata.namespace", "nowhere")), "configmaps"),
        Reason.NOT_FOUND,
        'namespaces "nowhere" not found',
    ),
    (
        "no namespace",
        _create(_with(config_map(), _set("metadata.namespace", "")), "configmaps"),
        Reason.BAD_REQUEST,
        "a namespace is required",
    ),
    (
        "namespace for a cluster-scoped kind",
        Intent(IntentVerb.CREATE, "nodes", "default", "", node()),
        Reason.BAD_REQUEST,
        "not namespaced",
    ),
    (
        "namespace differs from the request",
        Intent(IntentVerb.CREATE, "configmaps", "kube-system", "", config_map()),
        Reason.BAD_REQUEST,
        "does not match the namespace of the request",
    ),
    (
        "name differs from the request",
        Intent(IntentVerb.UPDATE, "configmaps", "default", "here", config_map("other")),
        Reason.BAD_REQUEST,
        "does not match the name of the request",
    ),
    ("no name", _create(config_map(""), "configmaps"), Reason.INVALID, "metadata.name"),
    ("bad name", _create(config_map("Bad_Name"), "configmaps"), Reason.INVALID, "metadata.name"),
    (
        "bad label",
        _create(
            _with(config_map(), lambda m: m.metadata.labels.update({"a b": "c"})), "configmaps"
        ),
        Reason.INVALID,
        "metadata.labels",
    ),
    (
        "missing field",
        _create(_with(pod("p"), _clear_image), "pods"),
        Reason.INVALID,
        "spec.containers[0].image",
    ),
    (
        "bad quantity",
        _create(
            _with(
                pod("p"),
                lambda p: p.spec.containers[0].resources.limits["cpu"].CopyFrom(_quantity("12x")),
            ),
            "pods",
        ),
        Reason.INVALID,
        "spec.containers[0].resources.limits[cpu]",
    ),
    (
        "unsupported field value",
        _create(_with(pod("p"), _set("spec.os.name", "windows")), "pods"),
        Reason.INVALID,
        "spec.os.name",
    ),
    (
        "resourceVersion on create",
        _create(_with(config_map(), _set("metadata.resourceVersion", "5")), "configmaps"),
        Reason.BAD_REQUEST,
        "resourceVersion must not be set",
    ),
    (
        "non-numeric resourceVersion",
        _update(_with(config_map("here"), _set("metadata.resourceVersion", "new")), "configmaps"),
        Reason.BAD_REQUEST,
        'metadata.resourceVersion "new"',
    ),
    (
        "too large",
        _create(
            _with(pod("p"), lambda p: p.spec.containers[0].args.append("x" * 1_600_000)), "pods"
        ),
        Reason.TOO_LARGE,
        "1.5 MiB",
    ),
    ("missing object", _update(config_map("gone"), "configmaps"), Reason.NOT_FOUND, "gone"),
    (
        "immutable selector",
        _update(
            _with(deployment(), lambda d: d.spec.selector.matchLabels.update({"app": "b"})),
            "deployments.apps",
        ),
        Reason.INVALID,
        "spec.selector",
    ),
    (
        "immutable pod",
        _update(_with(pod("runs"), lambda p: p.spec.containers[0].command.append("sh")), "pods"),
        Reason.INVALID,
        "spec",
    ),
    (
        "no such subresource",
        _update(config_map("here"), "configmaps", "status"),
        Reason.NOT_FOUND,
        '"status"',
    ),
    (
        "subresource that cannot be written",
        _update(pod("runs"), "pods", "log"),
        Reason.NOT_FOUND,
        '"log"',
    ),
    (
        "negative scale",
        Intent(
            IntentVerb.UPDATE,
            "deployments.apps",
            "default",
            "web",
            autoscaling.Scale(spec=autoscaling.ScaleSpec(replicas=-1)),
            "scale",
        ),
        Reason.INVALID,
        "spec.replicas",
    ),
    (
        "create without an object",
        Intent(IntentVerb.CREATE, "pods", "default", "p"),
        Reason.BAD_REQUEST,
        "no Pod",
    ),
    (
        "bad quantity of a node",
        _update(
            _with(node("n1"), lambda n: n.status.capacity["cpu"].CopyFrom(_quantity("lots"))),
            "nodes",
            "status",
        ),
        Reason.INVALID,
        "status.capacity[cpu]",
    ),
]
"""Invalid writes, as (test ID, write, expected reason, expected part of the error)."""


@pytest.mark.parametrize(
    ("intent", "reason", "text"), [case[1:] for case in BAD], ids=[case[0] for case in BAD]
)
async def test_bad_write_is_rejected_and_changes_nothing(
    env: RegistryLab, intent: Intent, reason: Reason, text: str
) -> None:
    await env.create("configmaps", config_map("here"))
    await env.create("deployments.apps", deployment())
    await env.create("pods", pod("runs"))
    await env.create("nodes", node())
    before = env.engine.revision
    for options in ({}, {"dry_run": True}, {"request_id": b"i" * 16}):
        with pytest.raises(ApiError) as refused:
            await env.one(intent, **options)  # type: ignore[arg-type]
        assert refused.value.reason is reason, refused.value
        assert text in str(refused.value)
    assert env.engine.revision == before
    assert len(env.registry._reserved) == 0


async def test_bad_options(env: RegistryLab) -> None:
    with pytest.raises(ApiError, match="16 random bytes"):
        await env.create("configmaps", config_map(), request_id=b"short")
    with pytest.raises(ApiError, match="field_manager"):
        await env.create("configmaps", config_map(), field_manager="m" * 129)


async def test_scale(env: RegistryLab) -> None:
    await env.create("deployments.apps", deployment())
    scale = autoscaling.Scale(spec=autoscaling.ScaleSpec(replicas=9))
    intent = Intent(IntentVerb.UPDATE, "deployments.apps", "default", "web", scale, "scale")
    entry = await env.one(intent)
    assert entry is not None
    assert (entry.message.spec.replicas, entry.message.metadata.generation) == (9, 2)
    scale.metadata.resourceVersion = str(entry.revision - 1)
    with pytest.raises(ApiError, match="modified"):
        await env.one(intent)


async def test_bootstrap_objects_are_created_once(env: RegistryLab) -> None:
    before = env.engine.revision
    await bootstrap(env.registry)
    assert env.engine.revision == before
    assert env.get("services", "kubernetes").spec.clusterIP == "10.96.0.1"
    assert env.get("namespaces", "kube-system", "").status.phase == "Active"
    with pytest.raises(ApiError):
        await env.create("services", service("x", clusterIP="10.96.0.1"))
