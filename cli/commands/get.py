"""`holdfast get`: list or watch objects as a table, YAML, JSON, names or a template."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from holdfast.api.describe.table import KindTable, column_widths, format_table
from holdfast.api.errors import ApiError, Reason
from holdfast.cli import session, shared_flags
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import targets
from holdfast.cli.input.resource_args import ResourceArgument
from holdfast.cli.output import printer
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client, Listed


class GetFlags(NamedTuple):
    """The flags of `holdfast get`."""

    namespace: str  # Empty means all namespaces.
    labels: str
    """The label selector."""
    fields: str
    """The field selector."""
    output_format: printer.OutputFormat
    sort_by: str
    headers: bool
    show_labels: bool
    label_columns: tuple[str, ...]
    ignore_not_found: bool


@click.command("get", cls=ExtensibleCommand)
@shared_flags.objects(metavar="[TYPE [NAME...] | TYPE/NAME...]")
@targets.flags
@session.flags
@printer.flag
@shared_flags.all_namespaces
@shared_flags.selector
@click.option(
    "--field-selector",
    default="",
    help="Field selector to filter on, such as spec.nodeName=node-1.",
)
@click.option(
    "--sort-by",
    default="",
    help="Sort by this JSONPath expression, such as .metadata.creationTimestamp.",
)
@click.option("-w", "--watch", is_flag=True, help="After listing the objects, watch for changes.")
@click.option(
    "--watch-only", is_flag=True, help="Watch for changes without listing the objects first."
)
@click.option("--no-headers", is_flag=True, help="Do not print headers.")
@click.option("--show-labels", is_flag=True, help="Show all labels as the last column.")
@click.option(
    "-L",
    "--label-columns",
    multiple=True,
    help="Show these labels as columns. May be repeated or comma-separated.",
)
@shared_flags.ignore_not_found
def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Display resources, given as TYPE, TYPE NAME…, TYPE/NAME… or -f FILE.

    For example, `get pods` or `get deploy/web`.
    """
    failures = ErrorCollector()
    resource_args, get_flags = parse_arguments(target, words, opts, failures)
    if opts["watch"] or opts["watch_only"]:
        if len(resource_args) != 1 or len(resource_args[0].names) > 1:
            raise click.UsageError("-w can watch only one type or one object")
        watch_only = bool(opts["watch_only"])
        session.run(
            target, lambda client: watch(client, resource_args[0], get_flags, only=watch_only)
        )
        return
    session.run(target, lambda client: show(client, resource_args, get_flags, failures))
    failures.exit_if_failed()


def parse_arguments(
    target: ClusterTarget, words: tuple[str, ...], opts: dict[str, Any], failures: ErrorCollector
) -> tuple[Sequence[ResourceArgument], GetFlags]:
    """Return what to get, and how. Raises click.UsageError."""
    resource_args = targets.resolve(target, words, opts, failures)
    get_flags = GetFlags(
        namespace="" if opts["all_namespaces"] else target.namespace,
        labels=opts["selector"],
        fields=opts["field_selector"],
        output_format=opts["output"],
        sort_by=opts["sort_by"],
        headers=not opts["no_headers"],
        show_labels=opts["show_labels"],
        label_columns=tuple(name for text in opts["label_columns"] for name in text.split(",")),
        ignore_not_found=opts["ignore_not_found"],
    )
    has_names = any(item.names for item in resource_args)
    if has_names and (get_flags.labels or get_flags.fields):
        raise click.UsageError("name objects or give a selector, not both")
    if has_names and opts["all_namespaces"]:
        raise click.UsageError("an object cannot be named across all namespaces: give -n, not -A")
    return resource_args, get_flags


async def show(
    client: Client,
    resource_args: Sequence[ResourceArgument],
    get_flags: GetFlags,
    failures: ErrorCollector,
) -> None:
    """Fetch and print the named objects once. A missing object is recorded in `failures`."""
    fetched = [
        (resource_arg, await fetch(client, resource_arg, get_flags, failures))
        for resource_arg in resource_args
    ]
    if not get_flags.output_format.table:
        single = len(resource_args) == 1 and len(resource_args[0].names) == 1
        objects = [
            (resource_arg.kind, message)
            for resource_arg, messages in fetched
            for message in messages
        ]
        if objects or not single:
            printer.print_objects(
                objects, get_flags.output_format, single=single, headers=get_flags.headers
            )
        return
    has_printed = False
    for resource_arg, messages in fetched:
        if not messages:
            continue
        if has_printed:
            click.echo()
        _print_table(resource_arg, messages, get_flags, prefix=len(resource_args) > 1)
        has_printed = True
    if not has_printed and not get_flags.ignore_not_found and not failures.count:
        suffix = f" in {get_flags.namespace} namespace" if get_flags.namespace else ""
        namespaced = any(resource_arg.kind.namespaced for resource_arg in resource_args)
        click.echo(f"No resources found{suffix if namespaced else ''}.", err=True)


