"""`holdfast diff`: show what `apply` would change, using a server-side dry run.

The exit codes are kubectl's: 0 for no differences, 1 for differences and 2 for an error.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.bulk import batching, calls
from holdfast.api.errors import ApiError
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.cli import failures, session
from holdfast.cli.apply import applyset
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import discovery, last_applied, manifests
from holdfast.cli.input.manifests import ObjectManifest
from holdfast.cli.output import printer
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind

DIFFERS, FAILED = 1, 2
"""The exit codes for differences and for an error."""
_CHANGED_BY_WRITES = ("managedFields", "resourceVersion", "generation", "uid", "creationTimestamp")


MASK = "***"
MASK_BEFORE, MASK_AFTER = "*** (before)", "*** (after)"

Tree = dict[str, Any]


@click.command("diff")
@manifests.flags
@session.flags
@click.option("--show-secrets", is_flag=True, help="Show the values of Secrets.")
@applyset.preview_flags
def command(target: ClusterTarget, show_secrets: bool, **opts: Any) -> None:
    """Show what `apply -f FILE` would change. The exit code is 1 if there are differences."""
    from holdfast.api.bulk import lookups
    from holdfast.cli.apply import safeguards

    errors = ErrorCollector()
    differs = False
    members = applyset.for_preview(opts, target.namespace)

    async def work(client: Client) -> None:
        nonlocal differs
        async with StatusLine("comparing") as progress:
            existing = await lookups.get_existing(client, (manifest.key for manifest in objects))
            for chunk in batching.split_batches(objects, lambda manifest: manifest.key):
                results = await calls.gather_results(
                    _before_and_after(client, manifest, existing.get(manifest.key))
                    for manifest in chunk
                )
                for manifest, result in zip(chunk, results, strict=True):
                    if isinstance(result, ApiError):
                        errors.record(result, manifest.source)
                    elif lines := unified_diff(manifest, *result, show_secrets=show_secrets):
                        differs = True
                        progress.echo("\n".join(lines))
            if members is not None and opts["prune"] and not errors.count:
                departed = await applyset.departed(client, members, objects)
                selection = await safeguards.select_pruned(
                    client, departed, objects, with_data=opts["prune_data"]
                )
                selection.report_kept()
                for kind, live in selection.pruned:
                    differs = True
                    pruned, before = ObjectManifest(kind, live, {}, ""), comparable_json(kind, live)
                    lines = unified_diff(pruned, before, {}, show_secrets=show_secrets)
                    progress.echo("\n".join(lines))

    try:
        objects = manifests.read(target, opts, errors)
        for manifest in objects:
            manifest.require_name("diff")
        objects = applyset.as_members(members, objects) if members else objects
        session.run(target, work, "kubectl-diff")
    except ApiError as error:
        failures.print_error(error.message)
        sys.exit(FAILED)
    if errors.count or differs:
        sys.exit(FAILED if errors.count else DIFFERS)


async def _before_and_after(
    client: Client, manifest: ObjectManifest, current: Any
) -> tuple[Tree, Tree]:
    """Return the live object ({} if none) and the dry-run result, without volatile metadata."""
    if current is None:
        message = last_applied.with_last_applied(manifest)
        after = await client.create(manifest.resource, message, manifest.namespace, dry_run=True)
        return {}, comparable_json(manifest.kind, after)
    body = last_applied.to_bytes(last_applied.three_way_patch(manifest, current))
    object_key = (manifest.resource, manifest.name, manifest.namespace)
    after = await client.patch(
        *object_key, discovery.patch_type(manifest.resource), body, dry_run=True
    )
    return comparable_json(manifest.kind, current), comparable_json(manifest.kind, after)


def unified_diff(
    manifest: ObjectManifest, before: Tree, after: Tree, *, show_secrets: bool
) -> list[str]:
    """Return the lines of a unified diff, or [] if the objects are equal."""
    import difflib

    from holdfast.api import codec

    if before == after:
        return []
    if manifest.resource == "secrets" and not show_secrets:
        mask(before.get("data") or {}, after.get("data") or {})
    name = printer.full_name(manifest.kind, manifest.name)
    old, new = (codec.dump_yaml(tree).splitlines() if tree else [] for tree in (before, after))
    return list(difflib.unified_diff(old, new, f"live {name}", f"new {name}", lineterm=""))


def mask(before: dict[str, str], after: dict[str, str]) -> None:
    """Replace a Secret's values with placeholders that still show which values differ."""
    for key in before.keys() | after.keys():
        changed = key in before and key in after and before[key] != after[key]
        if key in before:
            before[key] = MASK_BEFORE if changed else MASK
        if key in after:
            after[key] = MASK_AFTER if changed else MASK


def comparable_json(kind: Kind, message: Any) -> Tree:
    """Return an object's JSON without the metadata that every write changes."""
    tree = printer.to_json(kind, message)
    metadata = tree.get("metadata", {})
    for field in _CHANGED_BY_WRITES:
        metadata.pop(field, None)
    annotations = metadata.get("annotations") or {}
    annotations.pop(LAST_APPLIED, None)
    if not annotations:
        metadata.pop("annotations", None)
    return tree
