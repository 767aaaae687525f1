"""Tests for applying a manifest over a pod template that contains pod-level defaults.

An earlier Holdfast release stored such defaults in templates: a request implied by a limit, and a
host port implied by `hostNetwork`.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

import json
from typing import Any

import pytest

from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.errors import ApiError
from holdfast.api.objects.labels import LAST_APPLIED
from tests.support.objects import decoded, named, workload_spec
from tests.support.registry import RegistryLab

Tree = dict[str, Any]


def manifest(limit: str, *, host: bool, request: str = "") -> Tree:
    """Return the user's manifest, with a CPU `limit` and `request`. `host` sets `hostNetwork`."""
    resources = {"limits": {"cpu": limit}, **({"requests": {"cpu": request}} if request else {})}
    container = {
        "name": "main",
        "image": "busybox:1",
        "ports": [{"containerPort": 80}],
        "resources": resources,
    }
    spec = {"containers": [container], **({"hostNetwork": True} if host else {})}
    return named("web", **workload_spec("web", spec))


def as_applied(tree: Tree) -> apps.Deployment:
    """Return what a client-side apply of the manifest sends if nobody else changed the object."""
    message = decoded(apps.Deployment, tree)
    message.metadata.annotations[LAST_APPLIED] = json.dumps(tree)
    return message


def stored_by_old_release(tree: Tree) -> apps.Deployment:
    """Return the applied object with the defaults that the older release added to its template."""
    message = as_applied(tree)
    _add_implied_defaults(message)
    return message


def _add_implied_defaults(message: apps.Deployment) -> None:
    """Add the defaults that the earlier release stored: a CPU request and a host port."""
    container = message.spec.template.spec.containers[0]
    container.resources.requests["cpu"].string = "1"
    container.ports[0].hostPort = 80


async def test_lowering_the_limit_removes_the_implied_request(env: RegistryLab) -> None:
    await env.create("deployments.apps", stored_by_old_release(manifest("1", host=True)))
    sent = as_applied(manifest("500m", host=False))
    _add_implied_defaults(sent)  # A patch keeps the fields that the manifest omits.
    after = (await env.update("deployments.apps", sent)).message
    container = after.spec.template.spec.containers[0]
    assert not container.resources.requests
    assert not container.ports[0].HasField("hostPort")


async def test_the_template_stays_until_the_file_changes_it(env: RegistryLab) -> None:
    before = (
        await env.create("deployments.apps", stored_by_old_release(manifest("1", host=True)))
    ).message
    sent = as_applied({**manifest("1", host=True), "kind": "Deployment"})
    _add_implied_defaults(sent)
    after = (await env.update("deployments.apps", sent)).message
    assert after.spec == before.spec


async def test_a_request_in_the_file_is_kept(env: RegistryLab) -> None:
    tree = manifest("1", host=True, request="1")
    await env.create("deployments.apps", stored_by_old_release(tree))
    sent = as_applied(manifest("500m", host=True, request="1"))
    _add_implied_defaults(sent)
    with pytest.raises(ApiError, match="must be less than or equal to cpu limit"):
        await env.update("deployments.apps", sent)


async def test_direct_edit_keeps_the_implied_request(env: RegistryLab) -> None:
    await env.create("deployments.apps", stored_by_old_release(manifest("1", host=True)))
    sent = env.copy("deployments.apps", "web")
    sent.spec.template.spec.containers[0].resources.limits["cpu"].string = "2"
    after = (await env.update("deployments.apps", sent)).message
    assert after.spec.template.spec.containers[0].resources.requests["cpu"].string == "1"