async def fetch(
    client: Client, resource_arg: ResourceArgument, get_flags: GetFlags, failures: ErrorCollector
) -> list[Any]:
    """Fetch the objects of one kind, sorted by --sort-by.

    `resource_arg` is the resource argument. If it has no names, all objects that the selectors
    match are listed.
    """
    kind = resource_arg.kind
    messages: list[Any] = []
    for name in resource_arg.names:
        with failures.catching():
            try:
                namespace = namespace_of(resource_arg, get_flags)
                messages.append(await client.get(kind.resource, name, namespace))
            except ApiError as error:
                if not (get_flags.ignore_not_found and error.reason is Reason.NOT_FOUND):
                    raise
    if not resource_arg.names:
        messages = (await _list(client, resource_arg, get_flags)).objects
    if get_flags.sort_by and messages:
        from holdfast.cli.output import sorting

        return sorting.sort_by_path(messages, lambda m: printer.to_json(kind, m), get_flags.sort_by)
    return messages


def namespace_of(resource_arg: ResourceArgument, get_flags: GetFlags) -> str:
    """Return the namespace to read, or "" for all or for a cluster-scoped kind."""
    return (resource_arg.namespace or get_flags.namespace) if resource_arg.kind.namespaced else ""


async def _list(client: Client, resource_arg: ResourceArgument, get_flags: GetFlags) -> Listed:
    fields = f"metadata.name={resource_arg.names[0]}" if resource_arg.names else get_flags.fields
    namespace = namespace_of(resource_arg, get_flags)
    return await client.list(
        resource_arg.kind.resource, namespace, labels=get_flags.labels, fields=fields
    )


def _print_table(
    resource_arg: ResourceArgument, messages: Sequence[Any], get_flags: GetFlags, *, prefix: bool
) -> None:
    table = table_for(resource_arg, get_flags, prefix=prefix)
    now = time.time()
    rows = [table.row(message, now) for message in messages]
    click.echo("\n".join(format_table(table.header() if get_flags.headers else [], rows)))


def table_for(
    resource_arg: ResourceArgument, get_flags: GetFlags, *, prefix: bool = False
) -> KindTable:
    """Return the table for a kind. With `prefix`, each name starts with the kind."""
    return KindTable(
        resource_arg.kind,
        wide=get_flags.output_format.name == "wide",
        namespaces=not get_flags.namespace,
        label_columns=get_flags.label_columns,
        show_labels=get_flags.show_labels,
        prefix=prefix,
    )


async def watch(
    client: Client, named: ResourceArgument, get_flags: GetFlags, *, only: bool
) -> None:
    """Print the current objects, and then each change until interrupted.

    `named` is the resource argument, with at most one name. `only` is --watch-only, which skips the
    current objects.
    """
    kind = named.kind
    listing = await _list(client, named, get_flags)
    if named.names and not listing.objects:
        # Raises NotFound.
        await client.get(kind.resource, named.names[0], namespace_of(named, get_flags))
    watch_printer = _WatchPrinter(named, get_flags)
    if not only and listing.objects:
        watch_printer.print(listing.objects)
    fields = f"metadata.name={named.names[0]}" if named.names else get_flags.fields
    stream = client.watch(
        kind.resource,
        namespace_of(named, get_flags),
        labels=get_flags.labels,
        fields=fields,
        after=listing.revision,
    )
    async for batch in stream:
        watch_printer.print([event.object for event in batch if event.object is not None])


class _WatchPrinter:
    """Prints the output of a watch, aligning later rows with the first ones."""

    def __init__(self, resource_arg: ResourceArgument, get_flags: GetFlags) -> None:
        self._kind = resource_arg.kind
        self._get_flags = get_flags
        self._table = table_for(resource_arg, get_flags)
        self._header = self._table.header() if get_flags.headers else []
        self._widths: list[int] = []
        self._has_printed = False

    def print(self, messages: Sequence[Any]) -> None:
        """Print objects, with the header before the first rows only."""
        if not messages:
            return
        output_format, headers = self._get_flags.output_format, self._get_flags.headers
        if not output_format.table:
            objects = [(self._kind, message) for message in messages]
            if self._has_printed:
                printer.print_update(objects, output_format)
            else:
                printer.print_objects(objects, output_format, single=True, headers=headers)
            self._has_printed = True
            return
        now = time.time()
        rows = [self._table.row(message, now) for message in messages]
        click.echo("\n".join(format_table(self._header, rows, self._widths)))
        if not self._widths:
            self._widths = column_widths([self._header, *rows] if self._header else rows)
        self._header = []
