"""Creates the default VolumeSnapshotClass of the built-in class, once in a cluster's life.

The leader's bootstrap cannot do that, because the CRD is established only once the controllers run.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from holdfast.api import codec
from holdfast.api.crd import definitions
from holdfast.api.crd.objects import content_of
from holdfast.api.errors import ApiError
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims
from holdfast.control.cache import served_kinds
from holdfast.control.informer import wait_until
from holdfast.control.registry.bootstrap import IDENTITY, STORAGE_CLASS
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store.engine import StoreError

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.registry import Registry

RETRY_S = 30.0

log = structlog.get_logger()


async def create_default_class(registry: Registry, cache: Cache) -> None:
    """Wait until the class can be created, and create it unless that was done before."""
    while True:
        await wait_until(cache, lambda: _is_possible(cache), definitions.CRD_RESOURCE)
        try:
            return await registry.create_once(creation(cache), IDENTITY)
        except (ApiError, StoreError) as error:
            log.warning("the default VolumeSnapshotClass was not created", error=str(error))
            await asyncio.sleep(RETRY_S)


async def run(registry: Registry, cache: Cache, _term: int) -> None:
    """Run as a component of the leader, until cancelled."""
    await create_default_class(registry, cache)
    await asyncio.Event().wait()


def _is_possible(cache: Cache) -> bool:
    entry = cache.get(definitions.CRD_RESOURCE, "", snapshots.CLASSES)
    return entry is not None and definitions.read(entry.data).established


def creation(cache: Cache) -> Intent:
    """Return the class's creation. It becomes the default, unless its driver already has one."""
    has_default = any(
        entry.message.metadata.annotations.get(snapshots.DEFAULT_CLASS) == "true"
        and content_of(entry.message).get("driver") == claims.LOCAL
        for entry in cache.list(snapshots.CLASSES)
    )
    annotations = {} if has_default else {snapshots.DEFAULT_CLASS: "true"}
    tree = {
        "metadata": {"name": STORAGE_CLASS, "annotations": annotations},
        "driver": claims.LOCAL,
        "deletionPolicy": "Delete",
    }
    message = codec.from_json(served_kinds.by_resource(cache, snapshots.CLASSES).message, tree)[0]
    return Intent(IntentVerb.CREATE, snapshots.CLASSES, "", STORAGE_CLASS, message)
