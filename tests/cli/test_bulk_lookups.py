"""Test how many API calls it takes to create and look up many objects.

The fixture `local_cluster` is the shared test cluster, with a namespace for this module (see
tests/cli/conftest.py).
"""

from __future__ import annotations

import asyncio
from typing import Any

from holdfast.api import kinds, kubeconfig
from holdfast.api.bulk import batching, calls, lookups
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.client import Client, Write, WriteVerb
from tests.support.hollow_cluster import HollowCluster

OBJECT_COUNT = 250


class CallCountingClient(Client):
    """A client that counts its unary calls."""

    calls = 0

    async def unary(self, *arguments: Any, **keyword_arguments: Any) -> Any:
        self.calls += 1
        return await super().unary(*arguments, **keyword_arguments)


def test_bulk_operations_make_one_call_per_batch(local_cluster: HollowCluster) -> None:
    asyncio.run(_create_and_find(local_cluster))


def _key(write: Write) -> BulkKey:
    metadata = write.message.metadata
    return BulkKey(write.resource, metadata.namespace, metadata.name)


async def _create_and_find(cluster: HollowCluster) -> None:
    config_map_type = kinds.by_resource("configmaps").message
    keys = [BulkKey("configmaps", cluster.namespace, f"many-{n}") for n in range(OBJECT_COUNT)]
    messages = [config_map_type() for _ in keys]
    for message, key in zip(messages, keys, strict=True):
        message.metadata.name, message.metadata.namespace = key.name, key.namespace  # type: ignore[attr-defined]
    writes = [Write(WriteVerb.CREATE, "configmaps", message) for message in messages]
    async with CallCountingClient.connect(kubeconfig.load((cluster.kubeconfig,), None)) as client:
        for batch in batching.split_batches(writes, _key):
            # `whole=False` creates the batch in one call, without returning the stored objects.
            await calls.create(client, batch, whole=False)
        assert client.calls == OBJECT_COUNT / batching.OBJECTS_MAX
        client.calls = 0
        assert set(await lookups.get_existing(client, [*keys, keys[0]._replace(name="no")])) == set(
            keys
        )
        assert client.calls == 1
        few_keys = keys[:11]  # too few to justify listing the whole namespace
        client.calls = 0
        assert set(await lookups.get_existing(client, few_keys)) == set(few_keys)
        assert client.calls <= 1 + len(few_keys)
