"""Tests for which new pods get a ServiceAccount token volume in their stored spec.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.identity import for_controller
from holdfast.api.objects.pods import features
from holdfast.api.objects.storage import tokens
from tests.control.registry.webhook_configurations import MAPS, attempt, configure
from tests.support.registry import RegistryLab, node, pod
from tests.support.webhook_servers import patched, serving

REPLICASET_CONTROLLER = for_controller("replicaset-controller")
"""The identity of the ReplicaSet controller."""


async def _join(cluster: RegistryLab, name: str, *declared: str) -> None:
    """Create a node whose agent declares the features in `declared`."""
    message = node(name)
    await cluster.create("nodes", message)
    message.status.declaredFeatures.extend(declared)
    await cluster.update("nodes", message, "status")


@pytest.fixture
async def upgraded_cluster(env: RegistryLab) -> RegistryLab:
    """Return the test cluster with one node, which declares all features of this Holdfast."""
    await _join(env, "new", *features.DECLARED)
    return env


def _mount_names(spec: Any) -> list[list[str]]:
    containers = (*spec.initContainers, *spec.containers)
    return [[mount.name for mount in container.volumeMounts] for container in containers]


async def test_client_pod_gets_the_volume_and_its_manifest_can_be_reapplied(
    upgraded_cluster: RegistryLab,
) -> None:
    sent = pod("web")
    sent.spec.initContainers.add(name="first", image="busybox:1")
    container = sent.spec.containers.add(name="own", image="busybox:1")
    container.volumeMounts.add(name="other", mountPath=tokens.PATH + "/")
    sent.spec.volumes.add(name="other")
    created = await upgraded_cluster.create("pods", sent)
    assert _mount_names(created.message.spec) == [[tokens.NAME], [tokens.NAME], ["other"]]
    assert (await upgraded_cluster.update("pods", sent)).revision == created.revision
    copy = upgraded_cluster.copy("pods", "web")
    copy.metadata.name = "copy"
    assert (await upgraded_cluster.create("pods", copy)).message.spec == created.message.spec


async def test_opted_out_conflicting_and_controller_pods_get_no_volume(
    upgraded_cluster: RegistryLab,
) -> None:
    opted_out, conflicting = pod("declines"), pod("namesake")
    opted_out.spec.automountServiceAccountToken = False
    conflicting.spec.volumes.add(name=tokens.NAME)
    for result in (
        await attempt(upgraded_cluster, opted_out),
        await attempt(upgraded_cluster, conflicting),
        await attempt(upgraded_cluster, pod("replica"), REPLICASET_CONTROLLER),
    ):
        assert _mount_names(result.entry.message.spec) == [[]]


async def test_no_pod_gets_the_volume_while_an_agent_might_not_support_it(env: RegistryLab) -> None:
    async def new_pod_gets_volume() -> bool:
        return bool((await env.create("pods", pod(generate="p-"))).message.spec.volumes)

    await _join(env, "new", *features.DECLARED)
    assert await new_pod_gets_volume()
    await _join(env, "old")
    assert not await new_pod_gets_volume()
    await env.delete("nodes", "old", "")
    assert await new_pod_gets_volume()
    await env.delete("nodes", "new", "")
    assert not await new_pod_gets_volume(), "without nodes, agent support is unknown"


async def test_webhook_sees_the_volume_in_a_controller_pod_and_adds_containers(
    upgraded_cluster: RegistryLab,
) -> None:
    def inject(request: Any) -> Any:
        mounts = request["object"]["spec"]["containers"][0]["volumeMounts"]
        added = [
            {"name": "agent", "image": "a:1", "volumeMounts": mounts},
            {"name": "b", "image": "b:1"},
        ]
        return patched(
            *({"op": "add", "path": "/spec/containers/-", "value": entry} for entry in added)
        )

    async with serving({"/inject": inject}) as server:
        await configure(
            upgraded_cluster, server, "Mutating", "/inject", rules=[{**MAPS, "resources": ["pods"]}]
        )
        result = await attempt(upgraded_cluster, pod("replica"), REPLICASET_CONTROLLER)
    assert _mount_names(result.entry.message.spec) == [[tokens.NAME]] * 3
