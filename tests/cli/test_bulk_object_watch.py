"""Test watching a set of named objects for their current state and later changes.

The fixture `local_cluster` is the shared test cluster, with a namespace for this module (see
tests/cli/conftest.py).
"""

from __future__ import annotations

import asyncio

from holdfast.api import kubeconfig
from holdfast.api.bulk import object_watch
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.client import Client
from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster


def test_many_objects_share_a_watch_and_few_get_their_own() -> None:
    many_keys = [BulkKey("pods", "default", str(number)) for number in range(object_watch.FEW + 1)]
    few_keys = [BulkKey("secrets", "default", "a"), BulkKey("secrets", "default", "b")]
    assert object_watch.group_by_watch([*many_keys, *few_keys]) == [
        many_keys,
        few_keys[:1],
        few_keys[1:],
    ]


def test_watch_yields_the_current_state_and_then_changes(local_cluster: HollowCluster) -> None:
    local_cluster.run(
        "apply", "-f", "-", stdin="---\n".join(map(objects.config, ("seen", "other")))
    )
    existing = BulkKey("configmaps", local_cluster.namespace, "seen")
    missing = existing._replace(name="missing")

    async def collect() -> list[tuple[BulkKey, str]]:
        updates = []
        pending = {existing: None, missing: None}
        async with Client.connect(kubeconfig.load((local_cluster.kubeconfig,), None)) as client:
            async for key, message in object_watch.watch_objects(client, pending):
                updates.append((key, message.data["color"] if message else ""))
                if len(updates) == 2:
                    del pending[existing]
                    await _write(client, local_cluster.namespace)
                if len(updates) == 3:
                    break
        return updates

    assert asyncio.run(collect()) == [(existing, "red"), (missing, ""), (missing, "blue")]


async def _write(client: Client, namespace: str) -> None:
    """Update the ConfigMap that is no longer watched, then create the missing one."""
    await client.patch("configmaps", "seen", namespace, "merge", b'{"data":{"color":"blue"}}')
    message = await client.get("configmaps", "seen", namespace)
    message.metadata.Clear()
    message.metadata.name = "missing"
    await client.create("configmaps", message, namespace)
