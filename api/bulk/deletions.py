"""Delete many objects: check them with a dry run, delete them in batches and wait until they go.

Deletions cascade from a namespace to its contents and from an owner to its dependents. An object
that existed at the start and has disappeared since is therefore not an error.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.bulk import batching
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.bulk.object_watch import RETRIES_MAX, RETRY_S, TRANSIENT_REASONS
from holdfast.api.client.events import EventType, Outcome, Write, WriteVerb
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind

if TYPE_CHECKING:
    from holdfast.api.client import Client


class DeleteTarget(NamedTuple):
    """An object to delete."""

    kind: Kind
    namespace: str
    name: str
    seen: bool = False
    """Whether the caller has just confirmed that the object exists, so no dry run is needed."""

    @property
    def key(self) -> BulkKey:
        """Return the object's key."""
        return BulkKey(self.kind.resource, self.namespace, self.name)


@dataclass(frozen=True, slots=True)
class BulkDeleteOptions:
    """The options of a delete."""

    grace_s: int | None = None
    """None gives each pod its own grace period."""
    propagation: str = "Background"
    """The propagation policy: "Background", "Foreground" or "Orphan"."""
    evicts: bool = False
    """Whether pods are evicted, which honors disruption budgets and marks the pods as evicted."""

    def write(self, target: DeleteTarget) -> Write:
        """Return the write that deletes one object."""
        return Write(
            WriteVerb.DELETE,
            *(target.kind.resource, None, target.namespace, target.name),
            grace_period_s=self.grace_s,
            propagation=self.propagation,
            evicts=self.evicts,
        )


DeleteResult = tuple[DeleteTarget, Outcome]


async def dry_run_delete(
    client: Client, targets: Sequence[DeleteTarget], options: BulkDeleteOptions
) -> AsyncIterator[DeleteResult]:
    """Yield the outcome of a server-side dry run of each delete."""
    async for result in _send(client, targets, options, dry_run=True):
        yield result


async def delete(
    client: Client, targets: Sequence[DeleteTarget], options: BulkDeleteOptions
) -> AsyncIterator[DeleteResult]:
    """Delete the objects and yield each outcome.

    An object that was already removed by a cascade has an outcome with no error and revision 0.
    """
    existing = {target for target in targets if target.seen}
    if len(targets) > 1:  # A single object cannot be affected by another's cascade.
        unknown = [target for target in targets if not target.seen]
        async for target, outcome in dry_run_delete(client, unknown, options):
            if outcome.error is None:
                existing.add(target)
            else:
                yield target, outcome
        targets = [target for target in targets if target in existing]
    async for target, outcome in _send(client, targets, options):
        if target in existing and outcome.error and outcome.error.reason is Reason.NOT_FOUND:
            outcome = Outcome(0)
        yield target, outcome


async def _send(
    client: Client,
    targets: Sequence[DeleteTarget],
    options: BulkDeleteOptions,
    *,
    dry_run: bool = False,
) -> AsyncIterator[DeleteResult]:
    for chunk in batching.split_batches(targets, lambda target: target.key):
        writes = [options.write(target) for target in chunk]
        for result in zip(chunk, await client.batch(writes, dry_run=dry_run), strict=True):
            yield result


async def wait_until_deleted(
    client: Client, deleted_at: Mapping[BulkKey, int], on_deleted: Callable[[BulkKey], None]
) -> None:
    """Wait until every object no longer exists, and call `on_deleted` for each.

    `deleted_at` maps each object to the revision that its delete returned. Raises ApiError if the
    control plane is unreachable for about ten seconds.

    Each kind's watch starts before the first delete, so it sees objects that were removed at once.
    """
    by_resource: dict[str, dict[BulkKey, int]] = {}
    for key, revision in deleted_at.items():
        by_resource.setdefault(key.resource, {})[key] = revision
    # Each watch starts in the past, so they can run in sequence.
    for remaining in by_resource.values():
        await _watch_deletions(client, remaining, on_deleted)


async def _watch_deletions(
    client: Client, remaining: dict[BulkKey, int], on_deleted: Callable[[BulkKey], None]
) -> None:
    """Wait for objects of one kind, removing each from `remaining` when it is gone.

    `remaining` maps each object to the revision of its delete. A DELETED event older than that
    revision is ignored.
    """
    resource = next(iter(remaining)).resource
    after = min(remaining.values()) - 1
    failures = 0
    while remaining:
        namespace, fields = batching.covering_selector(remaining)
        try:
            async for batch in client.watch(resource, namespace, fields=fields, after=after):
                failures = 0
                for event in batch:
                    if event.type is not EventType.DELETED:
                        continue
                    meta = event.object.metadata
                    key = BulkKey(resource, meta.namespace, meta.name)
                    if remaining.get(key, event.revision + 1) <= event.revision:
                        del remaining[key]
                        on_deleted(key)
                if not remaining:
                    return
            after = await _relist(client, remaining, on_deleted)
        except ApiError as error:
            failures += 1
            if error.reason not in TRANSIENT_REASONS or failures > RETRIES_MAX:
                raise
            await asyncio.sleep(RETRY_S)
            if error.reason is Reason.EXPIRED:
                after = await _relist(client, remaining, on_deleted)


async def _relist(
    client: Client, remaining: dict[BulkKey, int], on_deleted: Callable[[BulkKey], None]
) -> int:
    """Relist after an interrupted watch, and return the revision to resume from.

    Objects that no longer exist or were recreated are removed from `remaining`.
    """
    resource = next(iter(remaining)).resource
    namespace, fields = batching.covering_selector(remaining)
    listing = await client.list(resource, namespace, fields=fields)
    terminating = {
        BulkKey(resource, message.metadata.namespace, message.metadata.name)
        for message in listing.objects
        if message.metadata.HasField("deletionTimestamp")
    }
    for key in [key for key in remaining if key not in terminating]:
        del remaining[key]
        on_deleted(key)
    return listing.revision
