"""Applications as 0.4.0 and 0.3.0 have stored them, in a `World` that writes data format 12.

`record_applications` has made them, and says which commands each has seen.
"""

from __future__ import annotations

import json
import lzma
from functools import cache
from pathlib import Path
from typing import Any, Self

from holdfast.api import codec, release
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.objects import applysets, configuration, dependencies, old_releases
from holdfast.applications.controller.migration.migrator import ApplicationMigrator
from holdfast.applications.model import records
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store import formats
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from tests.support.releases import Shop

RECORDED = Path(__file__).with_name("applications.json.xz")


@cache
def _recorded() -> dict[str, list[list[Any]]]:
    recorded: dict[str, list[list[Any]]] = json.loads(lzma.decompress(RECORDED.read_bytes()))
    return recorded


def scenarios() -> list[str]:
    return sorted(_recorded())


def objects_of(scenario: str, step: int = -1) -> list[Any]:
    """Return the JSON of a scenario's objects after a step."""
    return _recorded()[scenario][step]


def backup_of(scenario: str, namespace: str) -> dict[BulkKey, Any]:
    """Return a scenario's objects as the backup of a namespace has them."""
    objects = {BulkKey("namespaces", "", namespace): {"metadata": {"name": namespace}}}
    for tree in objects_of(scenario):
        key = BulkKey(records.resource_of(tree["kind"]), namespace, tree["metadata"]["name"])
        objects[key] = tree | {"metadata": tree["metadata"] | {"namespace": namespace}}
    return objects


class OldShop(Shop):
    """A cluster that has been upgraded, but has not finished that."""

    @classmethod
    async def of(cls, scenario: str, step: int = -1) -> Self:
        """Return one that runs the objects of a scenario in the namespace "default"."""
        shop = await cls.create()
        await shop.write_row(formats.KEY, b"12")
        await shop.load(scenario, step)
        for _ in range(3):
            await shop.world.wait(31)
        return shop

    async def load(self, scenario: str, step: int = -1, namespace: str = "default") -> None:
        """Add the objects of a scenario. Only the store takes an old release, or a Job's status."""
        for tree in objects_of(scenario, step):
            message: Any = codec.decode_object(tree)[1]
            resource, meta = records.resource_of(tree["kind"]), message.metadata
            meta.namespace, meta.resourceVersion = namespace, ""
            for name in (configuration.RECORD, dependencies.STATUS):  # They name pods and copies.
                meta.annotations.pop(name, None)
            if applysets.ID in meta.labels:
                meta.labels[applysets.ID] = applysets.id_of(meta.name, namespace, "ConfigMap")
            if tree["kind"] == "Job":  # Its deadline would have passed.
                message.status.ClearField("startTime")
            if tree.get("type") == old_releases.TYPE or tree["kind"] == "Job":
                key = Key(resource, namespace, meta.name)
                await self.write_row(key, message.SerializeToString())
            elif configuration.COPY_OF not in meta.annotations:
                await self.world.do(Intent(IntentVerb.CREATE, resource, "", "", message))

    async def write_row(self, key: Key, value: bytes | None) -> None:
        await self.world.engine.commit(Commit(b"", [StoreWrite(key, value, ANY)]))

    @property
    def migrator(self) -> ApplicationMigrator:
        world = self.world
        return ApplicationMigrator(world.engine, world.registry, world.cache, lambda: world.now)

    async def finish_upgrade(self, registry: Any = None) -> None:
        """Raise the format, as `upgrade finish` does. The migration writes to `registry`."""
        world = self.world
        applications = ApplicationMigrator(
            world.engine, registry or world.registry, world.cache, lambda: world.now
        )
        pending = formats.pending_key(formats.APPLICATIONS)
        await self.write_row(pending, b"pending")
        await world.registry.raise_format(formats.APPLICATIONS)
        await applications.migrate_all(0)
        await self.write_row(pending, None)
        await world.registry.raise_format(release.KNOWN)
        await self.world.settle()
