"""`holdfast drain`: cordon nodes and evict their pods in preparation for maintenance.

Pods that fit nowhere else cause only a warning, so that a script can drain the only node. Data and
addresses move only with consent, because a script may drain a node for a minute's work. Everything
that can refuse a drain comes before its first change.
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
from holdfast.system.text import escapes, phrases

if TYPE_CHECKING:
    from holdfast.api.bulk.drain_plans import DrainPlan
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Node, Pod, Service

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
    help="Also evict pods with emptyDir volumes, whose data is lost, and do not ask. The pods of"
    " applications need no flag.",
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
@click.option(
    "--no-move",
    is_flag=True,
    help="Leave the volumes and published ports of applications on the node, for a short stop.",
)
@confirmation.yes_flag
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

    The command says which services pause and which ports change their address, and asks once. It
    then cordons each node, moves the volumes and published ports of applications, and evicts the
    pods as fast as their disruption budgets allow. A Deployment that has no ready pod elsewhere
    first starts on another node, if it may run twice. The drain also waits until replicated volumes
    would keep working without the node. If it does not ask, it moves things only with --yes.
    """
    NodeDrainer(opts).run(target, names)


class NodeDrainer:
    """One run of the command. A variant overrides the steps that concern volumes."""

    def __init__(self, opts: dict[str, Any]) -> None:
        from holdfast.api import drain

        self._opts = opts
        self._asks = confirmation.can_ask() and not (opts["yes"] or opts["delete_emptydir_data"])
        self._is_dry = opts["dry_run"] != "none"
        self.moves: bool = (self._asks or opts["yes"]) and not opts["no_move"]
        """Whether the volumes and ports of applications leave the nodes."""
        self.has_changed = False
        """Whether anything but a cordon has been done."""
        self.options = drain.DrainOptions(
            pod_selector=opts["pod_selector"],
            force=opts["force"],
            delete_emptydir_data=opts["delete_emptydir_data"],
            ignore_daemonsets=opts["ignore_daemonsets"],
            grace_period_s=None if opts["grace_period"] < 0 else opts["grace_period"],
            disable_eviction=opts["disable_eviction"],
            ends_commands=self._asks or opts["yes"],
        )

    def run(self, target: ClusterTarget, names: tuple[str, ...]) -> None:
        """Drain the named or selected nodes, or print what that would do."""
        from holdfast.api import drain

        async def work(client: Client) -> None:
            nodes = await node_args.resolve_nodes(client, names, self._opts["selector"])
            chosen = [node.metadata.name for node in nodes]
            by_node = {n: await drain.pods_to_evict(client, n, self.options) for n in chosen}
            plan = await self._announce(client, by_node)
            if self._is_dry:
                _print_dry_run(by_node, plan)
            else:
                await self._drain_all(client, nodes, plan)

        session.run(target, work, "kubectl-drain")

    async def plan_volumes(
        self,
        client: Client,  # noqa: ARG002
        by_node: dict[str, list[Pod]],  # noqa: ARG002
    ) -> dict[tuple[str, str], str]:
        """Return the node to which each claim will move. Raises ApiError to refuse the drain."""
        return {}

    def volume_warnings(self) -> list[str]:
        """Return a sentence for each node that keeps data which its pods need."""
        return []

    async def move_volumes(self, client: Client, node: str) -> None:
        """Move the planned claims of a cordoned node. Raises ApiError."""

    async def _announce(self, client: Client, by_node: dict[str, list[Pod]]) -> DrainPlan:
        """Print what the drain will do, and return if the user wants that."""
        from holdfast.api import drain

        nodes, pods = [*by_node], [pod for own in by_node.values() for pod in own]
        targets = await self.plan_volumes(client, by_node)
        plan, stranded = await drain.plan(client, nodes, pods, self.options, targets)
        gates = await drain.gate_warnings(client, nodes, self.options, is_dry_run=self._is_dry)
        files = "" if self.options.delete_emptydir_data else _lost_files(pods)
        staying, ports = self.volume_warnings(), plan.port_warnings(moves_ports=self.moves)
        for text in filter(None, (*gates, files, *stranded, *staying, *ports)):
            session.warn(escapes.printable(text))
        if lines := [*plan.lines(moves_ports=self.moves)]:
            click.echo(f"Plan for {phrases.join_first(nodes, _NAMED_MAX)}:")
            click.echo("\n".join(f"  {escapes.printable(line)}" for line in lines))
        if self._is_dry:
            return plan
        if self._asks and (lines or files):
            confirmation.confirm("Drain?", yes=False, action="drain")
        # A script that was refused for an emptyDir must not take a database down instead.
        is_agreed = self.moves or self._opts["no_move"] or self.options.delete_emptydir_data
        if staying and not is_agreed and any(map(drain.uses_empty_dir, pods)):
            action = "move the volumes of applications, or --no-move to leave them"
            confirmation.confirm("Drain?", yes=False, action=action)
        return plan

    async def _drain_all(self, client: Client, nodes: list[Node], plan: DrainPlan) -> None:
        """Drain the nodes one after the other. Raises ApiError."""
        cordoned: list[Node] = []
        try:
            for node in nodes:
                # Nothing may move to a node that is drained next.
                for each in nodes if plan.targets or (self.moves and plan.ports) else [node]:
                    if each not in cordoned:
                        await cordon.set_unschedulable(client, each, True)
                        cordoned.append(each)
                await self._drain(client, node.metadata.name, plan)
        except ApiError as error:
            if not self.has_changed and error.reason is not Reason.TIMEOUT:
                for node in (each for each in cordoned if not each.spec.unschedulable):
                    current = await client.get("nodes", node.metadata.name)
                    await cordon.set_unschedulable(client, current, False)
            raise

    async def _drain(self, client: Client, name: str, plan: DrainPlan) -> None:
        from holdfast.api import drain

        timeout_s = self._opts["timeout"]
        gates = drain.gated(client, name, self.options, lambda t: click.echo(f"waiting: {t}"))
        try:
            async with concurrency.timeout(timeout_s or None), gates:
                await self.move_volumes(client, name)
                pods = await drain.pods_to_evict(client, name, self.options)
                self.has_changed = True
                text = f"node/{name}: waiting for {len(pods)} pods to be deleted"
                async with StatusLine(text) as line:
                    await drain.evict_pods(client, pods, self.options, _DrainPrinter(name, line))
                await _move_ports(client, name, plan.movable_ports if self.moves else [])
        except TimeoutError:
            message = f"node/{name} was not drained within {timeout_s:g} s"
            raise ApiError(Reason.TIMEOUT, message) from None
        click.echo(f"node/{name} drained")


