"""Tests for the `ephemeralcontainers` and `resize` subresources of pods.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError
from tests.support.registry import RegistryLab, node, pod


async def bound_pod(cluster: RegistryLab) -> Any:
    """Return a pod that is bound to a node."""
    await cluster.create("nodes", node())
    await cluster.create("pods", pod("web", "n1"))
    return cluster.copy("pods", "web")


async def test_ephemeral_containers_are_added_through_their_subresource(env: RegistryLab) -> None:
    wanted = await bound_pod(env)
    wanted.spec.containers[0].image = "not looked at"
    debugger = wanted.spec.ephemeralContainers.add().ephemeralContainerCommon
    debugger.name, debugger.image = "debugger", "busybox"
    after = (await env.update("pods", wanted, "ephemeralcontainers")).message
    assert after.metadata.generation == 2
    assert after.spec.containers[0].image == "busybox:1"
    assert after.spec.ephemeralContainers[0].ephemeralContainerCommon.imagePullPolicy == "Always"
    with pytest.raises(ApiError, match=r"spec.ephemeralContainers: Forbidden: pod updates may not"):
        await env.update("pods", pod("web", "n1"))
    with pytest.raises(ApiError, match='"debugger" may not be removed'):
        await env.update("pods", pod("web", "n1"), "ephemeralcontainers")


async def test_a_new_pod_has_no_ephemeral_containers(env: RegistryLab) -> None:
    new = pod("web")
    new.spec.ephemeralContainers.add().ephemeralContainerCommon.name = "debugger"
    with pytest.raises(ApiError, match=r"spec.ephemeralContainers: Forbidden: cannot be set on c"):
        await env.create("pods", new)


async def test_resources_are_changed_through_the_resize_subresource(env: RegistryLab) -> None:
    wanted = await bound_pod(env)
    main = wanted.spec.containers[0]
    main.image = "not looked at"
    main.resources.requests.get_or_create("cpu").string = "1"
    with pytest.raises(ApiError, match=r"spec: Invalid value: .*Pod QOS Class may not change"):
        await env.update("pods", wanted, "resize")
    main.resources.Clear()
    assert (await env.update("pods", wanted, "resize")).message.metadata.generation == 1
    wanted.spec.containers.add(name="more", image="busybox")
    with pytest.raises(ApiError, match=r"spec.containers: Forbidden: containers may not be added"):
        await env.update("pods", wanted, "resize")
