"""Fills the claims whose data source is a Backup, for one leader term.

`populate_steps` decides. This module runs it as a controller, keeps one task for each claim that a
node is filling, and feeds the node's progress back. A node's task outlives the term, and the next
leader follows it by its ID.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups, restores
from holdfast.api.features.backups.restores import RestoreReason
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeRestore, VolumeTask, VolumeTaskUpdate
from holdfast.control.controllers.reconcile import ClusterView, Decision, EventHandler, ReconcileKey
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.features.backups import access, populate_helpers, populate_steps
from holdfast.control.features.backups.populate_steps import FillOrder, FillReport
from holdfast.system.process.backoff import backoff_s
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import Cache, CacheUpdate
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry
    from holdfast.control.sessions.volume_tasks import VolumeAgents

PROGRESS_EVERY_S = 3.0
"""The shortest time between two writes of a claim's progress."""
UNREACHABLE_RETRY_S = 2.0
RETRY_S_MIN, RETRY_S_MAX = 10.0, 300.0
"""The limits of the wait after a failed attempt, which doubles each time."""

log = structlog.get_logger()


@dataclass(slots=True)
class _Fill:
    """The work of a node for one claim."""

    key: ReconcileKey
    report: FillReport
    reported_at: float = 0.0
    """When progress was last reported, in Unix seconds."""


class BackupPopulator:
    """Fills claims from backups. A key has a claim's name and UID. `clock` returns Unix seconds."""

    name = "backup-populator"
    interval_s = 0.0

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        agents: VolumeAgents,
        clock: Callable[[], float],
        recorder: EventRecorder,
    ) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            claims.CLAIMS: self._claim_changed,
            claims.VOLUMES: _volume_changed,
            "pods": self._pod_changed,
            backups.BACKUPS: self._backup_changed,
        }
        self._cache = cache
        self._agents = agents
        self._clock = clock
        self._runner = ControllerRunner(cache, registry, [self], clock, recorder)
        self._tasks = asyncio.TaskGroup()
        self._fills = TaskDispatcher[ReconcileKey, _Fill](self._tasks, self._fill)
        self._incomplete: dict[ReconcileKey, str] = {}  # with the name of each claim's backup

    async def run(self, term: int) -> None:
        """Run until cancelled."""
        async with self._tasks:
            await self._runner.run(term)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Start or stop the node's work as the next step says, and return that step's writes."""
        fill = self._fills.get(key)
        step = populate_steps.next_step(view, key, fill.report if fill else None, now)
        if fill is not None and fill.report.order != step.order and self._fills.stop(key):
            order = fill.report.order
            self._tasks.create_task(self._agents.cancel(order.node, order.task_id))
        if step.order is not None and key not in self._fills:
            text = f"restoring on the node {step.order.node}"
            self._fills.start(
                key, _Fill(key, FillReport(step.order, RestoreReason.RESTORING, text))
            )
        return step.decision

    async def _fill(self, fill: _Fill) -> None:
        """Repeat the node's task until it succeeds."""
        key, order, retries = fill.key, fill.report.order, 0

        def report(reason: RestoreReason, message: str = "") -> None:
            fill.report = FillReport(order, reason, message)
            self._runner.enqueue(self, [key])

        def on_progress(update: VolumeTaskUpdate) -> None:
            if self._clock() >= fill.reported_at + PROGRESS_EVERY_S:
                fill.reported_at = self._clock()
                report(RestoreReason.RESTORING, _progress_text(order, update))

        self._runner.enqueue(self, [key])
        while True:
            try:
                await self._agents.run(order.node, self._task_for(order), on_progress)
            except ApiError as error:
                if error.reason is Reason.UNAVAILABLE:
                    report(RestoreReason.WAITING, error.message)
                    await asyncio.sleep(UNREACHABLE_RETRY_S)
                    continue
                report(RestoreReason.FAILED, _failure_text(order, error))
            except Exception:
                log.exception("restoring a claim failed", namespace=key.namespace, claim=key.name)
                report(RestoreReason.FAILED, "internal error")
            else:
                report(RestoreReason.RESTORED)
                return
            await asyncio.sleep(backoff_s(retries, RETRY_S_MIN, RETRY_S_MAX))
            retries += 1

    def _task_for(self, order: FillOrder) -> VolumeTask:
        """Return the task, with the repository's present credentials. Raises ApiError."""
        backup = self._cache.get(backups.BACKUPS, "", order.backup)
        if backup is None:
            raise ApiError(Reason.NOT_FOUND, f'backup "{order.backup}" does not exist')
        repository = access.volumes_access(self._cache, backup.message, order.namespace)
        request = VolumeRestore(
            repository=repository, snapshot=order.snapshot, location=order.location
        )
        return VolumeTask(id=order.task_id, restore=request)

    def _claim_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        if target := populate_helpers.target_of(entry.message.metadata):
            return (target,)
        if not (backup := claims.backup_of(entry.message)):
            return ()
        key = _key_of(entry.message)
        if update.new is not None and restores.is_incomplete(entry.message):
            self._incomplete[key] = backup
        else:
            self._incomplete.pop(key, None)
        return (key,)

    def _pod_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        if entry.key.name.startswith(populate_helpers.PREFIX):
            return filter(None, [populate_helpers.target_of(entry.message.metadata)])
        if not self._incomplete:
            return ()  # Most pod updates end here, before the pod is decoded.
        used = (
            view.get(claims.CLAIMS, entry.key[1], name) for name in claims.used_by(entry.message)
        )
        keys = (_key_of(claim.message) for claim in used if claim is not None)
        return [key for key in keys if key in self._incomplete]

    def _backup_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        return [key for key, backup in self._incomplete.items() if backup == update.entry.key.name]


def _key_of(claim: core.PersistentVolumeClaim) -> ReconcileKey:
    return ReconcileKey(claim.metadata.namespace, claim.metadata.name, claim.metadata.uid)


def _volume_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    reference = update.entry.message.spec.claimRef
    claim = view.get(claims.CLAIMS, reference.namespace, reference.name)
    if claim is None:
        return ()
    if restores.is_incomplete(claim.message):
        return (_key_of(claim.message),)
    return filter(None, [populate_helpers.target_of(claim.message.metadata)])


def _progress_text(order: FillOrder, update: VolumeTaskUpdate) -> str:
    text = f"restoring on the node {order.node}"
    if not update.bytes_total:
        return text
    done, total = map(size_text, (update.bytes_done, update.bytes_total))
    return f"{text}: {done} of {total}"


def _failure_text(order: FillOrder, error: ApiError) -> str:
    if error.reason is Reason.NOT_BUILT:
        return f'node "{order.node}" cannot restore volumes: it is hollow or needs an upgrade'
    return error.message
