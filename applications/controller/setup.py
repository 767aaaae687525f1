"""Adds the gRPC service Applications, and the migration, which is loaded only when it is needed."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.objects import old_releases
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.applications.controller.machine_report import MachineReporter
from holdfast.applications.controller.migration import leftovers
from holdfast.applications.controller.plan_service import PlanService
from holdfast.applications.controller.report_service import ReportService
from holdfast.applications.model.kinds import APPLICATIONS
from holdfast.applications.model.reports import SERVICE
from holdfast.control.informer import subscribed
from holdfast.control.rpc.planning import PlanningService
from holdfast.control.store import formats
from holdfast.control.store.engine import StoreError
from holdfast.system.process import imports
from holdfast.system.process.backoff import next_backoff_s
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.applications.controller.migration.migrator import ApplicationMigrator
    from holdfast.control.cache import Cache, CacheUpdate
    from holdfast.control.cluster.manager import ControlManager, LeaderTerm, RpcGuards

RETRY_FIRST_S, RETRY_MAX_S = 1.0, 300.0
"""The delays after which a namespace in which something is left is migrated again."""


def register(manager: ControlManager) -> None:
    """Serve plans and reports. Migrate when format 13 begins, and when a namespace needs it."""
    manager.hooks.services.append(partial(_services, manager))
    manager.hooks.migrations[formats.APPLICATIONS] = partial(_migrate_all, manager)
    manager.hooks.leader_components["application-migration"] = partial(_lead, manager)


def _services(manager: ControlManager, rpc: RpcGuards) -> list[ServiceHandler]:
    cache = manager.cache
    why = PlanningService(manager.planner, cache, *rpc).why
    machines = MachineReporter(cache, manager.planner, manager.group.members, bool(manager.peers))
    reports = ReportService(cache, rpc, why, manager.engine.barrier, manager.clock, machines)
    methods = {"Plan": PlanService(cache, rpc).handler(), "Report": reports.handler()}
    return [ServiceHandler(SERVICE, methods)]


async def _migrator(manager: ControlManager) -> ApplicationMigrator:
    await imports.preload("holdfast.applications.controller.migration.migrator")
    from holdfast.applications.controller.migration.migrator import ApplicationMigrator

    return ApplicationMigrator(manager.engine, manager.registry, manager.cache, manager.clock)


async def _migrate_all(manager: ControlManager, term: int) -> None:
    await (await _migrator(manager)).migrate_all(term)


async def _lead(manager: ControlManager, term: LeaderTerm) -> None:
    cache, woken, delay_s = manager.cache, asyncio.Event(), 0.0

    def notice(updates: Sequence[CacheUpdate]) -> None:
        if any(_is_relevant(cache, update) for update in updates):
            woken.set()

    with subscribed(cache, notice, "secrets", APPLICATIONS, formats.PENDING, formats.KEY.resource):
        while True:
            woken.clear()
            for namespace in _due(cache):
                with contextlib.suppress(StoreError):  # It is still due then.
                    await (await _migrator(manager)).migrate(namespace, term.number)
            delay_s = next_backoff_s(delay_s, RETRY_FIRST_S, RETRY_MAX_S) if _due(cache) else 0.0
            await wait_for_event(woken, delay_s or None)


def _is_relevant(cache: Cache, update: CacheUpdate) -> bool:
    resource, namespace, name = update.entry.key
    if resource == APPLICATIONS:
        return update.old is None and cache.get(*leftovers.key_of(namespace)) is not None
    return resource != "secrets" or (name == old_releases.REQUEST and update.new is not None)


def _due(cache: Cache) -> list[str]:
    """Return the namespaces in which something is left, or into which a restore has written."""
    if not formats.is_migrated(cache, formats.APPLICATIONS):
        return []
    requests = cache.candidates("secrets", "", {"metadata.name": old_releases.REQUEST})
    left = {entry.key.name for entry in cache.list(leftovers.RESOURCE)}
    asked = (entry for entry in requests if entry.message.type == old_releases.REQUEST_TYPE)
    return sorted(left | {entry.key.namespace for entry in asked if not entry.is_deleting})
