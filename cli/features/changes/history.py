"""`holdfast history` and `holdfast changes`: list who changed which field, and when."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import click

from holdfast.cli import session, shared_flags, waits
from holdfast.cli.features.changes.output import format_changes, to_json
from holdfast.cli.input import resource_args
from holdfast.cli.output import printer
from holdfast.cli.output.diagnosis import format_time
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

_LIST = "/holdfast.api.rpc.v1.ChangeHistory/List"


def _filters(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags that both commands have."""
    options = (
        waits.duration_option(
            "--since",
            "since_s",
            help="Show only changes that are newer than this, such as 30m or 2h.",
        ),
        click.option("--by", default="", metavar="USER", help="Show only this user's changes."),
        click.option(
            "--limit",
            type=click.IntRange(1, 5000),
            default=500,
            show_default=True,
            help="Show at most this many of the newest changes.",
        ),
        click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Output format."),
    )
    for option in reversed(options):
        function = option(function)
    return function


@click.command("history")
@shared_flags.objects(metavar="(TYPE NAME | TYPE/NAME)")
@click.option(
    "--related",
    is_flag=True,
    help="Include the objects that it uses, such as a workload's ConfigMaps and Secrets.",
)
@_filters
@session.flags
def history(target: ClusterTarget, words: tuple[str, ...], related: bool, **opts: Any) -> None:
    """List who changed which field of an object, oldest first, as in `history deploy/web`.

    The object may have been deleted. The values of Secrets are never shown. For a workload's
    revisions, see `rollout history`.
    """
    kind, name = resource_args.parse_one(words)
    selection = {"resource": kind.resource, "name": name, "related": related}
    _show(target, f"to {kind.singular}/{name}", opts, namespace=target.namespace, **selection)


@click.command("changes")
@click.option(
    "-A",
    "--all-namespaces",
    is_flag=True,
    help="Include all namespaces, and cluster-scoped objects such as nodes.",
)
@_filters
@session.flags
def changes(target: ClusterTarget, all_namespaces: bool, **opts: Any) -> None:
    """List who changed what in a namespace, oldest first, as in `changes --since 1h`.

    You see the changes to the objects that you may read. The values of Secrets are never shown.
    """
    namespace = "" if all_namespaces else target.namespace
    scope = f"in {namespace} namespace" if namespace else "in the cluster"
    _show(target, scope, opts, namespace=namespace)


def _show(target: ClusterTarget, scope: str, opts: dict[str, Any], **selection: Any) -> None:
    from holdfast.api.rpc.v1 import changes_pb2 as wire

    since = 0.0 if opts["since_s"] is None else time.time() - opts["since_s"]
    try:
        request = wire.ChangeHistoryRequest(
            since_time=since, limit=opts["limit"], user=opts["by"], **selection
        )
    except ValueError:
        raise click.UsageError("names must be UTF-8") from None

    async def work(client: Client) -> None:
        command = "history" if request.name else "changes"
        reply = await session.call(client, _LIST, request, wire.ChangeHistoryReply, command)
        oldest_first, now = [*reversed(reply.changes)], time.time()
        if opts["output"]:
            items = [to_json(change) for change in oldest_first]
            tree = {"changes": items, "more": reply.more}
            printer.print_json_value(tree, printer.parse(opts["output"]))
        elif oldest_first:
            lines = format_changes(oldest_first, namespaces=not request.namespace)
            click.echo("\n".join(lines))
        else:
            author = f" by {request.user}" if request.user else ""
            start = format_time(max(since, reply.kept_since_time), now)
            click.echo(f"No changes {scope}{author} found since {start}.", err=True)
        if reply.more:
            shown = len(oldest_first)
            click.echo(f"Only the newest {shown} are shown; use --limit for more.", err=True)
        if reply.incomplete_until_time:
            until = format_time(reply.incomplete_until_time, now)
            session.warn(f"some changes of the busiest writers up to {until} were not kept")

    session.run(target, work)
