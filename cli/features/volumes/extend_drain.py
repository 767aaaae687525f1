"""Makes `holdfast drain` move a node's built-in volumes, or warn that they stay."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError
from holdfast.api.objects.storage import claims
from holdfast.cli import session
from holdfast.cli.commands.drain import NodeDrainer
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Node, Pod

_NAMED_CLAIMS_MAX = 5


def register(command: ExtensibleCommand) -> None:
    """Add --move-volumes."""
    command.add_options(
        click.Option(
            ["--move-volumes"],
            is_flag=True,
            help="First move the node's built-in volumes to other nodes, so that their "
            "pods can run there.",
        ),
        after="disable_eviction",
    )
    command.variants.append(_drain)


def _drain(target: ClusterTarget, opts: dict[str, Any]) -> bool:
    drainer = _MovingDrainer(opts) if opts["move_volumes"] else _WarningDrainer(opts)
    drainer.run(target, opts["names"])
    return True


class _WarningDrainer(NodeDrainer):
    """Names the claims that would keep the replacements of the pods from running elsewhere."""

    async def warn(self, client: Client, by_node: dict[str, list[Pod]]) -> None:
        await super().warn(client, by_node)
        for node, pods in by_node.items():
            if not any(name for pod in pods for name in claims.used_by(pod)):
                continue
            with contextlib.suppress(ApiError):  # A drain needs no permission to list volumes.
                if stranded := await _claims_on(client, node, pods, unused=False):
                    names = ", ".join(map("/".join, stranded[:_NAMED_CLAIMS_MAX]))
                    more = ", ..." if len(stranded) > _NAMED_CLAIMS_MAX else ""
                    session.warn(
                        f"the data of these claims stays on node/{node}: {names}{more}. To take "
                        "it to other nodes, add --move-volumes"
                    )


class _MovingDrainer(NodeDrainer):
    """Moves the claims one after the other, and stops at the first that fails."""

    async def drain_all(self, client: Client, nodes: list[Node]) -> None:
        from holdfast.api import drain

        if len(nodes) > 1:  # No volume may move to a node that is drained next.
            for node in nodes:
                await drain.set_unschedulable(client, node, True)
        await super().drain_all(client, nodes)

    async def evict(self, client: Client, node: str, pods: list[Pod]) -> None:
        from holdfast.api import drain
        from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMoveSpec
        from holdfast.cli.features.volumes.volume import move_and_report

        moved: set[tuple[str, str]] = set()
        to_move = await _claims_on(client, node, pods, unused=not self.options.pod_selector)
        for namespace, claim in to_move:
            if (namespace, claim) not in moved:
                click.echo(f"moving claim {namespace}/{claim}")
                spec = VolumeMoveSpec(claimName=claim, force=self.options.force or None)
                move = await move_and_report(client, namespace, spec)
                moved.update((namespace, volume.claimName) for volume in move.status.volumes)
        await super().evict(client, node, await drain.pods_to_evict(client, node, self.options))

    async def preview(self, client: Client, by_node: dict[str, list[Pod]]) -> None:
        moved: set[tuple[str, str]] = set()
        for node, pods in by_node.items():
            moved.update(await _claims_on(client, node, pods, unused=not self.options.pod_selector))
        for namespace, claim in sorted(moved):
            click.echo(f"moving claim {namespace}/{claim} (server dry run)")

        def stays(pod: Pod) -> bool:
            return moved.isdisjoint((pod.metadata.namespace, name) for name in claims.used_by(pod))

        await self.warn(client, {node: [*filter(stays, pods)] for node, pods in by_node.items()})


async def _claims_on(
    client: Client, node: str, pods: list[Pod], *, unused: bool
) -> list[tuple[str, str]]:
    from holdfast.api.features.volumes import volume_moves

    return await volume_moves.claims_to_move(client, node, pods, include_unused=unused)
