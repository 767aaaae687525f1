"""`holdfast replace`: overwrite existing objects, or with --force delete and recreate them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.api.bulk import batching, calls, lookups
from holdfast.api.bulk.deletions import BulkDeleteOptions
from holdfast.api.errors import ApiError
from holdfast.api.kinds import Kind
from holdfast.cli import session
from holdfast.cli.commands.replace_force import ForcedReplacement
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import last_applied, manifests
from holdfast.cli.input.manifests import ObjectManifest
from holdfast.cli.output import write_results
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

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
