"""Print what a release would do, for --dry-run."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api import codec, kinds
from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
from holdfast.api.bulk import batching
from holdfast.api.bulk.pending_references import PendingObject, correct_warnings
from holdfast.api.client.events import Write, WriteVerb
from holdfast.api.errors import Reason
from holdfast.applications.commands.releases import release_display, release_text
from holdfast.applications.model import changes, objects, previews
from holdfast.applications.model.records import ReleasePhase
from holdfast.cli import session
from holdfast.cli.output import reports, write_results
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.applications.commands.releases.release_flags import ChangeOptions
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.model.records import ObjectChange
    from holdfast.applications.model.requests import ReleaseRequest
    from holdfast.applications.operations.client import ApplicationClient

PLANNED = "Planned"
"""The status in the JSON of a dry run that would change something."""
_NAMED_MAX = 5
_SITE_ORDER = {"Secret": -2, "PersistentVolumeClaim": -1, "Service": 1, "Ingress": 2}
"""A site's objects are listed from its pods outwards, and others in the order of writing."""
_RACES = (Reason.CONFLICT, Reason.ALREADY_EXISTS)
"""The errors that a release answers by reading the object again."""


async def show(
    application: ApplicationClient, request: ReleaseRequest, options: ChangeOptions
) -> None:
    """Print a request's plan. In the mode "server", the API server checks each of its changes."""
    with_objects = options.dry_run == "server" or options.manifests is not None
    plan = await application.preview(request, with_objects=with_objects)
    planned = previews.changes_of(plan)
    for warning in plan.warnings:
        session.warn(warning)
    if options.dry_run == "server":
        await application.submit(request, dry_run=True)
        await _try_writes(application, planned, await application.observe())
    if options.manifests is not None:
        # Manifests can be edited and applied. The server's dry run shows the objects with edits.
        is_client = options.dry_run == "client"
        trees = (
            changes.manifest_of(each, application.namespace) if is_client else each.after
            for each in planned
            if each.after is not None
        )
        print_objects(application, trees, options)
        return
    release = ApplicationRelease(spec=request.spec)
    release.metadata.namespace, status = application.namespace, release.status
    status.phase = ReleasePhase.UNCHANGED if plan.unchanged else PLANNED
    status.services.extend(plan.services)
    status.keptVariables.extend(plan.kept_variables)
    status.reusedVariables.extend(plan.reused_variables)
    status.stagedVariables.extend(plan.staged_variables)
    status.warnings.extend(plan.warnings)
    if options.as_json:
        reports.print_json(release_text.to_json(release, application.name))
        return
    click.echo(release_display.plan_text(release))
    result = "nothing needs to change" if plan.unchanged else "nothing was changed"
    click.echo(f"{result} (dry run)", err=True)


def print_objects(
    application: ApplicationClient, trees: Iterable[Tree], options: ChangeOptions
) -> None:
    """Print objects in the format of `-o`. Secrets are left out unless they were asked for."""
    assert options.manifests is not None, "there is a format"
    order = {} if application.layout.has_file else _SITE_ORDER
    listed = sorted(trees, key=lambda tree: order.get(tree["kind"], 0))
    secrets = [tree["metadata"]["name"] for tree in listed if tree["kind"] == "Secret"]
    if secrets and not (options.show_values or options.manifests.by_name):
        listed = [tree for tree in listed if tree["kind"] != "Secret"]
        named = phrases.join_first(secrets, _NAMED_MAX)
        session.warn(f"these Secrets are left out, unless you add --show-values: {named}")
    placement = {"namespace": application.namespace}
    placed = (tree | {"metadata": tree["metadata"] | placement} for tree in listed)
    write_results.show([*map(codec.decode_object, placed)], options.manifests)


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
