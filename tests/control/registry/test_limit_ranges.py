"""Tests for LimitRange admission: the defaults that it sets and the bounds that it enforces.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.control.admission.limit_ranger import ANNOTATION
from holdfast.control.registry import Intent, IntentVerb
from tests.control.registry.quotas import claim, pod_requesting
from tests.support.objects import decoded
from tests.support.registry import RegistryLab, namespace, pod


async def create_limit_range(
    cluster: RegistryLab, *limits: dict[str, Any], name: str = "usual"
) -> None:
    tree = {"metadata": {"name": name, "namespace": "default"}, "spec": {"limits": [*limits]}}
    message = decoded(core.LimitRange, tree)
    await cluster.create("limitranges", message)


def resources_json(item: core.Pod) -> dict[str, Any]:
    tree = codec.to_json(item.spec.containers[0].resources)
    return tree if isinstance(tree, dict) else {}


async def test_limit_range_without_a_name_gets_a_generated_one(env: RegistryLab) -> None:
    await create_limit_range(env, {"type": "Container", "default": {"cpu": "1"}}, name="")
    await create_limit_range(env, {"type": "Container", "default": {"memory": "1Gi"}}, name="")
    stored = (await env.create("pods", pod("plain"))).message
    assert resources_json(stored)["limits"] == {"cpu": "1", "memory": "1Gi"}


async def test_missing_requests_and_limits_are_defaulted(env: RegistryLab) -> None:
    await create_limit_range(
        env,
        {"type": "Container", "default": {"cpu": "1"}, "defaultRequest": {"cpu": "100m"}},
    )
    new_pod = pod("plain")
    new_pod.spec.initContainers.add(name="first", image="i:1")
    for stored in (
        (await env.create("pods", new_pod)).message,
        (await env.create("pods", pod("second"))).message,
        (await env.create("pods", pod("third"))).message,
    ):
        assert resources_json(stored) == {"requests": {"cpu": "100m"}, "limits": {"cpu": "1"}}
        assert "cpu request for container main" in stored.metadata.annotations[ANNOTATION]
    annotation = env.get("pods", "plain").metadata.annotations[ANNOTATION]
    assert annotation == (
        "LimitRanger plugin set: cpu request for container main; cpu limit for container main; "
        "cpu request for init container first; cpu limit for init container first"
    )
    defaulted = (await env.create("pods", pod_requesting("own", {}, {"cpu": "500m"}))).message
    assert resources_json(defaulted) == {"requests": {"cpu": "500m"}, "limits": {"cpu": "500m"}}
    assert ANNOTATION not in defaulted.metadata.annotations


async def test_ranges_apply_to_their_namespace_from_the_next_pod_on(env: RegistryLab) -> None:
    """A new LimitRange applies although pods with the same spec share a cached validation."""
    await env.create("pods", pod("before"))
    await create_limit_range(
        env, {"type": "Container", "min": {"memory": "1Gi"}, "max": {"memory": "2Gi"}}
    )
    assert resources_json((await env.create("pods", pod("after"))).message)["limits"] == {
        "memory": "2Gi"
    }
    await env.create("namespaces", namespace("free"))
    other_ns_pod = pod("elsewhere")
    other_ns_pod.metadata.namespace = "free"
    assert not resources_json((await env.create("pods", other_ns_pod)).message)
    for name in ("small", "again"):  # The second pod hits the spec cache.
        small_pod = pod_requesting(name, {}, {"memory": "1Mi"})
        with pytest.raises(ApiError, match="minimum memory usage per Container is 1Gi"):
            await env.create("pods", small_pod)
    small_pod.metadata.namespace = "free"
    await env.create("pods", small_pod)
    small_pod.metadata.namespace = "default"
    with pytest.raises(ApiError, match="minimum memory usage per Container is 1Gi"):
        await env.create("pods", small_pod)


@pytest.mark.parametrize(
    ("limit", "requests", "limits", "why"),
    [
        ({"max": {"cpu": "1"}}, {"cpu": "1"}, {"cpu": "2"},
         "maximum cpu usage per Container is 1, but limit is 2"),
        ({"min": {"cpu": "1"}}, {"cpu": "500m"}, {},
         "minimum cpu usage per Container is 1, but request is 500m"),
        ({"maxLimitRequestRatio": {"cpu": "2"}}, {"cpu": "500m"}, {"cpu": "2"},
         "cpu max limit to request ratio per Container is 2, but provided ratio is 4.000000"),
        ({"maxLimitRequestRatio": {"memory": "2"}}, {"memory": "1Gi"}, {},
         "memory max limit to request ratio per Container is 2, but no limit is specified or limit"
         " is 0"),
        ({"type": "Pod", "max": {"cpu": "1"}}, {"cpu": "1"}, {},
         "maximum cpu usage per Pod is 1.  No limit is specified"),
        ({"type": "Pod", "min": {"cpu": "1", "memory": "1"}}, {"cpu": "10m"}, {},
         r"[minimum cpu usage per Pod is 1, but request is 10m, minimum memory usage per Pod is 1."
         "  No request is specified]"),
    ],
)  # fmt: skip
async def test_values_outside_the_limit_range_are_rejected(
    env: RegistryLab, limit: Any, requests: dict[str, str], limits: dict[str, str], why: str
) -> None:
    """`limit` is the LimitRange's entry. `requests` and `limits` are the container's."""
    await create_limit_range(env, {"type": "Container", **limit})
    with pytest.raises(ApiError) as refused:
        await env.create("pods", pod_requesting("a", requests, limits))
    assert refused.value.reason is Reason.FORBIDDEN
    assert refused.value.message == f'pods "a" is forbidden: {why}'


async def test_limit_ranges_apply_to_claims(env: RegistryLab) -> None:
    bounds = {"min": {"storage": "1Gi"}, "max": {"storage": "2Gi"}}
    await create_limit_range(env, {"type": "PersistentVolumeClaim", **bounds})
    await env.create("persistentvolumeclaims", claim("fits", "2Gi"))
    max_message = "maximum storage usage per PersistentVolumeClaim is 2Gi, but request is 3Gi"
    with pytest.raises(ApiError, match=max_message):
        await env.create("persistentvolumeclaims", claim("much", "3Gi"))
    with pytest.raises(ApiError, match=r"minimum storage usage .* is 1Gi, but request is 1Mi"):
        await env.create("persistentvolumeclaims", claim("little", "1Mi"))


async def test_a_resize_stays_within_the_bounds(env: RegistryLab) -> None:
    await env.create("pods", pod_requesting("a", {"cpu": "1"}, {"cpu": "1"}))
    await create_limit_range(env, {"type": "Container", "max": {"cpu": "2"}})
    for cpu, refused in (("2", False), ("3", True)):
        wanted = pod_requesting("a", {"cpu": cpu}, {"cpu": cpu})
        intent = Intent(IntentVerb.UPDATE, "pods", "default", "a", wanted, "resize")
        (result,) = await env.commit(intent)
        assert isinstance(result, ApiError) is refused
    assert "maximum cpu usage per Container is 2, but limit is 3" in str(result)
    assert resources_json(env.get("pods", "a"))["limits"] == {"cpu": "2"}
