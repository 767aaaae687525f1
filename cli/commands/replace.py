"""`holdfast replace`: overwrite existing objects, or with --force delete and recreate them.

--force lets immutable fields change. It validates every object with a dry run before it deletes
any. An object whose deletion takes effect at once is deleted and recreated in one request. For
others, such as pods and namespaces, the command waits until the old object is gone. If a new object
is rejected despite the dry run, the old one is restored. An interrupted command lists the objects
that it has not recreated.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.bulk import batching, calls, deletions, lookups, pending_references
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.bulk.deletions import BulkDeleteOptions, DeleteTarget
from holdfast.api.client.events import Write, WriteVerb
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.cli import session
from holdfast.cli.failures import ErrorCollector, print_error
from holdfast.cli.input import manifests
from holdfast.cli.input.manifests import ObjectManifest
from holdfast.cli.output import printer, write_results
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client


@click.command("replace")
@manifests.flags
@session.flags
@click.option("--force", is_flag=True, help="Delete the objects and create them again.")
@click.option(
    "--grace-period",
    type=click.IntRange(min=1),
    help="With --force, seconds given to pods to terminate gracefully.",
)
@duration_option(
    "--timeout", help="With --force, how long to wait for the old objects to be deleted."
)
@write_results.flags
def command(target: ClusterTarget, **opts: Any) -> None:
    """Replace resources with the complete objects in -f FILE.

    If the file sets metadata.resourceVersion, it must match that of the existing object.
    """
    if not opts["force"] and (opts["grace_period"], opts["timeout"]) != (None, None):
        raise click.UsageError("--grace-period and --timeout need --force")
    failures = ErrorCollector()
    objects = manifests.read(target, opts, failures)
    for manifest in objects:
        manifest.require_name("replace")

    async def work(client: Client) -> None:
        async with StatusLine("replacing") as progress:
            if opts["force"]:
                replaced = await _recreate(client, objects, opts, failures, progress)
            else:
                replaced = await _update(client, objects, opts, failures, progress)
        write_results.show(replaced, opts["output"])

    session.run(target, work, "kubectl-replace")
    failures.exit_if_failed()


async def _update(
    client: Client,
    objects: list[ObjectManifest],
    opts: dict[str, Any],
    failures: ErrorCollector,
    progress: StatusLine,
) -> list[tuple[Kind, Any]]:
    """Update the objects and return the results."""
    from holdfast.cli.input import last_applied

    dry_run, updated = opts["dry_run"], []

    async def update_object(manifest: ObjectManifest) -> Any:
        if dry_run == "client":
            await client.get(manifest.resource, manifest.name, manifest.namespace)
            return manifest.message
        message = last_applied.to_replace(manifest)
        return await client.update(manifest.resource, message, dry_run=dry_run == "server")

    for chunk in batching.split_batches(objects, lambda manifest: manifest.key):
        progress.text(f"replacing {chunk[0].name}")
        results = await calls.gather_results(map(update_object, chunk))
        for manifest, result in zip(chunk, results, strict=True):
            if isinstance(result, ApiError):
                failures.record(result, manifest.source)
                continue
            updated.append((manifest.kind, result))
            if opts["output"].table:
                progress.echo(
                    write_results.format_line(manifest.kind, manifest.name, "replaced", dry_run)
                )
    return updated


async def _recreate(
    client: Client,
    objects: list[ObjectManifest],
    opts: dict[str, Any],
    failures: ErrorCollector,
    progress: StatusLine,
) -> list[tuple[Kind, Any]]:
    """Recreate the objects and return the results. A dry run returns the manifests' objects."""
    recreated: list[ObjectManifest] = []

    def report(manifest: ObjectManifest) -> None:
        recreated.append(manifest)
        if opts["output"].table:
            line = write_results.format_line(
                manifest.kind, manifest.name, "replaced", opts["dry_run"]
            )
            progress.echo(line)

    delete_options, timeout_s = BulkDeleteOptions(opts["grace_period"]), opts["timeout"] or 0.0
    replacement = ForcedReplacement(client, delete_options, timeout_s, report, failures, progress)
    if opts["dry_run"] != "none":
        for manifest in await replacement.dry_run(objects):
            report(manifest)
        return [(manifest.kind, manifest.message) for manifest in recreated]
    await replacement.run(objects)
    if opts["output"].by_name:
        return [(manifest.kind, manifest.message) for manifest in recreated]
    existing = await lookups.get_existing(client, (manifest.key for manifest in recreated))
    return [(m.kind, existing[m.key]) for m in recreated if m.key in existing]


