"""Carries out the steps that `reboots` decides, on the leader. It is loaded at the first reboot."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api import drain
from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.features.machines import machines
from holdfast.api.features.volumes import moves
from holdfast.api.objects.events import EventSource
from holdfast.control.controllers.updates import event_about
from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.features.machines.reboots import RebootFacts, RebootPlanner, RebootStep
from holdfast.control.features.machines.tracker import IDENTITY, MachineTracker
from holdfast.control.store.engine import StoreError
from holdfast.control.store.replicated.members import successor

if TYPE_CHECKING:
    from holdfast.control.cluster.manager import ControlManager, LeaderTerm
    from holdfast.control.registry.intents import Intent

INTERVAL_S = 1.0
RETRY_S = 5.0
_SOURCE = EventSource("machine-controller")

log = structlog.get_logger()


class MachineRebooter:
    """Reboots machines during one term. Each of `holds` returns why none may start, or ""."""

    def __init__(
        self,
        manager: ControlManager,
        term: LeaderTerm,
        tracker: MachineTracker,
        holds: Sequence[Callable[[], str]],
    ) -> None:
        self._manager = manager
        self._term = term
        self._tracker = tracker
        self._holds = (*holds, self._running_transfer)
        self._step = RebootStep()

    async def run(self) -> None:
        """Run for as long as any machine has to do with a reboot."""
        manager, tracker = self._manager, self._tracker
        names = {each.member.id: each.member.name for each in manager.group.members()}
        name = names.get(manager.group.member, "")
        async with asyncio.TaskGroup() as group:
            evictions = TaskDispatcher[bool, bool](group, self._evict)
            while tracker.has_reboots.is_set():
                facts = RebootFacts(
                    name,
                    manager.peers,
                    tracker.silent_control_nodes(),
                    next(filter(None, (hold() for hold in self._holds)), ""),
                )
                step = self._step = RebootPlanner(manager.cache, facts, manager.clock()).next_step()
                forced = step.ignores_budgets
                evictions.sync({forced: forced} if step.evictions else {})
                if step.writes and await self._commit(step.writes):
                    continue
                if step.hands_over:
                    await self._hand_over()
                await asyncio.sleep(max(INTERVAL_S, tracker.interval_s() / 10))
            evictions.sync({})

    def _running_transfer(self) -> str:
        """Name a backup or a volume move that a reboot would interrupt."""
        cache = self._manager.cache
        for backup in cache.list(backups.BACKUPS):
            if backup.message.status.phase == backups.BackupPhase.RUNNING:
                return f"backup/{backup.key.name} is running"
        for move in cache.list(moves.RESOURCE):
            if move.message.status.phase in (moves.MovePhase.STOPPING, moves.MovePhase.SWITCHING):
                return f"volumemove/{move.key.name} ({move.key.namespace}) is about to end"
        return ""

    async def _commit(self, writes: Sequence[Intent]) -> bool:
        """Write, record an Event for each new phase, and return whether all writes took effect."""
        cache, registry = self._manager.cache, self._manager.registry
        before = [cache.get(write.resource, "", write.name) for write in writes]
        results = await registry.commit(writes, IDENTITY, term=self._term.number)
        is_complete = True
        for old, result in zip(before, results, strict=True):
            if isinstance(result, ApiError):
                log.info("a reboot's write failed", why=result.message)
                is_complete = False
            elif old is None or result.entry is None or result.revision == old.revision:
                is_complete = False
            elif old.key.resource == machines.RESOURCE:
                reboot = result.entry.message.status.reboot
                if reboot.phase != old.message.status.reboot.phase:
                    reason, failed = (
                        f"Reboot{reboot.phase}",
                        reboot.phase == machines.RebootPhase.FAILED,
                    )
                    event = event_about(_SOURCE, old, reason, reboot.message, warning=failed)
                    self._term.recorder.record(event)
        return is_complete

    async def _evict(self, ignores_budgets: bool) -> None:
        """Evict the pods of the latest step until cancelled."""
        options = drain.DrainOptions(disable_eviction=ignores_budgets)
        async with Client.connect(self._manager.admin_endpoint(), manager="reboot") as client:
            while True:
                try:
                    await drain.evict_pods(client, list(self._step.evictions), options, _DrainLog())
                except ApiError as error:
                    log.info("a reboot's eviction failed", why=error.message)
                await asyncio.sleep(RETRY_S)

    async def _hand_over(self) -> None:
        """Prefer a successor that has no reboot ahead of it."""
        group, cache = self._manager.group, self._manager.cache
        will_reboot = {
            status: machines.has_open_reboot(entry.message)
            for status in group.members()
            if (entry := cache.get(machines.RESOURCE, "", status.member.name))
        }
        staying = (status for status in will_reboot if not will_reboot[status])
        try:
            if chosen := successor(staying) or successor(will_reboot):
                await group.transfer(chosen.member.id)
        except StoreError as error:
            log.info("leadership transfer failed", why=str(error))


class _DrainLog:
    """A `DrainObserver` that logs."""

    def eviction_blocked(self, message: str) -> None:
        log.info("a reboot's eviction waits", why=message)

    def pod_evicted(self, namespace: str, name: str) -> None:
        log.info("pod evicted for a reboot", pod=f"{namespace}/{name}")

    def pod_deleted(self, remaining: int) -> None:
        log.debug("evicted pod is gone", remaining=remaining)
