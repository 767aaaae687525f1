"""`holdfast delete`: delete objects by name, selector or manifest, and wait until they are gone."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.bulk import deletions
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.bulk.deletions import BulkDeleteOptions, DeleteTarget
from holdfast.api.errors import ApiError, Reason
from holdfast.cli import session, shared_flags
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import manifests, resource_args
from holdfast.cli.output import printer, write_results
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client

CASCADES = ["background", "foreground", "orphan"]


@dataclass(frozen=True, slots=True)
class DeleteFlags:
    """The flags of `holdfast delete`."""

    options: BulkDeleteOptions
    dry_run: str
    ignore_not_found: bool
    names_only: bool
    wait: bool
    timeout_s: float
    """0 means no limit."""


@click.command("delete")
@shared_flags.objects(metavar="[TYPE [NAME...] | TYPE/NAME...]")
@manifests.flags
@session.flags
@shared_flags.selector
@click.option(
    "--field-selector", default="", help="Field selector to filter on, such as status.phase=Failed."
)
@click.option("--all", "everything", is_flag=True, help="Select all objects of the given types.")
@shared_flags.all_namespaces
@click.option(
    "--cascade",
    type=click.Choice(CASCADES),
    default="background",
    help="How to delete dependents, such as the pods of a ReplicaSet. Defaults to background.",
)
@click.option("--grace-period", type=int, help="Seconds given to pods to terminate gracefully.")
@click.option("--now", is_flag=True, help="Shut pods down at once, the same as --grace-period=1.")
@click.option(
    "--force",
    is_flag=True,
    help="Remove pods from the API immediately, without waiting for their node to stop them.",
)
@shared_flags.ignore_not_found
@click.option(
    "--wait",
    type=bool,
    is_flag=False,
    flag_value=True,
    default=True,
    help="Wait until the objects are gone. Defaults to true.",
)
@duration_option(
    "--timeout", default="0s", help="How long to wait before giving up. 0s means no limit."
)
@click.option("-o", "--output", type=click.Choice(["name"]), help="Print names only.")
@write_results.dry_run_flag
def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Delete resources, given as TYPE NAME…, TYPE/NAME…, TYPE -l SELECTOR, TYPE --all or -f
    FILE.
    """
    from holdfast.cli.output import deleted_volumes

    delete_flags = DeleteFlags(
        BulkDeleteOptions(_grace_period_s(opts), opts["cascade"].capitalize()),
        opts["dry_run"],
        opts["ignore_not_found"],
        bool(opts["output"]),
        opts["wait"],
        opts["timeout"],
    )
    failures = ErrorCollector()
    named_targets = _named_targets(target, words, opts, failures)

    async def work(client: Client) -> None:
        to_delete = list(
            dict.fromkeys([*named_targets, *await _list_targets(client, target, words, opts)])
        )
        if not to_delete and not failures.count:
            click.echo("No resources found", err=True)
        is_quiet = delete_flags.names_only or delete_flags.dry_run != "none"
        volumes = await deleted_volumes.of_targets(client, () if is_quiet else to_delete)
        await _delete_all(client, to_delete, delete_flags, failures)
        has_waited = delete_flags.wait and delete_flags.options.grace_s != 0
        for line in await deleted_volumes.ways_back(client, volumes, has_waited=has_waited):
            click.echo(line, err=True)

    session.run(target, work, "kubectl-delete")
    failures.exit_if_failed()


def _grace_period_s(opts: dict[str, Any]) -> int | None:
    """Return the grace period in seconds. Raises click.UsageError for conflicting flags."""
    grace: int | None = opts["grace_period"]
    if opts["now"]:
        if grace is not None:
            raise click.UsageError("--now and --grace-period cannot be used together")
        grace = 1
    if grace is not None and grace < 0:
        grace = None
    if opts["force"]:
        return grace or 0
    if grace == 0:
        raise click.UsageError(
            "--grace-period=0 removes a pod without waiting for its node: add --force to confirm"
        )
    return grace


