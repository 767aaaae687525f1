"""`holdfast history` and `holdfast changes`: list who changed which field, and when."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.describe.table import format_table
from holdfast.api.identity import CONTROLLER_PREFIX
from holdfast.cli import session, shared_flags, waits
from holdfast.cli.input import resource_args
from holdfast.cli.output import printer
from holdfast.cli.output.diagnosis import format_time, format_utc, sanitize_line
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1 import changes_pb2 as wire

_LIST = "/holdfast.api.rpc.v1.ChangeHistory/List"


_OPERATIONS = {"eviction": "evicted", "rollback": "rolled back", "scale": "scaled"}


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


def format_changes(changes: Sequence[wire.ObjectChange], *, namespaces: bool) -> Iterator[str]:
    """Yield a table with a row for each change, and below each row a line for each field."""
    header = ["TIME", *(["NAMESPACE"] if namespaces else []), "USER", "ACTION", "OBJECT"]
    now = time.time()
    rows = [
        [
            format_time(change.time, now),
            *([change.namespace or "-"] if namespaces else []),
            _user(change),
            _OPERATIONS.get(change.operation, change.action),
            f"{change.kind.lower()}/{change.name}",
        ]
        for change in changes
    ]
    lines = format_table(header, [[sanitize_line(cell) for cell in row] for row in rows])
    yield lines[0]
    for line, change in zip(lines[1:], changes, strict=True):
        yield line
        yield from (sanitize_line(f"    {_field(field)}") for field in change.fields)
        if change.omitted_fields:
            yield f"    and {change.omitted_fields} more"
        if change.action == "changed" and not change.fields:
            yield "    (the object is too large to compare)"


def to_json(change: wire.ObjectChange) -> dict[str, Any]:
    """Return a change for `-o json`. The value of a field that was not set is null."""
    return {
        "time": format_utc(change.time),
        "user": change.user,
        "impersonator": change.impersonator,
        "action": change.action,
        "operation": change.operation,
        "resource": change.resource,
        "kind": change.kind,
        "namespace": change.namespace,
        "name": change.name,
        "fields": [
            {
                "path": field.path,
                "before": field.before if field.HasField("before") else None,
                "after": field.after if field.HasField("after") else None,
                "redacted": field.redacted,
            }
            for field in change.fields
        ],
        "omittedFields": change.omitted_fields,
    }


def _user(change: wire.ObjectChange) -> str:
    if change.impersonator:
        return f"{change.impersonator} (as {change.user})"
    return change.user.removeprefix(CONTROLLER_PREFIX)


def _field(field: wire.FieldChange) -> str:
    had_value, has_value = field.HasField("before"), field.HasField("after")
    if field.redacted:
        verb = "changed" if had_value and has_value else "added" if has_value else "removed"
        return f"{field.path}: {verb} (value hidden)"
    before = _value(field.before) if had_value else "<none>"
    return f"{field.path}: {before} → {_value(field.after) if has_value else '<none>'}"


def _value(text: str) -> str:
    """Return a value, quoted if it is empty or has line breaks or spaces at its ends."""
    import json

    is_plain = text and text.isprintable() and text == text.strip()
    return text if is_plain else json.dumps(text, ensure_ascii=False)
