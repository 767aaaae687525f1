"""`holdfast apply --prune`: delete previously applied objects that are no longer in the files.

Pruning is limited to the namespaces in the manifests and to objects with the last-applied
annotation, so it never deletes what a controller or another command created.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.bulk.batching import CRD_RESOURCE
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.cli.apply import applyset
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import discovery
from holdfast.cli.input.manifests import ObjectManifest
from holdfast.cli.output import write_results
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind


@dataclass(frozen=True, slots=True)
class PruneScope:
    """The scope of one `apply --prune`."""

    kept: tuple[ObjectManifest, ...]
    """The applied manifests, whose objects are not pruned."""
    selector: str
    """A label selector. Empty selects all objects."""
    dry_run: str
    """The value of --dry-run, where "none" means that objects are really deleted."""
    with_data: bool = False
    """Whether objects that hold data are deleted too."""


async def prune(
    client: Client, scope: PruneScope, progress: StatusLine, failures: ErrorCollector
) -> None:
    """Delete the objects that are in scope and not among the manifests."""
    from holdfast.api.bulk import deletions
    from holdfast.api.bulk.deletions import BulkDeleteOptions, DeleteTarget
    from holdfast.cli.apply import safeguards

    keep_keys = {manifest.key for manifest in scope.kept}
    departed = []
    progress.text("looking for objects that are not in the files any more")
    discovery.register_crds((await client.list(CRD_RESOURCE)).objects)
    for kind in _kinds():
        for namespace in sorted({m.namespace for m in scope.kept if m.namespace}):
            listing = await client.list(kind.resource, namespace, labels=scope.selector)
            departed += [
                (kind, message)
                for message in listing.objects
                if _has_last_applied(message) and applyset.key_of(kind, message) not in keep_keys
            ]
    selection = await safeguards.select_pruned(
        client, departed, scope.kept, with_data=scope.with_data
    )
    selection.report_kept()
    to_delete = [
        DeleteTarget(kind, message.metadata.namespace, message.metadata.name, seen=True)
        for kind, message in selection.pruned
    ]
    delete = deletions.delete if scope.dry_run == "none" else deletions.dry_run_delete
    async for deletion_target, outcome in delete(client, to_delete, BulkDeleteOptions()):
        if outcome.error is None:
            progress.echo(
                write_results.format_line(
                    deletion_target.kind, deletion_target.name, "pruned", scope.dry_run
                )
            )
        else:
            failures.record(outcome.error)


def _has_last_applied(message: Any) -> bool:
    return LAST_APPLIED in message.metadata.annotations


def _kinds() -> list[Kind]:
    """Return the supported namespaced kinds that can be listed and deleted."""
    return [
        kind
        for kind in (*kinds.all_kinds(), *discovery.known_custom_kinds())
        if kind.built and kind.namespaced and {"delete", "list"} <= set(kind.verbs)
    ]
