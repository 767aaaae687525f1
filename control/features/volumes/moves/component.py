"""The leader's component for VolumeMoves. It loads and watches nothing until one exists."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.volumes import moves
from holdfast.api.objects.storage import claims
from holdfast.control.informer import wait_until
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.cache import Cache
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry
    from holdfast.control.scheduler.table import NodeTable
    from holdfast.control.sessions.streams import StreamBroker


class MoveDependencies(NamedTuple):
    """What moves need from the leader."""

    cache: Cache
    registry: Registry
    streams: StreamBroker
    clock: Callable[[], float]
    """Returns Unix seconds."""
    recorder: EventRecorder
    table: NodeTable
    """The scheduler's table, which is only read."""
    rng: np.random.Generator


async def run_moves(dependencies: MoveDependencies, term: int) -> None:
    """Carry out all moves until cancelled."""
    cache = dependencies.cache
    helpers = cache.list(claims.CLAIMS, "kube-system")
    has_helper = any(entry.key.name.startswith(claims.MOVE_HELPER_PREFIX) for entry in helpers)
    if not has_helper and not await _has_held_volume(cache):
        await wait_until(cache, lambda: cache.count(moves.RESOURCE), moves.RESOURCE)
    from holdfast.control.features.volumes.moves.dispatcher import MoveDispatcher

    await MoveDispatcher(dependencies).run(term)


async def _has_held_volume(cache: Cache) -> bool:
    slices = Slices()
    for entry in cache.list(claims.VOLUMES):
        await slices.pause()
        if claims.holding_move(entry.message):
            return True
    return False