def _lost_files(pods: list[Pod]) -> str:
    from holdfast.api.objects import run_states

    losing = (
        pod.metadata for pod in filter(run_states.keeps_files, pods) if run_states.has_run(pod)
    )
    listed = phrases.join_first([f"{meta.namespace}/{meta.name}" for meta in losing], _NAMED_MAX)
    return listed and (
        f"these pods of Compose services lose the files outside their volumes: {listed}. With"
        " `holdfast reboot`, those that cannot move keep them"
    )


async def _move_ports(client: Client, node: str, services: list[Service]) -> None:
    from holdfast.api.bulk import drain_plans, port_moves
    from holdfast.api.objects import machine_ports

    for service in (each for each in services if node in machine_ports.lasting_nodes(each)):
        moved, title = (
            await port_moves.move(client, service),
            drain_plans.title_of(service.metadata),
        )
        if node in machine_ports.lasting_nodes(moved):
            session.warn(f"the ports of {title} move as soon as another node runs it")
        else:
            click.echo(f"{title} is now published at {port_moves.describe(moved)}")


def _print_dry_run(by_node: dict[str, list[Pod]], plan: DrainPlan) -> None:
    for namespace, claim in sorted(plan.targets):
        click.echo(f"moving claim {namespace}/{claim} (server dry run)")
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
