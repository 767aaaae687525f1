"""Lets pools grow in `holdfast plan`, where a machine is ready at once, and reports the cost."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from holdfast.api.features.nodepools import pools
from holdfast.api.features.nodepools.pools import NodeClaimPhase, NodePoolReason
from holdfast.api.objects import cost
from holdfast.api.objects.storage import csi
from holdfast.api.storage.v1.storage_pb2 import CSINode
from holdfast.control.features.nodepools import lifecycle
from holdfast.control.features.nodepools.autoscaler import INTERVAL_S, plan_growth
from holdfast.control.features.nodepools.forecast import CapacityForecast
from holdfast.control.features.nodepools.inventory import (
    IDENTITY,
    OBSTACLES,
    PoolInventory,
    inventories,
)
from holdfast.control.features.nodepools.machine_data import MachineDataIndex
from holdfast.control.informer import subscribed, wait_until
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.simulation.hooks import PlanCluster, PlanHooks, SimulatedChange
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.text.phrases import format_count


def register(hooks: PlanHooks) -> None:
    """Add the simulated pools and their remarks."""
    hooks.components.append(_simulate)
    hooks.reports.append(lambda change: change.reply.remarks.extend(_remarks(change)))


async def _simulate(cluster: PlanCluster) -> None:
    cache, table, changed = cluster.cache, cluster.node_table, asyncio.Event()
    await wait_until(cache, lambda: cache.count(pools.POOLS), pools.POOLS)
    with subscribed(cache, lambda _: changed.set(), pools.POOLS, pools.CLAIMS, "pods"):
        while True:
            changed.clear()
            await asyncio.sleep(INTERVAL_S)
            candidates = inventories(cache)
            forecast = CapacityForecast(cache, cluster.rng, cluster.clock(), packs=table.packs)
            growth = await plan_growth(forecast, table, candidates)
            for writes in filter(None, map(growth.writes, candidates)):
                await cluster.registry.commit(writes, IDENTITY, atomic=True)
            await cluster.registry.commit([*_joins(forecast)], IDENTITY)
            await changed.wait()


def _joins(forecast: CapacityForecast) -> Iterator[Intent]:
    for name, (node, drivers) in forecast.expected.items():
        claim = forecast.cluster.get(pools.CLAIMS, "", name)
        if claim and claim.message.status.phase in pools.STARTING:
            yield lifecycle.transition(claim, NodeClaimPhase.RUNNING, forecast.now)
            if forecast.cluster.get("nodes", "", name):
                yield Intent(IntentVerb.DELETE, "nodes", "", name)
            yield Intent(IntentVerb.CREATE, "nodes", "", name, node)
            yield Intent(IntentVerb.CREATE, csi.NODES, "", name, CSINode(spec=drivers.spec))


def _remarks(change: SimulatedChange) -> Iterator[str]:
    context = change.context
    for inventory in inventories(context.cluster):
        subject, may_read = f"nodepool/{inventory.name}", context.may_read(*inventory.entry.key)
        if added := sum(claim.created > change.start_revision for claim in inventory.claims):
            rate = cost.Rate(added * inventory.price.amount_per_hour, inventory.price.currency)
            price = f", at {cost.format_hourly_and_monthly(rate)}" if may_read else ""
            yield f"{subject}: this adds {format_count(added, 'machine')}{price}"
        obstacle = inventory.growth_obstacle()
        if obstacle and change.reply.waiting and inventory.pool.status.blockedPods:
            yield f"{subject}: it would grow no further, because {OBSTACLES[obstacle]}"
        if may_read and inventory.fault() is not NodePoolReason.RESTORED:
            yield from (f"{subject}: {text}" for text in _removals(change, inventory))


def _machine_data(context: DiagnosisContext) -> MachineDataIndex:
    data = MachineDataIndex(context.cluster)
    for _ in data.load():
        pass
    return data


def _removals(change: SimulatedChange, inventory: PoolInventory) -> Iterator[str]:
    written = {tuple(key) for key in change.written}
    is_deleted = inventory.entry.key in written and inventory.entry.is_deleting
    released = [
        claim.key.name
        for claim in inventory.claims
        if is_deleted or (claim.key in written and claim.is_deleting)
    ]
    if released:
        data = change.context.once(_machine_data)
        kept = sum(bool(data.reason(name)) for name in released)
        yield f"this drains and deletes {format_count(len(released) - kept, 'machine')}"
        if kept:
            yield f"{format_count(kept, 'machine')} with data would stay until that is moved"
    elif inventory.entry.key in written and inventory.exceeded_limit():
        yield "machines would be drained and deleted until it is within its limits"
