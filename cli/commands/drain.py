"""`holdfast drain`: cordon nodes and evict their pods in preparation for maintenance.

Pods that fit nowhere else cause only a warning, so that a script can drain the only node.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.cli import completers, confirmation, session
from holdfast.cli.commands import cordon
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.input import node_args
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.process import concurrency
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Node, Pod

_NAMED_MAX = 5


@click.command("drain", cls=ExtensibleCommand)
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
    help="Also evict pods with emptyDir volumes, whose data is lost, and do not ask about the files"
    " that Compose services have outside their volumes.",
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
    help="Delete pods instead of evicting them, which bypasses PodDisruptionBudgets and does not"
    " wait for the storage pool.",
)
@duration_option(
    "--timeout", default="0s", help="How long to wait before giving up. 0s means no limit."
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
    deleted. A Deployment that has no ready pod elsewhere first starts on another node. The drain
    also waits until replicated volumes would keep working without the node.
    """
    NodeDrainer(opts).run(target, names)


class NodeDrainer:
    """One run of the command. A variant overrides the steps that it changes."""

    def __init__(self, opts: dict[str, Any]) -> None:
        from holdfast.api import drain

        self._opts = opts
        self.options = drain.DrainOptions(
            pod_selector=opts["pod_selector"],
            force=opts["force"],
            delete_emptydir_data=opts["delete_emptydir_data"],
            ignore_daemonsets=opts["ignore_daemonsets"],
            grace_period_s=None if opts["grace_period"] < 0 else opts["grace_period"],
            disable_eviction=opts["disable_eviction"],
        )

    def run(self, target: ClusterTarget, names: tuple[str, ...]) -> None:
        """Drain the named or selected nodes, or print what that would do."""
        from holdfast.api import drain

        async def work(client: Client) -> None:
            nodes = await node_args.resolve_nodes(client, names, self._opts["selector"])
            chosen = [node.metadata.name for node in nodes]
            is_dry = self._opts["dry_run"] != "none"
            for text in await drain.gate_warnings(client, chosen, self.options, is_dry_run=is_dry):
                session.warn(text)
            if not self.options.delete_emptydir_data:
                await self._confirm_loss_of_files(client, chosen, is_dry=is_dry)
            if is_dry:
                await self._dry_run(client, chosen)
            else:
                await self.drain_all(client, nodes)

        session.run(target, work, "kubectl-drain")

    async def drain_all(self, client: Client, nodes: list[Node]) -> None:
        """Drain the nodes one after the other. Raises ApiError."""
        from holdfast.api import drain

        for node in nodes:
            name, timeout_s = node.metadata.name, self._opts["timeout"]
            await cordon.set_unschedulable(client, node, True)
            gates = drain.gated(client, name, self.options, lambda t: click.echo(f"waiting: {t}"))
            try:
                async with concurrency.timeout(timeout_s or None), gates:
                    pods = await drain.pods_to_evict(client, name, self.options)
                    await self.evict(client, name, pods)
            except TimeoutError:
                message = f"node/{name} was not drained within {timeout_s:g} s"
                raise ApiError(Reason.TIMEOUT, message) from None
            click.echo(f"node/{name} drained")

    async def evict(self, client: Client, node: str, pods: list[Pod]) -> None:
        """Evict the pods of a cordoned node, and wait until they are deleted. Raises ApiError."""
        from holdfast.api import drain

        await self.warn(client, {node: pods})
        async with StatusLine(f"node/{node}: waiting for {len(pods)} pods to be deleted") as line:
            await drain.evict_pods(client, pods, self.options, _DrainPrinter(node, line))

    async def warn(self, client: Client, by_node: dict[str, list[Pod]]) -> None:
        """Warn about the pods that no other node can take."""
        from holdfast.api import drain

        warnings = session.WarningPrinter()
        evicted = [pod for pods in by_node.values() for pod in pods]
        for text in await drain.capacity_warnings(client, list(by_node), evicted):
            warnings.warn(text)

    async def preview(self, client: Client, by_node: dict[str, list[Pod]]) -> None:
        """Print what a dry run shows before it lists the pods."""
        await self.warn(client, by_node)

    async def _confirm_loss_of_files(
        self, client: Client, nodes: list[str], *, is_dry: bool
    ) -> None:
        """Ask in a terminal. A script is only warned, because a drain exists to remove pods."""
        from holdfast.api.objects import run_states

        names = []
        for node in nodes:
            fields, labels = f"spec.nodeName={node}", self.options.pod_selector
            pods = (await client.list("pods", fields=fields, labels=labels)).objects
            names += [
                f"{pod.metadata.namespace}/{pod.metadata.name}"
                for pod in filter(run_states.keeps_files, pods)
                if run_states.has_run(pod)
            ]
        if not names:
            return
        session.warn(
            f"these pods of Compose services lose the files outside their volumes:"
            f" {phrases.join_first(names, _NAMED_MAX)}. With `holdfast reboot`, those that cannot"
            " move keep them"
        )
        confirmation.confirm("Drain?", yes=is_dry or not confirmation.can_ask(), action="drain")

    async def _dry_run(self, client: Client, nodes: list[str]) -> None:
        from holdfast.api import drain

        by_node = {node: await drain.pods_to_evict(client, node, self.options) for node in nodes}
        await self.preview(client, by_node)
        for node, pods in by_node.items():
            for meta in (pod.metadata for pod in pods):
                click.echo(f"evicting pod {meta.namespace}/{meta.name} (server dry run)")
            click.echo(f"node/{node} drained (server dry run)")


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
