"""`holdfast plan`: show what `apply` would change, and its effects on pods.

The control node applies the writes to a copy of its state and runs the controllers and the
scheduler on that copy. Nothing is stored.

The exit code is 0 if every pod can be scheduled, 1 on an error, and 3 if some pods would stay
pending or be rejected, for example by a quota.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from holdfast.api import kinds
from holdfast.api.describe import plans
from holdfast.api.errors import ApiError, Reason
from holdfast.cli import session
from holdfast.cli.apply import applyset
from holdfast.cli.commands import diff
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import discovery, last_applied, manifests
from holdfast.cli.input.manifests import ObjectManifest
from holdfast.cli.output import reports
from holdfast.cli.output.diagnosis import sanitize_line
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1 import planning_pb2 as wire

PENDING = 3
"""The exit code if some pods would stay pending or be rejected."""


class _PlannedChange(NamedTuple):
    """What the plan does to one object."""

    resource: str
    namespace: str
    name: str
    change: str
    """One of created, changed, unchanged, pruned and deleted."""
    diff: list[str]


@click.command("plan")
@manifests.flags
@session.flags
@click.option("--show-secrets", is_flag=True, help="Show the values of Secrets.")
@click.option("--delete", is_flag=True, help="Plan `delete -f FILE` instead of `apply`.")
@applyset.preview_flags
@reports.flag
def command(target: ClusterTarget, show_secrets: bool, delete: bool, **opts: Any) -> None:
    """Show what `apply -f FILE` would change, and which pods it would create and delete where.

    It also lists the hosts and paths that the gateway would serve differently, and the workloads
    that changes to NetworkPolicies would cut off from each other. Nothing is written. The exit code
    is 3 if some pods would stay pending or be rejected, for example by a quota.
    """
    from holdfast.api.bulk import lookups
    from holdfast.cli.apply import safeguards

    errors = ErrorCollector()
    members = applyset.for_preview(opts, target.namespace)
    if delete and members:
        raise click.UsageError("--applyset cannot be used with --delete")
    objects = manifests.read(target, opts, errors)
    for manifest in objects:
        manifest.require_name("plan")
    objects = applyset.as_members(members, objects) if members else objects
    has_pending = False

    async def work(client: Client) -> None:
        nonlocal has_pending
        async with StatusLine("planning"):
            existing = await lookups.get_existing(client, (manifest.key for manifest in objects))
            by_key = {manifest.key: manifest for manifest in objects}  # The last duplicate wins.
            writes = {}
            for object_key, manifest in by_key.items():
                with errors.catching(manifest.source):
                    current = existing.get(object_key)
                    writes[object_key] = _delete(manifest) if delete else _write(manifest, current)
            if members is not None and opts["prune"] and not errors.count:
                departed = await applyset.departed(client, members, objects)
                selection = await safeguards.select_pruned(
                    client, departed, objects, with_data=opts["prune_data"]
                )
                selection.report_kept()
                for kind, live in selection.pruned:
                    pruned = ObjectManifest(kind, live, {}, "")
                    by_key[pruned.key], existing[pruned.key] = pruned, live
                    writes[pruned.key] = _delete(pruned)
            reply = await _request_plan(client, writes.values())
            if len(reply.outcomes) != len(writes):
                raise ApiError(Reason.UNAVAILABLE, f"the plan is incomplete: {reply.unfinished}")
            changes: list[_PlannedChange] = []
            for (object_key, write), outcome in zip(writes.items(), reply.outcomes, strict=True):
                manifest, before = by_key[object_key], existing.get(object_key)
                with errors.catching(manifest.source):
                    lines = _difference(manifest, before, outcome, show_secrets=show_secrets)
                    change = "created" if write.HasField("create") else "changed"
                    change = "pruned" if write.HasField("delete") else change
                    change = "deleted" if delete else change if lines else "unchanged"
                    changes.append(_PlannedChange(*object_key, change, lines))
        _print(changes, reply, as_json=opts["as_json"])
        for warning in reply.warnings:
            session.WarningPrinter().warn(warning)
        if reply.unfinished:
            errors.record(
                ApiError(Reason.UNAVAILABLE, f"the plan is incomplete: {reply.unfinished}")
            )
        has_pending = bool(reply.waiting or reply.blocked)

    session.run(target, work, "kubectl-client-side-apply")
    errors.exit_if_failed()
    if has_pending:
        sys.exit(PENDING)


def _print(changes: Sequence[_PlannedChange], reply: wire.PlanReply, *, as_json: bool) -> None:
    if as_json:
        report = reports.of_message(reply) | {"changes": [each._asdict() for each in changes]}
        del report["outcomes"]
        reports.print_json(report)
        return
    summary = plans.plan_lines(Counter(each.change for each in changes), reply, _singular)
    diffs = (line for each in changes for line in each.diff)
    click.echo("\n".join((*diffs, *map(sanitize_line, summary))))


def _write(manifest: ObjectManifest, current: Any) -> wire.PlannedWrite:
    """Return the write that apply would send. An unchanged object gets an empty patch."""
    from holdfast.api.rpc.v1 import planning_pb2 as wire
    from holdfast.api.rpc.v1 import resources_pb2

    write = wire.PlannedWrite()
    if current is None:
        write.create.resource, write.create.namespace = manifest.resource, manifest.namespace
        write.create.object = last_applied.with_last_applied(manifest).SerializeToString()
        return write
    write.patch.resource, write.patch.namespace = manifest.resource, manifest.namespace
    write.patch.name, write.patch.patch = (
        manifest.name,
        last_applied.to_bytes(last_applied.three_way_patch(manifest, current)),
    )
    is_merge_patch = discovery.patch_type(manifest.resource) == "merge"
    write.patch.type = (
        resources_pb2.MERGE_PATCH if is_merge_patch else resources_pb2.STRATEGIC_PATCH
    )
    return write


def _delete(manifest: ObjectManifest) -> wire.PlannedWrite:
    from holdfast.api.rpc.v1 import planning_pb2 as wire

    write = wire.PlannedWrite()
    write.delete.resource, write.delete.namespace = manifest.resource, manifest.namespace
    write.delete.name = manifest.name
    return write


async def _request_plan(client: Client, writes: Iterable[wire.PlannedWrite]) -> wire.PlanReply:
    from holdfast.api.rpc.v1 import planning_pb2 as wire

    reply: wire.PlanReply = await client.unary(
        plans.METHOD,
        wire.PlanRequest(writes=writes),
        wire.PlanReply.FromString,
        timeout_s=plans.TIMEOUT_S,
    )
    return reply


def _difference(
    manifest: ObjectManifest, before: Any, outcome: wire.WriteOutcome, *, show_secrets: bool
) -> list[str]:
    """Return the diff for one write. Raises ApiError if the write would be rejected."""
    from holdfast.api.grpc_status import parse_status

    if outcome.refusal:
        raise parse_status(outcome.refusal)
    kind = manifest.kind
    stored = outcome.object
    after = diff.comparable_json(kind, kind.message.FromString(stored)) if stored else {}
    old = {} if before is None else diff.comparable_json(kind, before)
    for tree in (old, after):  # Status is set by the cluster, not by the manifest.
        tree.pop("status", None)
    return diff.unified_diff(manifest, old, after, show_secrets=show_secrets)


def _singular(resource: str) -> str:
    if kinds.is_custom(resource):
        return next(
            (k.singular for k in discovery.known_custom_kinds() if k.resource == resource), resource
        )
    return kinds.by_resource(resource).singular
