"""`holdfast check network`: measure the paths of pod traffic between nodes."""

from __future__ import annotations

import shutil
import sys
from typing import TYPE_CHECKING

import click

from holdfast.cli import completers, session
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.network_pb2 import MeasureNetworkReply

TIMEOUT_S = 60.0


@click.command("network")
@session.flags
@click.argument("nodes", nargs=-1, metavar="[NODE]...", shell_complete=completers.names_of("nodes"))
@click.option(
    "-o",
    "--output",
    type=click.Choice(["json", "yaml"]),
    help="Output format. Defaults to a table.",
)
def network(target: ClusterTarget, nodes: tuple[str, ...], output: str | None) -> None:
    """Measure the path, MTU, delay and loss from these nodes, or all, to each other node.

    A blocked port is named with its direction. The exit code is 1 if pod traffic does not pass
    between two nodes that are up.
    """
    from holdfast.cli.checks import report
    from holdfast.cli.checks.results import CheckStatus, evaluate_checks
    from holdfast.cli.features.network import measurements
    from holdfast.cli.output import printer

    reply = session.run(target, lambda client: _measure(client, nodes))
    results = list(evaluate_checks(measurements.CHECKS, {type(reply): reply}))
    parent = click.get_current_context().parent
    if output := output or (parent.params["output"] if parent else None):
        tree = report.to_json(measurements.CHECKS, results) | measurements.to_json(reply)
        printer.print_json_value(tree, printer.OutputFormat(output))
    else:
        width = shutil.get_terminal_size().columns if sys.stdout.isatty() else 0
        lines = (*measurements.format_paths(reply), *report.format_text(results, width))
        click.echo("\n".join(map(printable, lines)))
    if report.worst_status(results) is CheckStatus.FAILURE:
        sys.exit(1)


async def _measure(client: Client, nodes: tuple[str, ...]) -> MeasureNetworkReply:
    from holdfast.api.features.network.paths import SERVICE
    from holdfast.api.rpc.v1.network_pb2 import MeasureNetworkReply, MeasureNetworkRequest

    request = MeasureNetworkRequest(nodes=[name.removeprefix("node/") for name in nodes])
    async with StatusLine("measuring"):
        reply: MeasureNetworkReply = await client.unary(
            f"/{SERVICE}/Measure", request, MeasureNetworkReply.FromString, timeout_s=TIMEOUT_S
        )
    return reply


def register(check: click.Group) -> None:
    """Add the subcommand."""
    check.add_command(network)
