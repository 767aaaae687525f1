"""`holdfast drain`: cordon nodes and evict their pods in preparation for maintenance."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import drain
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.storage import claims
from holdfast.cli import completers, session
from holdfast.cli.commands import cordon
from holdfast.cli.input import node_args
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import parse_duration

if TYPE_CHECKING:
    from holdfast.api.client import Client

_NAMED_CLAIMS_MAX = 5


@click.command("drain")
@click.argument("names", metavar="[NODE...]", nargs=-1, shell_complete=completers.names_of("nodes"))
@session.flags
@click.option("-l", "--selector", default="", help="Label selector for the nodes.")
@click.option("--pod-selector", default="", help="Label selector for the pods to evict.")
@click.option(
    "--force", is_flag=True, help="Also evict pods that have no controller. They are not recreated."
)
@click.option(
    "--delete-emptydir-data",
    is_flag=True,
    help="Also evict pods with emptyDir volumes, whose data is lost.",
)
@click.option(
    "--ignore-daemonsets", is_flag=True, help="Ignore pods that are managed by a DaemonSet."
)
@click.option(
    "--grace-period",
    type=int,
    default=-1,
    help="Seconds given to each pod to terminate. If negative, the pod's own grace period applies.",
)
@click.option(
    "--disable-eviction",
    is_flag=True,
    help="Delete pods instead of evicting them, which bypasses PodDisruptionBudgets.",
)
@click.option(
    "--move-volumes",
    is_flag=True,
    help="First move the node's built-in volumes to other nodes, so that their pods can run there.",
)
@click.option(
    "--timeout",
    type=parse_duration,
    metavar="DURATION",
    default="0s",
    help="How long to wait before giving up. 0s means no limit.",
)
@click.option(
    "--dry-run",
    type=click.Choice(["none", "server"]),
    default="none",
    help='With "server", change nothing, but list the pods and warn about those that no other'
    " node can take.",
)
def command(target: ClusterTarget, names: tuple[str, ...], **opts: Any) -> None:
    """Drain each NODE, or the nodes that -l selects, in preparation for maintenance.

    Each node is cordoned, and its pods are evicted as fast as their disruption budgets allow. The
    command first warns about pods that no other node can take, and waits until all pods are
    deleted.
    """
    options = drain.DrainOptions(
        pod_selector=opts["pod_selector"],
        force=opts["force"],
        delete_emptydir_data=opts["delete_emptydir_data"],
        ignore_daemonsets=opts["ignore_daemonsets"],
        grace_period_s=None if opts["grace_period"] < 0 else opts["grace_period"],
        disable_eviction=opts["disable_eviction"],
    )
    moves_volumes: bool = opts["move_volumes"]

    async def work(client: Client) -> None:
        nodes = await node_args.resolve_nodes(client, names, opts["selector"])
        if opts["dry_run"] != "none":
            await _dry_run(client, [node.metadata.name for node in nodes], options, moves_volumes)
            return
        if moves_volumes and len(nodes) > 1:  # No volume may move to a node that is drained next.
            for node in nodes:
                await drain.set_unschedulable(client, node, True)
        for node in nodes:
            await _drain(client, node, options, opts["timeout"], moves_volumes)

    session.run(target, work, "kubectl-drain")


async def _drain(
    client: Client, node: Any, options: drain.DrainOptions, timeout_s: float, moves_volumes: bool
) -> None:
    name = node.metadata.name
    await cordon.set_unschedulable(client, node, True)
    pods = await drain.pods_to_evict(client, name, options)
    try:
        async with asyncio.timeout(timeout_s or None):
            if moves_volumes:
                await _move_volumes(client, name, pods, options)
                pods = await drain.pods_to_evict(client, name, options)
            await _print_warnings(client, [name], pods)
            if not moves_volumes:
                await _offer_moves(client, name, pods)
            waiting = f"node/{name}: waiting for {len(pods)} pods to be deleted"
            async with StatusLine(waiting) as progress:
                await drain.evict_pods(client, pods, options, _DrainPrinter(name, progress))
    except TimeoutError:
        message = f"node/{name} was not drained within {timeout_s:g} s"
        raise ApiError(Reason.TIMEOUT, message) from None
    click.echo(f"node/{name} drained")


async def _move_volumes(
    client: Client, node: str, pods: list[Any], options: drain.DrainOptions
) -> None:
    """Move the claims one after the other. Raises ApiError at the first that fails."""
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMoveSpec
    from holdfast.cli.features.volumes.volume import move_and_report

    moved: set[tuple[str, str]] = set()
    for namespace, claim in await _claims_to_move(client, node, pods, options):
        if (namespace, claim) not in moved:
            click.echo(f"moving claim {namespace}/{claim}")
            spec = VolumeMoveSpec(claimName=claim, force=options.force or None)
            move = await move_and_report(client, namespace, spec)
            moved.update((namespace, volume.claimName) for volume in move.status.volumes)


async def _claims_to_move(
    client: Client, node: str, pods: list[Any], options: drain.DrainOptions
) -> list[tuple[str, str]]:
    from holdfast.api.features.volumes import volume_moves

    include_unused = not options.pod_selector
    return await volume_moves.claims_to_move(client, node, pods, include_unused=include_unused)


async def _offer_moves(client: Client, node: str, pods: list[Any]) -> None:
    """Name the claims that would keep the replacements of these pods from running elsewhere."""
    if not any(name for pod in pods for name in claims.used_by(pod)):
        return
    from holdfast.api.features.volumes import volume_moves

    with contextlib.suppress(ApiError):  # A drain needs no permission to list volumes.
        if stranded := await volume_moves.claims_to_move(client, node, pods, include_unused=False):
            names = ", ".join(map("/".join, stranded[:_NAMED_CLAIMS_MAX]))
            more = ", ..." if len(stranded) > _NAMED_CLAIMS_MAX else ""
            session.WarningPrinter().warn(
                f"the data of these claims stays on node/{node}: {names}{more}. To take it to "
                "other nodes, add --move-volumes"
            )


async def _dry_run(
    client: Client, nodes: list[str], options: drain.DrainOptions, moves_volumes: bool
) -> None:
    by_node = {node: await drain.pods_to_evict(client, node, options) for node in nodes}
    moved: set[tuple[str, str]] = set()
    if moves_volumes:
        for node, pods in by_node.items():
            moved.update(await _claims_to_move(client, node, pods, options))
    for namespace, claim in sorted(moved):
        click.echo(f"moving claim {namespace}/{claim} (server dry run)")
    others = [
        pod
        for pods in by_node.values()
        for pod in pods
        if not any((pod.metadata.namespace, claim) in moved for claim in claims.used_by(pod))
    ]
    await _print_warnings(client, nodes, others)
    for node, pods in by_node.items():
        if not moves_volumes:
            await _offer_moves(client, node, pods)
        for meta in (pod.metadata for pod in pods):
            click.echo(f"evicting pod {meta.namespace}/{meta.name} (server dry run)")
        click.echo(f"node/{node} drained (server dry run)")


async def _print_warnings(client: Client, nodes: list[str], pods: list[Any]) -> None:
    warnings = session.WarningPrinter()
    for text in await drain.capacity_warnings(client, nodes, pods):
        warnings.warn(text)


@dataclass(frozen=True, slots=True)
class _DrainPrinter:
    """A `DrainObserver` that prints to the terminal."""

    node: str
    progress: StatusLine

    def eviction_blocked(self, message: str) -> None:
        self.progress.echo(f"waiting: {message}")

    def pod_evicted(self, namespace: str, name: str) -> None:
        self.progress.echo(f"evicting pod {namespace}/{name}")

    def pod_deleted(self, remaining: int) -> None:
        self.progress.text(f"node/{self.node}: waiting for {remaining} pods to be deleted")
