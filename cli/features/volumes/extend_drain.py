"""Makes `holdfast drain` move a node's built-in volumes, or warn that they stay."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects.storage import claims
from holdfast.cli.commands.drain import NodeDrainer
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.session import ClusterTarget
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.rpc.v1.move_forecasts_pb2 import PlannedMove

_NAMED_CLAIMS_MAX = 5


def register(command: ExtensibleCommand) -> None:
    """Add --move-volumes."""
    command.add_options(
        click.Option(
            ["--move-volumes"],
            is_flag=True,
            help="Move all of the node's built-in volumes, and not only those of applications.",
        ),
        after="no_move",
    )
    command.variants.append(_drain)


def _drain(target: ClusterTarget, opts: dict[str, Any]) -> bool:
    if opts["move_volumes"] and opts["no_move"]:
        raise click.UsageError("--move-volumes and --no-move cannot be used together")
    _VolumeDrainer(opts).run(target, opts["names"])
    return True


class _VolumeDrainer(NodeDrainer):
    """Moves the claims one group after the other, and stops at the first that fails."""

    def __init__(self, opts: dict[str, Any]) -> None:
        super().__init__(opts)
        self._moves_all: bool = opts["move_volumes"]
        self.moves = self.moves or self._moves_all
        self._planned: list[PlannedMove] = []
        self._staying: dict[str, list[tuple[str, str]]] = {}

    async def plan_volumes(
        self, client: Client, by_node: dict[str, list[Pod]]
    ) -> dict[tuple[str, str], str]:
        from holdfast.api.features.volumes import volume_moves

        found: dict[str, list[tuple[str, str]]] = {}
        with_unused = self.moves and not self.options.pod_selector
        # Without --move-volumes, a drain needs no permission to list volumes.
        with tolerating(*() if self._moves_all else (Reason.FORBIDDEN,)):
            for node, pods in by_node.items():
                if with_unused or any(claims.used_by(pod) for pod in pods):
                    found[node] = await volume_moves.claims_to_move(
                        client, node, pods, include_unused=with_unused
                    )
        if self.moves and (wanted := [key for keys in found.values() for key in keys]):
            forecast = await volume_moves.forecast(
                client, [*by_node], wanted, only_applications=not self._moves_all, force=self._force
            )
            self._refuse_obstacles(forecast)
            self._planned = [each for each in forecast if each.target]
        targets = {(e.namespace, name): e.target for e in self._planned for name in e.claims}
        for node, pods in by_node.items():
            used = {(pod.metadata.namespace, name) for pod in pods for name in claims.used_by(pod)}
            self._staying[node] = sorted(used.intersection(found.get(node, ())) - targets.keys())
        return targets

    @property
    def _force(self) -> bool:
        """Without a selector, each pod of the node has already been found to be evictable."""
        return self.options.force or not self.options.pod_selector

    def _refuse_obstacles(self, forecast: list[PlannedMove]) -> None:
        """The data of a service that may run nowhere else stays, unless all volumes must move."""
        blocked = [e for e in forecast if e.obstacle and (self._moves_all or not e.is_tied)]
        texts = [f"claim {e.namespace}/{e.claims[0]} cannot move: {e.obstacle}" for e in blocked]
        if texts:
            advice = "To leave the data where it is, with its services down, use --no-move"
            listed = "; ".join(phrases.list_first(texts, _NAMED_CLAIMS_MAX))
            raise ApiError(Reason.CONFLICT, f"nothing was changed: {listed}. {advice}")

    def volume_warnings(self) -> list[str]:
        texts = []
        for node, keys in self._staying.items():
            listed = phrases.join_first([*map("/".join, keys)], _NAMED_CLAIMS_MAX)
            advice = "" if self._moves_all else ". To take it to other nodes, add --move-volumes"
            texts += [f"the data of these claims stays on node/{node}: {listed}{advice}"] * bool(
                keys
            )
        return texts

    async def move_volumes(self, client: Client, node: str) -> None:
        from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMoveSpec
        from holdfast.cli.features.volumes.volume import move_and_report

        for planned in (each for each in self._planned if each.source == node):
            click.echo(f"moving claim {planned.namespace}/{planned.claims[0]}")
            spec = VolumeMoveSpec(
                claimName=planned.claims[0], targetNode=planned.target, force=self._force or None
            )
            await move_and_report(client, planned.namespace, spec)
            self.has_changed = True