def _named_targets(
    target: ClusterTarget, words: tuple[str, ...], opts: dict[str, Any], failures: ErrorCollector
) -> list[DeleteTarget]:
    """Return the objects given by name or in files.

    Raises click.UsageError unless the objects are specified in exactly one way: by names, by files,
    or by selectors or --all.
    """
    has_selector = bool(opts["selector"] or opts["field_selector"] or opts["everything"])
    if opts["filenames"] or opts["kustomize"]:
        if words or has_selector:
            raise click.UsageError("-f FILE cannot be used with names or selectors")
        objects = manifests.read(target, opts, failures, names_only=True)
        for manifest in objects:
            manifest.require_name("delete")
        return [DeleteTarget(m.kind, m.namespace, m.name) for m in objects]
    to_delete: list[DeleteTarget] = []
    for resource_arg in resource_args.parse(words):
        if bool(resource_arg.names) == has_selector:
            raise click.UsageError(
                f"specify which {resource_arg.kind.plural}: names, -l SELECTOR or --all (exactly "
                "one)"
            )
        if opts["all_namespaces"] and resource_arg.names:
            raise click.UsageError("names and --all-namespaces cannot be used together")
        namespace = target.namespace if resource_arg.kind.namespaced else ""
        to_delete += [
            DeleteTarget(resource_arg.kind, namespace, name) for name in resource_arg.names
        ]
    return to_delete


async def _list_targets(
    client: Client, target: ClusterTarget, words: tuple[str, ...], opts: dict[str, Any]
) -> list[DeleteTarget]:
    """List the objects that the selectors or --all match."""
    to_delete: list[DeleteTarget] = []
    if not words:
        return to_delete
    for resource_arg in resource_args.parse(words):
        if resource_arg.names:
            continue
        in_namespace = resource_arg.kind.namespaced and not opts["all_namespaces"]
        listing = await client.list(
            resource_arg.kind.resource,
            target.namespace if in_namespace else "",
            labels=opts["selector"],
            fields=opts["field_selector"],
        )
        to_delete += [
            DeleteTarget(
                resource_arg.kind, message.metadata.namespace, message.metadata.name, seen=True
            )
            for message in listing.objects
        ]
    return to_delete


async def _delete_all(
    client: Client,
    to_delete: Sequence[DeleteTarget],
    delete_flags: DeleteFlags,
    failures: ErrorCollector,
) -> None:
    """Delete the objects, print each result, and wait until they are gone."""
    terminating: dict[BulkKey, int] = {}
    delete = deletions.delete if delete_flags.dry_run == "none" else deletions.dry_run_delete
    async with StatusLine(f"deleting {len(to_delete)} objects") as progress:
        async for deletion_target, outcome in delete(client, to_delete, delete_flags.options):
            if outcome.error is None:
                progress.echo(_result_line(deletion_target, delete_flags))
                if outcome.revision:
                    terminating[deletion_target.key] = outcome.revision
            elif not delete_flags.ignore_not_found or outcome.error.reason is not Reason.NOT_FOUND:
                failures.record(outcome.error)
        if (
            delete_flags.wait
            and delete_flags.dry_run == "none"
            and delete_flags.options.grace_s != 0
        ):
            await _await_gone(client, terminating, delete_flags.timeout_s, progress)


def _result_line(deletion_target: DeleteTarget, delete_flags: DeleteFlags) -> str:
    if delete_flags.names_only:
        return printer.full_name(deletion_target.kind, deletion_target.name)
    verb = "force deleted" if delete_flags.options.grace_s == 0 else "deleted"
    return write_results.format_line(
        deletion_target.kind, deletion_target.name, verb, delete_flags.dry_run
    )


async def _await_gone(
    client: Client, terminating: dict[BulkKey, int], timeout_s: float, progress: StatusLine
) -> None:
    """Wait until each deleted object is gone. A recreated object of the same name is ignored.

    `terminating` maps each object to the revision that its delete request returned.
    """
    remaining = dict.fromkeys(terminating)

    def on_deleted(object_key: BulkKey) -> None:
        del remaining[object_key]
        progress.text(f"waiting until {len(remaining)} objects are gone")

    try:
        async with concurrency.timeout(timeout_s or None):
            await deletions.wait_until_deleted(client, terminating, on_deleted)
    except TimeoutError:
        names = ", ".join(f"{object_key.resource}/{object_key.name}" for object_key in remaining)
        message = f"timed out after {timeout_s:g} s: not deleted yet: {names}"
        raise ApiError(Reason.TIMEOUT, message) from None
