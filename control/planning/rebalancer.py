"""The automatic rebalancer: moves a few pods to emptier nodes every minute.

It does what `holdfast rebalance` would, so nodes that have joined or returned fill up by
themselves. A move starts when the pod gets the label `LEAVING`: its ReplicaSet then creates a
replacement, and deletes the pod once that is available. Scaling the ReplicaSet up and down instead
could leave the wrong count after an interruption. The start time is recorded on the pod too, so the
next leader can continue the move. If the replacement does not become ready in time, the pod stays
and is not tried again for a while.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

import structlog

from holdfast.api import identity
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects.labels import LEAVING
from holdfast.control.planning import rebalancing
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.registry import Registry
    from holdfast.control.scheduler.table import NodeTable, PodKey

SINCE = "holdfast.dev/leaving-since"
"""The annotation with the Unix time at which the rebalancer started to move a pod.

Pods that somebody else labelled as leaving do not have it, and are left alone.
"""
EVERY_S = 60.0
"""The interval between two rebalancing rounds."""
READY_S = 120.0
"""How long a moved pod's replacement may take to become ready."""
RETRY_AFTER_S = 3600.0
"""How long after the start of a failed move the pod is not tried again."""
WRITER = identity.for_controller("rebalancer")

log = structlog.get_logger()


class Rebalancer:
    """Moves pods during one leader term. `clock` returns Unix seconds.

    `per_minute` limits both the moves in progress and the moves started per minute.
    """

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        table: NodeTable,
        rng: np.random.Generator,
        clock: Callable[[], float],
        per_minute: int,
    ) -> None:
        self._cache = cache
        self._registry = registry
        self._table = table
        self._rng = rng
        self._clock = clock
        self._per_minute = per_minute

    async def run(self, term: int) -> None:
        """Run a round every minute until cancelled."""
        while True:
            await asyncio.sleep(EVERY_S)
            await self.run_once(term)

    async def run_once(self, term: int = 0) -> None:
        """Cancel the moves that have timed out, and start new ones.

        Pods of all namespaces may be moved. The built-in `bool` serves as the namespace filter of
        `plan_moves`, because it is true for every namespace name.
        """
        now, slices = self._clock(), Slices()
        moving, writes = 0, []
        excluded: set[PodKey] = set()
        for entry in self._cache.list("pods"):
            await slices.pause()  # yields to the event loop once a time slice is used up
            leaving_since = _leaving_since(entry.message)
            if leaving_since is None:
                continue
            if LEAVING not in entry.message.metadata.labels:
                if now < leaving_since + RETRY_AFTER_S:
                    excluded.add(entry.key[1:])
            elif now < leaving_since + READY_S:
                moving += 1
            else:
                excluded.add(entry.key[1:])
                writes.append(_set_leaving(entry, None))
        if (budget := self._per_minute - moving) > 0:
            reply = await rebalancing.plan_moves(
                self._cache, self._table, self._rng, budget, bool, excluded
            )
            for move in reply.moves:
                if pod_entry := self._cache.get("pods", move.namespace, move.pod):
                    log.info("moving a pod", pod=move.pod, source=move.source, target=move.target)
                    writes.append(_set_leaving(pod_entry, now))
        for result in await self._registry.commit(writes, WRITER, term=term):
            if isinstance(result, ApiError):  # the pod changed or is gone; retry next round
                log.info("retrying later", what="move a pod", why=str(result))


def _leaving_since(pod: core.Pod) -> float | None:
    text = pod.metadata.annotations.get(SINCE, "")
    return float(text) if text.isdecimal() else None


def _set_leaving(entry: CacheEntry, leaving_since: float | None) -> Intent:
    """Return the write that starts a move at `leaving_since`, or cancels it if that is None.

    A cancelled move keeps its annotation, which prevents an early retry.
    """
    changed: core.Pod = entry.copy_message()
    if leaving_since is None:
        changed.metadata.labels.pop(LEAVING)
    else:
        changed.metadata.labels[LEAVING] = "true"
        changed.metadata.annotations[SINCE] = str(int(leaving_since))
    return Intent(IntentVerb.UPDATE, "pods", *entry.key[1:], changed)
