"""`holdfast cordon` and `uncordon`: mark nodes as unschedulable or schedulable."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.cli import completers, session
from holdfast.cli.input import node_args
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


async def set_unschedulable(client: Client, node: Any, unschedulable: bool) -> None:
    """Cordon a node if `unschedulable` is true, or otherwise uncordon it, and print the result."""
    from holdfast.api import drain

    name, state = node.metadata.name, "cordoned" if unschedulable else "uncordoned"
    changed = await drain.set_unschedulable(client, node, unschedulable)
    click.echo(f"node/{name} {state}" if changed else f"node/{name} already {state}")


def _make_command(verb: str, unschedulable: bool, text: str) -> click.Command:
    """Return the command `verb`, which sets spec.unschedulable. `text` is its help."""

    @click.command(verb, help=text)
    @click.argument(
        "names", metavar="[NODE...]", nargs=-1, shell_complete=completers.names_of("nodes")
    )
    @session.flags
    @click.option("-l", "--selector", default="", help="Label selector for the nodes.")
    def command(target: ClusterTarget, names: tuple[str, ...], selector: str) -> None:
        async def work(client: Client) -> None:
            for node in await node_args.resolve_nodes(client, names, selector):
                await set_unschedulable(client, node, unschedulable)

        session.run(target, work, f"kubectl-{verb}")

    return command


cordon = _make_command(
    "cordon", True, "Mark each NODE, or the nodes that -l selects, as unschedulable for new pods."
)
uncordon = _make_command(
    "uncordon", False, "Mark each NODE, or the nodes that -l selects, as schedulable."
)
