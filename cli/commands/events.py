"""`holdfast events`: list or watch Events, optionally for one object."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kinds
from holdfast.api.describe.table import KindTable, format_table
from holdfast.cli import completers, session, shared_flags
from holdfast.cli.input import resource_args
from holdfast.cli.output import printer
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


@click.command("events")
@session.flags
@shared_flags.all_namespaces
@click.option(
    "--for",
    "about",
    default="",
    help="Show only the events of this object, given as TYPE/NAME.",
    shell_complete=completers.complete_objects,
)
@click.option(
    "--types",
    default="",
    help="Show only events of these types: Normal, Warning or both, comma-separated.",
)
@click.option("-w", "--watch", is_flag=True, help="After listing the events, watch for more.")
@printer.flag
def command(target: ClusterTarget, **opts: Any) -> None:
    """List events, oldest first."""
    output_format: printer.OutputFormat = opts["output"]
    fields = _field_selector(opts["about"], opts["types"])
    namespace = "" if opts["all_namespaces"] else target.namespace
    kind = kinds.by_resource("events")
    table = KindTable(kind, wide=output_format.name == "wide", namespaces=opts["all_namespaces"])

    async def work(client: Client) -> None:
        listing = await client.list("events", namespace, fields=fields)
        sorted_events = sorted(listing.objects, key=_sort_key)
        if not output_format.table:
            printer.print_objects(
                [(kind, event) for event in sorted_events], output_format, single=False
            )
        elif sorted_events:
            rows = [table.row(event, time.time()) for event in sorted_events]
            click.echo("\n".join(format_table(table.header(), rows)))
        elif not opts["watch"]:
            suffix = f" in {namespace} namespace" if namespace else ""
            click.echo(f"No events found{suffix}.", err=True)
        if not opts["watch"]:
            return
        async for batch in client.watch("events", namespace, fields=fields, after=listing.revision):
            for change in batch:
                if change.object is None or change.type == "DELETED":
                    continue
                if output_format.table:
                    click.echo("\n".join(format_table([], [table.row(change.object, time.time())])))
                else:
                    printer.print_update([(kind, change.object)], output_format)

    session.run(target, work)


def _field_selector(object_ref: str, types: str) -> str:
    """Return the field selector for --for (`object_ref`) and --types."""
    terms = []
    if object_ref:
        kind, name = resource_args.parse_one((object_ref,))
        terms += [f"involvedObject.kind={kind.kind}", f"involvedObject.name={name}"]
    wanted = [word.capitalize() for word in types.split(",") if word]
    if set(wanted) - {"Normal", "Warning"}:
        raise click.UsageError(f'--types: "{types}" is not Normal, Warning or both')
    if len(wanted) == 1:
        terms.append(f"type={wanted[0]}")
    return ",".join(terms)


def _sort_key(event: Any) -> tuple[int, str]:
    time_s = event.lastTimestamp.seconds or event.eventTime.seconds
    return (time_s or event.metadata.creationTimestamp.seconds, event.metadata.name)
