"""`holdfast apply`: create or update objects from manifests, keeping fields that others have set.

Client-side apply is kubectl's three-way merge of the last applied configuration, the manifest and
the live object. A field removed from the manifest is removed, and one that a controller set is
kept. All files are read before the first write, and a rejected object does not stop the others.
With --server-side, the server does the merge.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.api.bulk import batching, calls, crd_wait, lookups
from holdfast.api.bulk.lookups import ObjectsByKey
from holdfast.api.client.events import Write, WriteVerb
from holdfast.api.errors import ApiError, Reason, conflict
from holdfast.cli import session
from holdfast.cli.commands import apply_prune, apply_server_side
from holdfast.cli.commands.apply_server_side import FIELD_MANAGER
from holdfast.cli.failures import ErrorCollector, print_error
from holdfast.cli.input import discovery, last_applied, manifests, pending_references
from holdfast.cli.input.manifests import ObjectManifest
from holdfast.cli.output import write_results
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

MANAGER = "kubectl-client-side-apply"
"""The field manager for client-side apply, which is the same as kubectl's."""
ATTEMPTS_MAX = 5

Applied = tuple[str, Any]
"""The result ("created", "configured" or "unchanged") and the object."""


@click.command("apply")
@manifests.flags
@session.flags
@write_results.flags
@click.option(
    "-l",
    "--selector",
    default="",
    help="Apply only objects that match this label selector. It also limits --prune.",
)
@click.option(
    "--prune",
    is_flag=True,
    help="Delete previously applied objects that are no longer in the files. Needs -l or --all.",
)
@click.option(
    "--all",
    "everything",
    is_flag=True,
    help="With --prune, consider all objects regardless of their labels.",
)
@apply_server_side.flags
def command(target: ClusterTarget, **opts: Any) -> None:
    """Apply a configuration from files to resources, creating those that do not exist."""
    if opts["prune"] and bool(opts["selector"]) == opts["everything"]:
        raise click.UsageError("--prune needs -l SELECTOR or --all as its scope (exactly one)")
    if opts["everything"] and not opts["prune"]:
        raise click.UsageError("--all needs --prune")
    apply_server_side.check(opts)
    failures = ErrorCollector()
    selected = _filter_by_labels(manifests.read(target, opts, failures), opts["selector"])
    for manifest in selected:
        manifest.require_name("apply")
    if opts["prune"] and failures.count:
        # A live object whose manifest has a misspelled kind would look as if it had been removed.
        print_error("nothing is pruned, because some objects cannot be read")
        opts["prune"] = False
    apply, manager = (
        (apply_server_side.apply, FIELD_MANAGER) if opts["server_side"] else (_apply, MANAGER)
    )
    manager = opts["field_manager"] or manager

    async def work(client: Client) -> None:
        pending_references.correct_warnings(client, selected)
        await apply(client, selected, opts, failures)

    session.run(target, work, manager)
    failures.exit_if_failed()


async def _apply(
    client: Client, objects: list[ObjectManifest], opts: dict[str, Any], failures: ErrorCollector
) -> None:
    output_format, dry_run = opts["output"], opts["dry_run"]
    applied, count = [], 0
    async with StatusLine("applying") as progress:
        existing = await lookups.get_existing(client, (manifest.key for manifest in objects))
        for chunk in batching.split_batches(
            objects, lambda m: m.key, lambda m: 2 * m.message.ByteSize()
        ):
            progress.text(f"applying {count + 1} of {len(objects)}: {chunk[0].name}")
            count += len(chunk)
            results = await _apply_batch(client, chunk, existing, opts)
            for manifest, result in zip(chunk, results, strict=True):
                if isinstance(result, ApiError):
                    failures.record(result, manifest.source)
                    continue
                verb, message = result
                applied.append((manifest.kind, message))
                if output_format.table:
                    progress.echo(
                        write_results.format_line(manifest.kind, manifest.name, verb, dry_run)
                    )
            if dry_run == "none":
                await crd_wait.wait_until_established(client, [manifest.key for manifest in chunk])
        write_results.show(applied, output_format)
        # Rejected objects are still in the manifests, so they are not pruned.
        if opts["prune"]:
            scope = apply_prune.PruneScope(tuple(objects), opts["selector"], dry_run)
            await apply_prune.prune(client, scope, progress, failures)


def _filter_by_labels(objects: list[ObjectManifest], selector: str) -> list[ObjectManifest]:
    """Return the manifests whose labels match the selector."""
    if not selector:
        return objects
    from holdfast.api import selectors

    wanted = selectors.parse_labels(selector)
    return [manifest for manifest in objects if wanted.matches(manifest.message.metadata.labels)]


async def _apply_batch(
    client: Client, chunk: list[ObjectManifest], existing: ObjectsByKey, opts: dict[str, Any]
) -> list[Applied | ApiError]:
    """Create the missing objects of a batch in one request, and patch the others concurrently.

    `existing` holds the live objects from the start of the command. Entries are removed once used,
    because they are stale if the manifests name an object twice.
    """
    dry_run = opts["dry_run"]
    current = [existing.pop(manifest.key, None) for manifest in chunk]
    new = [m for m, message in zip(chunk, current, strict=True) if message is None]
    created = await _create(client, new, dry_run, return_objects=not opts["output"].by_name)
    return await calls.gather_results(
        _apply_one(client, manifest, message, created.get(manifest.key), dry_run)
        for manifest, message in zip(chunk, current, strict=True)
    )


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
    client: Client, manifest: ObjectManifest, current: Any, created: Any, dry_run: str
) -> Applied:
    """Patch one object unless it was just created, retrying on conflicts.

    `current` is the live object, or None if there was none. In that case, `created` is the result
    of creating it: the new object or an ApiError.
    """
    for _ in range(ATTEMPTS_MAX):
        if current is None:
            if not isinstance(created, ApiError):
                return "created", created
            if created.reason is not Reason.ALREADY_EXISTS:
                raise created
        else:
            try:
                return await _patch(client, manifest, current, dry_run)
            except ApiError as error:
                if error.reason not in (Reason.CONFLICT, Reason.NOT_FOUND):
                    raise
        # Another writer changed the object. Retry from its current state.
        current = (await lookups.get_existing(client, [manifest.key])).get(manifest.key)
        if current is None:
            created = (await _create(client, [manifest], dry_run, return_objects=True))[
                manifest.key
            ]
    raise conflict(
        manifest.resource, manifest.name, "the object kept changing while it was applied"
    )


async def _patch(client: Client, manifest: ObjectManifest, current: Any, dry_run: str) -> Applied:
    body = last_applied.three_way_patch(manifest, current)
    if not body:
        return "unchanged", current
    if dry_run == "client":
        return "configured", last_applied.with_last_applied(manifest)
    message = await client.patch(
        manifest.resource,
        manifest.name,
        manifest.namespace,
        discovery.patch_type(manifest.resource),
        last_applied.to_bytes(body),
        dry_run=dry_run == "server",
    )
    is_unchanged = message.metadata.resourceVersion == current.metadata.resourceVersion
    return "unchanged" if is_unchanged else "configured", message
