"""The calls of a client that operations on an application need, answered by a `World`."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import Any

from holdfast.api import codec, kinds, selectors
from holdfast.api.errors import ApiError, not_found
from holdfast.api.patches.merge import merge_patch
from holdfast.api.rpc.v1.cluster_pb2 import ClusterStatusReply
from holdfast.applications.operations import client
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store import formats
from tests.support.releases import NAME, Shop
from tests.support.world import ADMIN, World


class WorldClient:
    """It has no watches, so an operation must not wait. The controllers run only when settled."""

    def __init__(self, world: World) -> None:
        self._world = world

    async def list(
        self, resource: str, namespace: str = "", *, labels: str = "", **_options: Any
    ) -> Any:
        selector, listed = selectors.parse_labels(labels), self._world.all(resource, namespace)
        found = [each for each in listed if selector.matches(each.metadata.labels)]
        return SimpleNamespace(objects=found, revision=0)

    async def get(self, resource: str, name: str, _namespace: str = "") -> Any:
        if (message := self._world.get(resource, name)) is None:
            raise not_found(resource, name)
        return message

    async def patch(
        self,
        resource: str,
        name: str,
        namespace: str,
        how: str,
        body: bytes,
        *,
        dry_run: bool = False,
    ) -> Any:
        assert how == "merge"
        kind = kinds.by_resource(resource)
        tree = codec.to_json(await self.get(resource, name), kind)
        message = codec.decode_object(merge_patch(tree, json.loads(body)))[1]
        intent = Intent(IntentVerb.UPDATE, resource, namespace, name, message)
        (result,) = await self._world.registry.commit([intent], ADMIN, dry_run=dry_run)
        if isinstance(result, ApiError):
            raise result
        return await self.get(resource, name)

    async def status(self) -> ClusterStatusReply:
        return ClusterStatusReply(format=formats.in_view(self._world.cache))

    async def delete(self, resource: str, name: str, _namespace: str, **options: Any) -> None:
        await self._world.delete(resource, name, **options)


async def application_of(shop: Shop) -> client.ApplicationClient:
    """Return the client of a shop, as a command would find it."""
    connection: Any = WorldClient(shop.world)
    return await client.find(connection, "default", NAME)
