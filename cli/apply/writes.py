"""The writes of client-side and server-side apply, one batch at a time.

In an atomic apply, each patch has the resourceVersion that was read as its precondition. The
difference between `AppliedChange.before` and `after` is then this command's change and nobody
else's.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.bulk import batching, calls, lookups
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.bulk.lookups import ObjectsByKey
from holdfast.api.client.events import Write, WriteVerb
from holdfast.api.errors import ApiError, CauseReason, Reason, conflict
from holdfast.cli.input import discovery, last_applied

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind
    from holdfast.cli.apply.options import ApplyOptions
    from holdfast.cli.input.manifests import ObjectManifest

ATTEMPTS_MAX = 5
ADVICE = (
    "Leave these fields out of the file, so that their current managers keep them, or take "
    "them over with --force-conflicts."
)

Applied = tuple[str, Any]
"""The result ("created", "configured" or "unchanged") and the object."""


class AppliedChange(NamedTuple):
    """One object that was applied."""

    kind: Kind
    key: BulkKey
    verb: str
    """The result for the user, such as "created"."""
    before: Any
    """The object before the write, or None if there was none or it was not read."""
    after: Any


def batches(objects: Sequence[ObjectManifest]) -> Iterator[list[ObjectManifest]]:
    """Split the manifests into batches whose writes can run concurrently."""
    return batching.split_batches(objects, lambda m: m.key, lambda m: 2 * m.message.ByteSize())


async def apply_batch(
    client: Client, chunk: list[ObjectManifest], existing: ObjectsByKey, options: ApplyOptions
) -> list[AppliedChange | ApiError]:
    """Create the missing objects of a batch in one request, and patch the others concurrently.

    `existing` holds the live objects, and is updated, because manifests may name an object twice.
    """
    created: ObjectsByKey = {}
    if not options.server_side:
        new = [manifest for manifest in chunk if manifest.key not in existing]
        whole = options.atomic or not (options.output is None or options.output.by_name)
        created = await _create(client, new, options.dry_run, return_objects=whole)
    results = await calls.gather_results(
        _apply_one(client, manifest, existing.get(manifest.key), created.get(manifest.key), options)
        for manifest in chunk
    )
    for result in results:
        if not isinstance(result, ApiError) and options.dry_run == "none":
            # An object that a batch has created is not as stored, so a duplicate must read it.
            existing.pop(result.key, None)
            if options.atomic:
                existing[result.key] = result.after
    return results


async def _create(
    client: Client, new: list[ObjectManifest], dry_run: str, *, return_objects: bool
) -> ObjectsByKey:
    """Create the objects, and return the object or the ApiError for each.

    `return_objects` asks the server to return the complete objects.
    """
    created: ObjectsByKey = {}
    for manifest in new:
        try:
            created[manifest.key] = last_applied.with_last_applied(manifest)
        except ApiError as error:
            created[manifest.key] = error
    if dry_run == "client":
        return created
    writes = {
        object_key: Write(WriteVerb.CREATE, object_key.resource, message, object_key.namespace)
        for object_key, message in created.items()
        if not isinstance(message, ApiError)
    }
    is_server_dry_run = dry_run == "server"
    results = await calls.create(
        client, list(writes.values()), whole=return_objects, dry_run=is_server_dry_run
    )
    return created | dict(zip(writes, results, strict=True))


async def _apply_one(
    client: Client, manifest: ObjectManifest, current: Any, created: Any, options: ApplyOptions
) -> AppliedChange:
    """Patch one object unless it was just created, retrying on conflicts.

    `current` is the live object, or None if there was none. In a client-side apply, `created` is
    then the result of creating it: the new object or an ApiError.
    """
    patch = _patch_on_server if options.server_side else _patch
    for _ in range(ATTEMPTS_MAX):
        if current is None and not options.server_side:
            if not isinstance(created, ApiError):
                return AppliedChange(manifest.kind, manifest.key, "created", None, created)
            if created.reason is not Reason.ALREADY_EXISTS:
                raise created
        else:
            try:
                verb, message = await patch(client, manifest, current, options)
            except ApiError as error:
                if any(cause.reason is CauseReason.FIELD_MANAGER for cause in error.causes):
                    raise replace(error, message=f"{error.message}\n{ADVICE}") from None
                if current is None or error.reason not in (Reason.CONFLICT, Reason.NOT_FOUND):
                    raise
            else:
                return AppliedChange(manifest.kind, manifest.key, verb, current, message)
        # Another writer changed the object. Retry from its current state.
        current = (await lookups.get_existing(client, [manifest.key])).get(manifest.key)
        if current is None and not options.server_side:
            results = await _create(client, [manifest], options.dry_run, return_objects=True)
            created = results[manifest.key]
    raise conflict(
        manifest.resource, manifest.name, "the object kept changing while it was applied"
    )


async def _patch(
    client: Client, manifest: ObjectManifest, current: Any, options: ApplyOptions
) -> Applied:
    body = last_applied.three_way_patch(manifest, current)
    if not body:
        return "unchanged", current
    if options.dry_run == "client":
        return "configured", last_applied.with_last_applied(manifest)
    message = await client.patch(
        manifest.resource,
        manifest.name,
        manifest.namespace,
        discovery.patch_type(manifest.resource),
        _encode(body, current, options),
        dry_run=options.dry_run == "server",
    )
    is_unchanged = message.metadata.resourceVersion == current.metadata.resourceVersion
    if options.dry_run == "server":  # A dry run keeps the resourceVersion.
        is_unchanged = message == current
    return "unchanged" if is_unchanged else "configured", message


async def _patch_on_server(
    client: Client, manifest: ObjectManifest, current: Any, options: ApplyOptions
) -> Applied:
    message = await client.apply(
        *(manifest.resource, manifest.name, manifest.namespace),
        _encode(last_applied.user_fields(manifest.tree), current, options),
        force=options.force_conflicts,
        dry_run=options.dry_run == "server",
    )
    return "serverside-applied", message


def _encode(body: dict[str, Any], current: Any, options: ApplyOptions) -> bytes:
    if options.atomic and current is not None:
        precondition = {"resourceVersion": current.metadata.resourceVersion}
        body = {**body, "metadata": body.get("metadata", {}) | precondition}
    return last_applied.to_bytes(body)
