"""Tests that concurrent writes to one object all succeed unless they specify a resourceVersion.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable
from pathlib import Path
from typing import Any

import orjson
import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.cache import WatchHub
from holdfast.control.event_budget import EventBudget
from holdfast.control.verbs.verbs import ApiVerbs
from tests.support.registry import ADMIN, RegistryLab, config_map, registry_lab

WRITERS = 80
TARGET = {"resource": "configmaps", "namespace": "default", "name": "hot"}
"""The request fields that identify the contended ConfigMap."""


class VerbsClient:
    """A client of the API verbs. Each request has a request ID, which makes a retry idempotent."""

    def __init__(self, env: RegistryLab, hub: WatchHub) -> None:
        self.env = env
        event_budget = EventBudget(int, time.monotonic)
        self.verbs = ApiVerbs(env.engine, env.cache, hub, env.registry, event_budget)

    @property
    def data(self) -> dict[str, str]:
        return dict(self.env.get("configmaps", "hot").data)

    def patch(self, number: int, type_: Any = wire.MERGE_PATCH, **fields: Any) -> Awaitable[Any]:
        """Set the data key "k<number>". `fields` holds further top-level fields of the patch."""
        tree = {"apiVersion": "v1", "kind": "ConfigMap", "data": {f"k{number}": "v"}, **fields}
        options = {"request_id": os.urandom(16), "field_manager": f"m{number % 2}"}
        request = wire.PatchRequest(**TARGET, type=type_, patch=orjson.dumps(tree), options=options)
        return self.verbs.patch(request, ADMIN)

    def apply(self, number: int) -> Awaitable[Any]:
        return self.patch(number, wire.APPLY_PATCH)

    def update(self, number: int) -> Awaitable[Any]:
        message = config_map("hot")
        message.data[f"k{number}"] = "v"
        data, options = message.SerializeToString(), {"request_id": os.urandom(16)}
        return self.verbs.update(wire.UpdateRequest(**TARGET, object=data, options=options), ADMIN)


@pytest.fixture
async def client(tmp_path: Path) -> AsyncIterator[VerbsClient]:
    """Yield a client of a cluster that has the ConfigMap "hot"."""
    async with registry_lab(tmp_path) as env:
        await env.create("configmaps", config_map("hot"))
        hub = WatchHub(env.cache)
        yield VerbsClient(env, hub)
        hub.close()


@pytest.mark.parametrize("write", [VerbsClient.patch, VerbsClient.apply, VerbsClient.update])
async def test_all_concurrent_writes_succeed(client: VerbsClient, write: Any) -> None:
    replies = await asyncio.gather(*(write(client, number) for number in range(WRITERS)))
    assert len({reply.revision for reply in replies}) == WRITERS
    if write is VerbsClient.patch:
        assert client.data.keys() >= {f"k{number}" for number in range(WRITERS)}


async def test_writers_with_a_stale_revision_get_a_conflict(client: VerbsClient) -> None:
    revision = client.env.cache.get(*TARGET.values()).revision
    patches = (client.patch(n, metadata={"resourceVersion": str(revision)}) for n in range(3))
    first, *others = await asyncio.gather(*patches, return_exceptions=True)
    assert first.revision == revision + 1
    assert [isinstance(one, ApiError) and one.reason for one in others] == [Reason.CONFLICT] * 2
    # Controllers such as cert-manager and Kueue recognize the conflict by this text.
    text = "the object has been modified; please apply your changes to the latest version and try"
    assert all(str(error).endswith(f"{text} again") for error in others)


async def test_cancelled_writer_does_not_block_the_others(client: VerbsClient) -> None:
    tasks = [asyncio.ensure_future(client.patch(number)) for number in range(10)]
    await tasks[0]
    for task in tasks[1:5]:
        task.cancel()
    await asyncio.gather(*tasks[5:])
    assert client.data.keys() >= {f"k{number}" for number in range(5, 10)}
