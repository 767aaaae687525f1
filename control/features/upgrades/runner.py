"""Writes the steps of the latest ClusterUpgrade, on the leader, and retires the earlier ones."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api import identity
from holdfast.api.errors import ApiError
from holdfast.api.features.machines import machines
from holdfast.api.features.upgrades import upgrades
from holdfast.api.features.upgrades.upgrades import RESOURCE, UpgradeAction
from holdfast.api.objects.storage import replicated
from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade
from holdfast.control.features.upgrades import steps
from holdfast.control.informer import subscribed
from holdfast.control.registry.intents import Intent
from holdfast.control.store import formats
from holdfast.control.store.engine import StoreError
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.cluster.manager import ControlManager

IDENTITY = identity.for_controller("upgrade")
KEPT_MAX = 10
"""How many ClusterUpgrades are kept."""
ACTIVE_INTERVAL_S = 1.0
RESTING_INTERVAL_S = 30.0

log = structlog.get_logger()


async def run_upgrades(manager: ControlManager, term: int) -> None:
    """Take steps until all upgrades are closed. The next step repeats a write that failed."""
    cache, changed = manager.cache, asyncio.Event()
    with subscribed(cache, lambda _: changed.set(), RESOURCE):
        while not all(upgrades.is_closed(entry.message) for entry in cache.list(RESOURCE)):
            changed.clear()
            entries = sorted(
                cache.list(RESOURCE), key=lambda each: upgrades.number_of(each.message)
            )
            try:
                if retirements := list(_retirements(entries)):
                    await manager.registry.commit(retirements, IDENTITY, term=term)
                await _take_step(manager, entries[-1], term)
            except (ApiError, StoreError) as error:
                log.info("upgrade step not written", why=str(error))
            is_active = upgrades.is_active(entries[-1].message)
            await wait_for_event(changed, ACTIVE_INTERVAL_S if is_active else RESTING_INTERVAL_S)


def _retirements(entries: Sequence[CacheEntry[ClusterUpgrade]]) -> Iterator[Intent]:
    yield from map(Intent.deletion_of, entries[:-KEPT_MAX])
    for entry in entries[-KEPT_MAX:-1]:
        if not upgrades.is_closed(entry.message):
            status = steps.superseded(entry.message, entries[-1].key.name)
            yield Intent.status_of(RESOURCE, entry.message, status)


async def _take_step(manager: ControlManager, entry: CacheEntry[ClusterUpgrade], term: int) -> None:
    cache, upgrade = manager.cache, entry.message
    cluster_id, is_active = manager.engine.status().cluster_id, upgrades.is_active(upgrade)
    is_finishing = is_active and upgrade.spec.action == UpgradeAction.FINISH
    if is_finishing and upgrade.spec.clusterID == cluster_id:
        await manager.format_upgrader.raise_now(term)
    leads = {each.member.name: each.leads for each in manager.group.members()}
    by_name = {
        each.key.name: each
        for each in cache.list(machines.RESOURCE)
        if is_active or each.key.name in leads
    }
    facts = steps.UpgradeFacts(
        cluster_id,
        formats.in_view(cache),
        next(filter(leads.get, leads), ""),
        [each.message for each in by_name.values()],
        [each.message for each in cache.list("nodes")] if is_active else (),
        manager.clock(),
    )
    pool = cache.get(*replicated.POOL_KEY)
    # With thousands of machines, the decision takes longer than one slice of the event loop.
    step = await asyncio.to_thread(steps.next_step, upgrade, facts, pool.message if pool else None)
    if step.status == upgrade.status and not step.requests:
        return
    intents = [Intent.update_of(entry, ClusterUpgrade(status=step.status), "status")]
    for name, request in step.requests.items():
        machine = by_name[name].copy_message()
        machine.spec.ClearField("request")
        if request is not None:
            machine.spec.request.CopyFrom(request)
        intents.append(Intent.update_of(by_name[name], machine))
    result, *_ = await manager.registry.commit(intents, IDENTITY, term=term, atomic=True)
    if isinstance(result, ApiError):
        raise result
    log.info("upgrade", name=entry.key.name, phase=step.status.phase, message=step.status.message)
