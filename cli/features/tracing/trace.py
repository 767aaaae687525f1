"""`holdfast trace`: show how long each step of a change took."""

from __future__ import annotations

import shutil
import time
from typing import TYPE_CHECKING, Any

import click

from holdfast.cli import session, shared_flags
from holdfast.cli.features.tracing.waterfall import format_waterfall
from holdfast.cli.input import resource_args
from holdfast.cli.output import printer, terminal_guard
from holdfast.cli.output.diagnosis import format_time, format_utc
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.traces_pb2 import TracesReply

_LIST = "/holdfast.api.rpc.v1.Traces/List"


@click.command("trace")
@shared_flags.objects(metavar="(TYPE NAME | TYPE/NAME)")
@click.option(
    "--limit",
    type=click.IntRange(1, 10),
    default=1,
    show_default=True,
    help="How many changes to show, the newest first.",
)
@click.option("-o", "--output", type=click.Choice(["json", "yaml"]), help="Output format.")
@session.flags
def command(target: ClusterTarget, words: tuple[str, ...], limit: int, output: str | None) -> None:
    """Show how long each step of the latest change took, as in `trace deploy/web`.

    The waterfall leads from the API write through the controllers, the scheduler and the node to
    the packet rules of every node, in milliseconds. A step that has failed or is still going on
    shows its reason. You can ask about a Deployment, StatefulSet, DaemonSet, Job, ReplicaSet or
    pod.
    """
    from holdfast.api.rpc.v1 import traces_pb2 as wire

    kind, name = resource_args.parse_one(words)

    async def work(client: Client) -> None:
        request = wire.TracesRequest(
            resource=kind.resource, namespace=target.namespace, name=name, limit=limit
        )
        reply = await session.call(client, _LIST, request, wire.TracesReply, "trace")
        for warning in reply.warnings:
            session.warn(warning)
        if output:
            printer.print_json_value(_to_json(reply), printer.parse(output))
        elif reply.traces:
            terminal_guard.echo_colored(_to_text(reply))
        else:
            click.echo(
                f"No trace of {kind.singular}/{name}. The leader keeps only the latest changes "
                "since it began to lead, and a few pods of each.",
                err=True,
            )

    session.run(target, work)


def _to_text(reply: TracesReply) -> str:
    columns, blocks = shutil.get_terminal_size((120, 24)).columns, []
    for trace in reply.traces:
        started = format_time(trace.start_time, time.time())
        blocks.append("\n".join(format_waterfall(trace, started, columns)))
    return "\n\n".join(blocks)


def _to_json(reply: TracesReply) -> dict[str, Any]:
    from google.protobuf.json_format import MessageToDict

    tree = MessageToDict(reply, always_print_fields_with_no_presence=True)
    for trace in tree["traces"]:
        trace["startTime"] = format_utc(trace["startTime"])
    return tree
