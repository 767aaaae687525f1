"""An in-memory cluster with a change history, for tests."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.identity import ADMINS, Identity
from holdfast.control.features.changes import reader
from holdfast.control.features.changes.recorder import ChangeRecorder
from holdfast.control.registry import Intent, IntentVerb
from tests.support.objects import deployment_manifest
from tests.support.world import World

DEV = Identity("dev", (ADMINS,))
DAY_S = 86400.0


class RecordedWorld:
    """A `World` whose commits a recorder observes."""

    def __init__(self, world: World, recorder: ChangeRecorder) -> None:
        self.world = world
        self.recorder = recorder

    async def put(self, tree: dict, caller: Identity = DEV, subresource: str = "", **flags) -> Any:
        """Create or update an object, and return its entry."""
        kind, message = codec.decode_object(tree)
        meta = message.metadata
        key = (kind.resource, meta.namespace or ("default" if kind.namespaced else ""), meta.name)
        verb = IntentVerb.UPDATE if self.world.cache.get(*key) else IntentVerb.CREATE
        intent = Intent(verb, *key, message, subresource)
        (result,) = await self.world.registry.commit([intent], caller, **flags)
        assert not isinstance(result, ApiError), result
        return result.entry

    async def read(
        self, namespace: str = "", user: str = "", limit: int = 5000, **more: Any
    ) -> Any:
        """Store the queued changes, and return those that match."""
        await self.recorder.flush()
        query = reader.ChangeQuery(namespace, 0.0, limit, user=user, **more)
        return await reader.read(self.world.cache, query, lambda *_: True)


@contextlib.asynccontextmanager
async def recording(
    world: World, age_s_max: float = DAY_S, bytes_max: int = 1 << 20
) -> AsyncIterator[RecordedWorld]:
    """Run a new recorder, as a new leader would."""
    recorder = ChangeRecorder(world.cache, lambda: world.now, age_s_max, bytes_max)
    world.registry.observers[:] = [recorder.observe]
    task = asyncio.create_task(recorder.run(0))
    await asyncio.sleep(0)
    try:
        yield RecordedWorld(world, recorder)
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


def config_map(name: str, namespace: str = "default", **data: str) -> dict:
    metadata = {"name": name, "namespace": namespace}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}


def deployment(image: str = "app:1", replicas: int = 1, **metadata: Any) -> dict:
    """Return the Deployment `web`, which reads `settings` and mounts `files`."""
    mode = {"name": "MODE", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "MODE"}}}
    pod = {
        "containers": [{"name": "main", "image": image, "env": [mode]}],
        "volumes": [{"name": "files", "configMap": {"name": "files"}}],
    }
    return deployment_manifest("web", pod, metadata, replicas=replicas)
