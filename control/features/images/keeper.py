"""The leader's work on StoredImages: it restores missing copies, and deletes unused images.

Each namespace has a task of its own, so that a long copy delays no other team.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.errors import ApiError
from holdfast.api.features.images import images
from holdfast.api.features.images.images import RESOURCE
from holdfast.api.values import names
from holdfast.control.controllers.updates import update_object
from holdfast.control.features.images import policy
from holdfast.control.informer import subscribed
from holdfast.control.registry.intents import Intent
from holdfast.control.rpc import needed_images
from holdfast.control.store.replicated import members
from holdfast.system.process.concurrency import wait_for_event
from holdfast.system.process.side_work import log_failure

if TYPE_CHECKING:
    from holdfast.api.images.v1.images_pb2 import StoredImage
    from holdfast.control.cache import CacheUpdate
    from holdfast.control.features.images.component import ImageComponent
    from holdfast.control.features.images.replication import BlobReplicator

CHECK_EVERY_S = 60.0
RETRY_S = 10.0
"""The interval while a copy is missing."""
COLLECT_EVERY_S = 600.0
PAUSE_S = 0.5
_CONTROLLER = identity.for_controller("stored-image")


class ImageKeeper:
    """Keeps the images during one term."""

    def __init__(self, component: ImageComponent, blobs: BlobReplicator, term: int) -> None:
        self._manager = component.manager
        self._cache = component.manager.cache
        self._recoveries = component.recoveries
        self._blobs = blobs
        self._term = term
        self._changed: dict[str, asyncio.Event] = {}  # for each namespace that has a task
        self._collection_due = asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled."""
        cache = self._cache
        async with asyncio.TaskGroup() as tasks:

            def wake(namespace: str) -> None:
                if namespace not in self._changed:
                    self._changed[namespace] = asyncio.Event()
                    tasks.create_task(self._keep(namespace))
                self._changed[namespace].set()

            def on_images(updates: Sequence[CacheUpdate]) -> None:
                for _, old, new, _ in updates:
                    if new and (old is None or old.message.spec != new.message.spec):
                        wake(new.key.namespace)

            def wake_all(_updates: object = None) -> None:
                for entry in cache.list(RESOURCE):
                    wake(entry.key.namespace)

            with (
                subscribed(cache, on_images, RESOURCE),
                subscribed(cache, wake_all, members.RESOURCE),
                subscribed(cache, self._on_namespaces, "namespaces"),
            ):
                wake_all()
                while True:
                    await wait_for_event(self._collection_due, COLLECT_EVERY_S)
                    self._collection_due.clear()
                    with log_failure("unused images not deleted"):
                        await self._collect()

    def _on_namespaces(self, updates: Sequence[CacheUpdate]) -> None:
        if any(images.RETENTION in each.entry.message.metadata.annotations for each in updates):
            self._collection_due.set()

    async def _keep(self, namespace: str) -> None:
        changed = self._changed[namespace]
        while self._cache.list(RESOURCE, namespace):
            await asyncio.sleep(PAUSE_S)  # A restore creates many at once.
            changed.clear()
            is_complete = False
            with log_failure("images not replicated"):
                is_complete = await self._replicate(namespace)
            await wait_for_event(changed, CHECK_EVERY_S if is_complete else RETRY_S)
        del self._changed[namespace]

    async def _replicate(self, namespace: str) -> bool:
        """Give each control node all blobs, record the result, and return whether it succeeded."""
        all_stored = [entry.message for entry in self._cache.list(RESOURCE, namespace)]
        digests = policy.digests_in(self._cache, namespace)
        problems: list[str] = []
        try:
            await self._recover(all_stored, set(await self._blobs.fetch(namespace, digests)))
        except ApiError as error:
            problems.append(error.message)
        missing: dict[str, set[str]] = {}
        for member in (each.member for each in self._manager.group.members()):
            try:
                missing[member.name] = set(await self._blobs.replicate(member, namespace, digests))
            except ApiError as error:
                missing[member.name] = set(digests)
                problems.append(error.message)

        def record(stored: StoredImage) -> None:
            lacking = sorted(name for name in missing if _needs_any(stored, missing[name]))
            status = stored.status
            status.copies[:] = sorted(missing.keys() - lacking)
            status.ClearField("message")
            if lacking:
                status.message = (
                    problems[0] if problems else f"it is missing on {', '.join(lacking)}"
                )

        await self._update_statuses(all_stored, record)
        return not any(missing.values())

    async def _recover(self, all_stored: Sequence[StoredImage], missing: set[str]) -> None:
        if lost := [stored for stored in all_stored if _needs_any(stored, missing)]:
            for recover in self._recoveries:
                await recover(lost)

    async def _collect(self) -> None:
        entries = self._cache.list(RESOURCE)
        if not entries:
            return
        needed = {
            (images.home_of(namespace, image), names.image_name(image))
            for namespace, image in await needed_images.scan(self._cache)
        }
        now = self._manager.clock()

        def record(stored: StoredImage) -> None:
            # A custom resource without a namespace can create pods in any.
            homes = stored.metadata.namespace, ""
            if any((home, name) in needed for home in homes for name in images.names_of(stored)):
                stored.status.ClearField("unusedSince")
            elif not stored.status.unusedSince.seconds:
                stored.status.unusedSince.seconds = int(now)

        for entry in entries:
            record(stored := entry.copy_message())
            namespace = self._cache.get("namespaces", "", entry.key.namespace)
            if namespace and policy.has_expired(stored, namespace.message, now):
                await self._commit(
                    [Intent.deletion_of(entry)._replace(expect_revision=entry.revision)]
                )
            else:
                await self._update_statuses([stored], record)

    async def _update_statuses(
        self, examined: Sequence[StoredImage], change: Callable[[StoredImage], None]
    ) -> None:
        for stored in examined:
            entry = self._cache.get(RESOURCE, stored.metadata.namespace, stored.metadata.name)
            if entry is not None and entry.message.spec == stored.spec:
                await self._commit(update_object(entry, change, "status").intents)

    async def _commit(self, intents: Sequence[Intent]) -> None:
        """Make writes. The next round repeats those that fail."""
        if intents:
            await self._manager.registry.commit(intents, _CONTROLLER, term=self._term)
        await asyncio.sleep(0)


def _needs_any(stored: StoredImage, digests: set[str]) -> bool:
    return bool(digests) and any(blob.digest in digests for blob in stored.spec.blobs)
