"""Create VolumeMoves and follow them, and find the built-in volumes that a drain would strand.

The module prints nothing, so any client of the API can use it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.bulk.object_watch import follow_created
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.volumes import moves
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, directories
from holdfast.api.rpc.v1.move_forecasts_pb2 import MoveForecast, MoveForecastRequest, PlannedMove
from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove, VolumeMoveSpec

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1 import core_pb2 as core

TTL_S = 3600
"""How long the moves that `start` creates are kept after they have finished."""


async def start(client: Client, namespace: str, spec: VolumeMoveSpec) -> VolumeMove:
    """Create a move, named after its claim. Raises ApiError."""
    move = VolumeMove(spec=spec)
    move.spec.ttlSecondsAfterFinished = TTL_S
    move.metadata.generateName = f"{spec.claimName[:50].rstrip('.-')}-"
    return await client.create(moves.RESOURCE, move, namespace)


async def follow(
    client: Client, created: VolumeMove, on_change: Callable[[VolumeMove], None]
) -> VolumeMove:
    """Return a move once it has ended and its cleanup is done or blocked.

    Raises ApiError unless it has succeeded.
    """

    def is_done(move: VolumeMove) -> bool:
        on_change(move)
        return _has_settled(move)

    if (move := await follow_created(client, moves.RESOURCE, created, is_done)) is None:
        raise ApiError(Reason.NOT_FOUND, f'the move "{created.metadata.name}" was deleted')
    return _require_success(move)


def _has_settled(move: VolumeMove) -> bool:
    return moves.is_finished(move) and (not move.status.step or bool(moves.waiting_message(move)))


def _require_success(move: VolumeMove) -> VolumeMove:
    if move.status.phase != moves.MovePhase.SUCCEEDED:
        message = f'claim "{move.spec.claimName}" was not moved: {move.status.message}'
        raise ApiError(Reason.BAD_REQUEST, message)
    return move


async def forecast(
    client: Client,
    nodes: Sequence[str],
    wanted: Iterable[tuple[str, str]],
    *,
    only_applications: bool,
    force: bool,
) -> list[PlannedMove]:
    """Return where some claims would go if they left these nodes. Raises ApiError."""
    request = MoveForecastRequest(
        nodes=nodes, claims=map("/".join, wanted), only_applications=only_applications, force=force
    )
    reply = await client.unary(f"/{moves.SERVICE}/Forecast", request, MoveForecast.FromString)
    return [*reply.moves]


async def claims_to_move(
    client: Client, node: str, leaving: Iterable[core.Pod], *, include_unused: bool
) -> list[tuple[str, str]]:
    """Return the namespace and name of the claims with built-in volumes that must leave a node.

    Those are the claims of the pods in `leaving` and, with `include_unused`, those that no pod on
    the node uses. A claim that a remaining pod uses stays. Raises ApiError.
    """
    volumes = (await client.list(claims.VOLUMES, fields=f"spec.nodeName={node}")).objects
    on_node = {
        (volume.spec.claimRef.namespace, volume.spec.claimRef.name)
        for volume in volumes
        if claims.is_builtin(volume)
        and volume.status.phase == "Bound"
        and directories.state(volume, []) is directories.DirectoryState.CREATED
    }
    if not on_node:
        return []
    leaving_uids = {pod.metadata.uid for pod in leaving}
    wanted, staying = set(on_node if include_unused else ()), set()
    for pod in (await client.list("pods", fields=f"spec.nodeName={node}")).objects:
        is_leaving = pod.metadata.uid in leaving_uids
        for volume in filter(claims.is_claim, pod.spec.volumes):
            key = (pod.metadata.namespace, claims.name_of(pod, volume))
            if volume.volumeSource.HasField("ephemeral"):
                staying.add(key)
            elif is_leaving:
                wanted.add(key)
            elif readiness.pod_active(pod):
                staying.add(key)
    return sorted((wanted & on_node) - staying)
