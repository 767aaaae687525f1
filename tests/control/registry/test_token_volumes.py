"""Tests for which new pods get a ServiceAccount token volume in their stored spec.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.identity import for_controller
from holdfast.api.objects.storage import tokens
from tests.control.registry.webhook_configurations import MAPS, attempt, configure
from tests.support.registry import RegistryLab, node, pod
from tests.support.webhook_servers import patched, serving

REPLICASET_CONTROLLER = for_controller("replicaset-controller")
"""The identity of the ReplicaSet controller."""


def _mount_names(spec: Any) -> list[list[str]]:
    containers = (*spec.initContainers, *spec.containers)
    return [[mount.name for mount in container.volumeMounts] for container in containers]


async def test_client_pod_gets_the_volume_and_its_manifest_can_be_reapplied(
    env: RegistryLab,
) -> None:
    sent = pod("web")
    sent.spec.initContainers.add(name="first", image="busybox:1")
    container = sent.spec.containers.add(name="own", image="busybox:1")
    container.volumeMounts.add(name="other", mountPath=tokens.PATH + "/")
    sent.spec.volumes.add(name="other")
    created = await env.create("pods", sent)
    assert _mount_names(created.message.spec) == [[tokens.NAME], [tokens.NAME], ["other"]]
    assert (await env.update("pods", sent)).revision == created.revision
    copy = env.copy("pods", "web")
    copy.metadata.name = "copy"
    assert (await env.create("pods", copy)).message.spec == created.message.spec


async def test_opted_out_conflicting_and_controller_pods_get_no_volume(
    env: RegistryLab,
) -> None:
    opted_out, conflicting = pod("declines"), pod("namesake")
    opted_out.spec.automountServiceAccountToken = False
    conflicting.spec.volumes.add(name=tokens.NAME)
    for result in (
        await attempt(env, opted_out),
        await attempt(env, conflicting),
        await attempt(env, pod("replica"), REPLICASET_CONTROLLER),
    ):
        assert _mount_names(result.entry.message.spec) == [[]]


async def test_a_node_that_declares_no_features_does_not_turn_the_volume_off(
    env: RegistryLab,
) -> None:
    await env.create("nodes", node())
    assert tokens.are_declared((await env.create("pods", pod("web"))).message.spec)


async def test_webhook_sees_the_volume_in_a_controller_pod_and_adds_containers(
    env: RegistryLab,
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
        await configure(env, server, "Mutating", "/inject", rules=[{**MAPS, "resources": ["pods"]}])
        result = await attempt(env, pod("replica"), REPLICASET_CONTROLLER)
    assert _mount_names(result.entry.message.spec) == [[tokens.NAME]] * 3
