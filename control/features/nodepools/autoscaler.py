"""Runs the rounds of node pools on the leader: claims, statuses, growing, and then shrinking."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.nodepools import pools
from holdfast.control.cache.indexes import NODE_AT
from holdfast.control.controllers.updates import event_about
from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.features.nodepools import lifecycle, status
from holdfast.control.features.nodepools.forecast import CapacityForecast
from holdfast.control.features.nodepools.inventory import PoolInventory, inventories, pool_of
from holdfast.control.features.nodepools.machine_data import WATCHED, MachineDataIndex
from holdfast.control.features.nodepools.provisioner import (
    SOURCE,
    MachineProvisioner,
    NodePoolDependencies,
)
from holdfast.control.features.nodepools.scale_down import ScaleDownPlanner
from holdfast.control.features.nodepools.scale_up import ScaleUpPlanner, needs_machine
from holdfast.control.informer import subscribed
from holdfast.control.timeslice import Slices, collect
from holdfast.system.process.side_work import log_failure

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.registry.intents import Intent
    from holdfast.control.scheduler.table import NodeTable

INTERVAL_S = 5.0
PODS_PER_S = 5000
"""A round copies the scheduler's table, so the interval grows with the number of pods."""
EVENTS_MAX = 100
"""The most Events about pods in one round."""
REPEAT_S = 1800
"""How often an unchanged Event is repeated, so that it does not expire."""


async def plan_growth(
    forecast: CapacityForecast, table: NodeTable, candidates: Sequence[PoolInventory]
) -> ScaleUpPlanner:
    """Fill an empty forecast from the scheduler's table, and decide which machines to order."""
    slices, planner = Slices(), ScaleUpPlanner(forecast, candidates)
    pods = (
        pod if not pod.indexed[NODE_AT] and needs_machine(pod.message, forecast.now) else None
        for pod in forecast.cluster.list("pods")
    )
    waiting = await collect(pods, slices)
    if waiting or any(len(each.claims) > each.pool.spec.minSize for each in candidates):
        await collect(forecast.copy(table), slices)
    await collect(planner.run(waiting), slices)
    return planner


class NodeAutoscaler:
    """Keeps all pools during one term. `table` is the scheduler's."""

    def __init__(
        self, deps: NodePoolDependencies, table: NodeTable, rng: np.random.Generator
    ) -> None:
        self._deps = deps
        self._cache = deps.cache
        self._table = table
        self._rng = rng
        self._facts = lifecycle.PoolFacts(deps.cluster_id, MachineDataIndex(deps.cache))
        self._provisioner = MachineProvisioner(deps, self._facts)
        self._explained: set[object] = set()

    async def run(self) -> None:
        """Run for as long as there are pools or claims."""
        with subscribed(self._cache, self._facts.data.update, *WATCHED):
            await collect(self._facts.data.load(), Slices())
            await self._run_rounds()

    async def _run_rounds(self) -> None:
        cache, provisioner = self._cache, self._provisioner
        async with asyncio.TaskGroup() as group:
            listings = TaskDispatcher[tuple[str, int], str](group, provisioner.follow_pool)
            machines = TaskDispatcher[str, str](group, provisioner.follow_claim)
            drains = TaskDispatcher[str, str](group, provisioner.follow_drain)
            while True:
                with log_failure("node pools were not reconciled"):
                    await self._round()
                own = self._own_pools()
                metadata = [each.pool.metadata for each in own]
                listings.sync({(meta.uid, meta.generation): meta.name for meta in metadata})
                claims = [claim.message for each in own for claim in each.claims]
                machines.sync({claim.metadata.uid: claim.metadata.name for claim in claims})
                draining = (c.metadata for c in claims if c.status.phase in pools.LEAVING)
                drains.sync({meta.uid: meta.name for meta in draining})
                for uid in self._facts.listings.keys() - {meta.uid for meta in metadata}:
                    del self._facts.listings[uid]
                if not (cache.count(pools.POOLS) or cache.count(pools.CLAIMS)):
                    return
                await asyncio.sleep(max(INTERVAL_S, cache.count("pods") / PODS_PER_S))

    def _own_pools(self) -> list[PoolInventory]:
        """Leave out the pools of a restored copy, whose machines are the original's (I14)."""
        own_id = self._deps.cluster_id
        return [each for each in inventories(self._cache) if each.pool.status.clusterID == own_id]

    async def _round(self) -> None:
        cache, facts = self._cache, self._facts
        facts.tick(self._deps.clock())
        claims = cache.list(pools.CLAIMS)
        await self._commit(lifecycle.removal(c) for c in claims if not pool_of(cache, c.message))
        for inventory in self._own_pools():
            await self._commit(lifecycle.NodeClaimLifecycle(cache, inventory, facts).run())
        statuses = [status.pool_writes(cache, each, facts) for each in inventories(cache)]
        # Until every provider has answered or failed, the cheapest pool that works is unknown.
        are_listed = all(each.pool.metadata.uid in facts.listings for each in self._own_pools())
        if await self._commit(statuses) and are_listed:
            await self._scale([each for each in inventories(cache) if each.pool.status.conditions])

    async def _scale(self, candidates: list[PoolInventory]) -> None:
        facts, table = self._facts, self._table
        forecast = CapacityForecast(self._cache, self._rng, facts.now, packs=table.packs)
        growth = await plan_growth(forecast, table, candidates)
        if await self._commit(map(growth.writes, candidates)):
            await self._explain(growth)
        await self._commit(ScaleDownPlanner(forecast, facts, self._deps.hold()).run(candidates))

    async def _commit(self, commits: Iterable[list[Intent]]) -> bool:
        slices, is_complete = Slices(), True
        for writes in commits:
            is_complete &= await self._provisioner.commit(writes)
            await slices.pause()
        return is_complete

    async def _explain(self, growth: ScaleUpPlanner) -> None:
        earlier, self._explained = self._explained, set()
        slices, left = Slices(), EVENTS_MAX
        for key, reason, message in growth.explanations():
            await slices.pause()
            if (pod := self._cache.get("pods", *key)) is None:
                continue
            mark = pod.created, message, self._facts.now // REPEAT_S
            if mark not in earlier:
                if (left := left - 1) < 0:
                    continue
                self._deps.record(event_about(SOURCE, pod, reason, message))
            self._explained.add(mark)