@dataclass(slots=True)
class ForcedReplacement:
    """The state of one `replace --force`."""

    client: Client
    options: BulkDeleteOptions
    timeout_s: float
    """How long to wait for the old objects to be deleted. 0 means no limit."""
    on_created: Callable[[ObjectManifest], None]
    """Called for each recreated object."""
    failures: ErrorCollector
    progress: StatusLine
    pending: dict[BulkKey, ObjectManifest] = field(default_factory=dict)
    """The objects that may have been deleted and are not recreated yet."""

    async def run(self, found: Sequence[ObjectManifest]) -> None:
        """Recreate the objects in the manifests `found`, or none of them if any would be rejected.

        Raises ApiError if an object appears twice, or if the old objects are not deleted in time.
        """
        pending_references.correct_warnings(self.client, found)
        if len(await self.dry_run(found)) < len(found):
            click.echo("Nothing was deleted.", err=True)
            return
        old = await lookups.get_existing(self.client, (manifest.key for manifest in found))
        try:
            terminating: dict[BulkKey, int] = {}
            for chunk in _batches(found):
                terminating |= await self._delete_and_create(chunk)
            await self._await_gone(terminating)
            for chunk in _batches(list(self.pending.values())):
                await self._create_replacements(chunk, old)
        finally:
            if self.pending:
                names = ", ".join(map(_full_name, self.pending.values()))
                print_error(f"deleted but not created again yet (`apply` creates them): {names}")

    async def dry_run(self, object_manifests: Sequence[ObjectManifest]) -> list[ObjectManifest]:
        """Return the manifests that would be accepted once the old objects are deleted.

        The others are recorded in `failures`. Raises ApiError if an object appears twice.
        """
        by_key: dict[BulkKey, ObjectManifest] = {}
        for manifest in object_manifests:
            if by_key.setdefault(manifest.key, manifest) is not manifest:
                message = f"{manifest.source}: {_full_name(manifest)} is in the files twice"
                raise ApiError(Reason.BAD_REQUEST, message)
        accepted = []
        for chunk in _batches(object_manifests):
            outcomes = await self.client.batch(list(map(_create_write, chunk)), dry_run=True)
            for manifest, outcome in zip(chunk, outcomes, strict=True):
                namespace_recreated = BulkKey("namespaces", "", manifest.namespace) in by_key
                if outcome.error is None or _is_resolved_by_delete(
                    outcome.error, namespace_recreated=namespace_recreated
                ):
                    accepted.append(manifest)
                else:
                    self.failures.record(outcome.error, manifest.source)
        return accepted

    async def _delete_and_create(self, chunk: list[ObjectManifest]) -> dict[BulkKey, int]:
        """Delete and recreate a batch in one request.

        Return the objects that are still terminating, each with the revision of its delete.
        """
        to_delete = [DeleteTarget(m.kind, m.namespace, m.name) for m in chunk]
        self.pending |= {manifest.key: manifest for manifest in chunk}
        outcomes = await self.client.batch(
            [*map(self.options.write, to_delete), *map(_create_write, chunk)]
        )
        deleted, created = outcomes[: len(chunk)], outcomes[len(chunk) :]
        terminating = {}
        for manifest, delete_outcome, create_outcome in zip(chunk, deleted, created, strict=True):
            if create_outcome.error is None:
                self._record_created(manifest)
            elif delete_outcome.error is None:
                terminating[manifest.key] = delete_outcome.revision
            elif delete_outcome.error.reason is not Reason.NOT_FOUND:
                self._record_rejection(manifest, delete_outcome.error)
        return terminating

    async def _await_gone(self, terminating: dict[BulkKey, int]) -> None:
        waiting = dict.fromkeys(terminating)

        def show_progress() -> None:
            self.progress.text(f"waiting until {len(waiting)} old objects are gone")

        def on_deleted(object_key: BulkKey) -> None:
            del waiting[object_key]
            show_progress()

        show_progress()
        try:
            async with concurrency.timeout(self.timeout_s or None):
                await deletions.wait_until_deleted(self.client, terminating, on_deleted)
        except TimeoutError:
            names = ", ".join(_full_name(self.pending[object_key]) for object_key in waiting)
            message = f"timed out after {self.timeout_s:g} s: not deleted yet: {names}"
            raise ApiError(Reason.TIMEOUT, message) from None

    async def _create_replacements(
        self, chunk: list[ObjectManifest], old: lookups.ObjectsByKey
    ) -> None:
        """Create the objects whose predecessors are gone.

        If one is rejected, restore the old one.
        """
        outcomes = await self.client.batch(list(map(_create_write, chunk)))
        for manifest, outcome in zip(chunk, outcomes, strict=True):
            if outcome.error is None:
                self._record_created(manifest)
                continue
            before = old.get(manifest.key)
            if before is not None and outcome.error.reason is not Reason.ALREADY_EXISTS:
                before.metadata.ClearField("resourceVersion")
                await self.client.create(manifest.resource, before, manifest.namespace)
                print_error(f"{_full_name(manifest)} was restored as it was")
            self._record_rejection(manifest, outcome.error)

    def _record_created(self, manifest: ObjectManifest) -> None:
        del self.pending[manifest.key]
        self.on_created(manifest)

    def _record_rejection(self, manifest: ObjectManifest, error: ApiError) -> None:
        del self.pending[manifest.key]
        self.failures.record(error, manifest.source)


def _is_resolved_by_delete(error: ApiError, *, namespace_recreated: bool) -> bool:
    """Return whether an error will no longer occur once the old objects are deleted.

    `namespace_recreated` means that the object's namespace is recreated too.
    """
    if error.reason is Reason.ALREADY_EXISTS:
        return True
    return namespace_recreated and error.reason in (Reason.NOT_FOUND, Reason.FORBIDDEN)


def _create_write(manifest: ObjectManifest) -> Write:
    from holdfast.cli.input import last_applied

    return Write(WriteVerb.CREATE, manifest.resource, last_applied.to_create(manifest))


def _batches(objects: Sequence[ObjectManifest]) -> Iterator[list[ObjectManifest]]:
    return batching.split_batches(objects, lambda m: m.key, lambda m: int(m.message.ByteSize()))


def _full_name(manifest: ObjectManifest) -> str:
    """Return the object's name with its type, such as "deployment.apps/web"."""
    return printer.full_name(manifest.kind, manifest.name)
