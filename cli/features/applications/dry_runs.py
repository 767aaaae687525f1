"""Print what a release would write, for `deploy --dry-run`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api import codec, kinds
from holdfast.api.bulk import batching
from holdfast.api.bulk.pending_references import PendingObject, correct_warnings
from holdfast.api.client.events import Write, WriteVerb
from holdfast.api.errors import Reason
from holdfast.api.features.applications import changes, objects
from holdfast.cli import session
from holdfast.cli.features.applications import following, preparation
from holdfast.cli.output import write_results

if TYPE_CHECKING:
    from holdfast.api.features.applications.client import ApplicationClient
    from holdfast.api.features.applications.merge import Tree
    from holdfast.api.features.applications.observation import ObservedApplication
    from holdfast.api.features.applications.records import ObjectChange
    from holdfast.api.features.applications.requests import ReleaseRequest
    from holdfast.cli.output.printer import OutputFormat

_RACES = (Reason.CONFLICT, Reason.ALREADY_EXISTS)
"""The errors that a release answers by reading the object again."""


async def show(
    application: ApplicationClient, request: ReleaseRequest, mode: str, output: OutputFormat
) -> None:
    """Print a request's changes. In the mode "server", the API server checks each of them."""
    observed = await application.observe()
    plan = await preparation.preview(application, request, observed)
    for warning in plan.warnings:
        session.warn(warning)
    if mode == "server":
        await application.submit(request, dry_run=True)
        await _try_writes(application, plan.changes, observed)
    listed = sorted(plan.changes, key=lambda each: following.print_order(application, each.kind))
    if output.table:
        for change in listed:
            kind, verb = kinds.by_resource(change.resource), changes.verb_of(change)
            click.echo(write_results.format_line(kind, change.name, verb, mode))
        return
    # Manifests can be edited and applied. The server's dry run shows the objects with all edits.
    trees = (
        changes.manifest_of(each, application.namespace) if mode == "client" else each.after
        for each in listed
        if each.after is not None
    )
    print_objects(trees, application.namespace, output)


def print_objects(trees: Iterable[Tree], namespace: str, output: OutputFormat) -> None:
    """Print objects in the format of `-o`, unless that is a table."""
    placed = (tree | {"metadata": tree["metadata"] | {"namespace": namespace}} for tree in trees)
    write_results.show([*map(codec.decode_object, placed)], output)


async def _try_writes(
    application: ApplicationClient, wanted: Sequence[ObjectChange], observed: ObservedApplication
) -> None:
    namespace = application.namespace
    writes = [write for each in wanted if (write := _write_of(each, observed)) is not None]
    client = application.client.managed_by(application.client.manager)
    client.warned = application.client.warned
    written = (each for each in writes if each.message is not None)
    correct_warnings(
        client,
        (PendingObject(kinds.by_resource(w.resource), namespace, w.message) for w in written),
    )
    for chunk in batching.split_batches(
        writes,
        lambda write: batching.BulkKey(write.resource, namespace, write.name),
        lambda write: 0 if write.message is None else write.message.ByteSize(),
    ):
        for outcome in await client.batch(chunk, dry_run=True):
            if outcome.error is not None and outcome.error.reason not in _RACES:
                raise outcome.error


def _write_of(change: ObjectChange, observed: ObservedApplication) -> Write | None:
    namespace, live = observed.namespace, observed.own.get(change.key)
    if change.after is None:
        deletion = Write(WriteVerb.DELETE, change.resource, None, namespace, change.name)
        return None if live is None else deletion
    if live is None or objects.must_replace(observed.live[change.key], change.after):
        message = objects.message_of(change.after, namespace)
        return Write(WriteVerb.CREATE, change.resource, message, namespace, change.name)
    if (updated := objects.updated(change, live)) is None:
        return None
    return Write(WriteVerb.UPDATE, change.resource, updated, namespace, change.name)
