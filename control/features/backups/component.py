"""The leader's components for backups and restores. They load nothing else until they are used."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.backups import backups, restores, standbys
from holdfast.api.objects.storage import claims
from holdfast.control.informer import subscribed, wait_until

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupRepository, BackupSchedule
    from holdfast.api.client import Endpoint
    from holdfast.api.standbys.v1.standbys_pb2 import Standby
    from holdfast.control.cache import Cache, CacheEntry, CacheUpdate
    from holdfast.control.features.backups.cluster_file import ClusterFile
    from holdfast.control.features.images.component import ImageComponent
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry
    from holdfast.control.sessions.volume_tasks import VolumeAgents

_RESOURCES = (backups.REPOSITORIES, backups.SCHEDULES, backups.BACKUPS, standbys.RESOURCE)


class BackupInventory(NamedTuple):
    """The objects that /metrics reports. It is replaced as a whole, for the scraping thread."""

    repositories: Sequence[BackupRepository] = ()
    schedules: Sequence[BackupSchedule] = ()
    newest: Sequence[Backup] = ()
    """The newest good backup of each schedule that has one."""
    standbys: Sequence[Standby] = ()
    completed: Sequence[Backup] = ()
    """The newest usable backup of each schedule that has one, which need not be good."""


@dataclass
class BackupComponent:
    """Takes, lists and expires backups. Create it once, when the control node starts."""

    cache: Cache
    registry: Registry
    agents: VolumeAgents
    cluster_file: ClusterFile
    work_dir: Path
    """restic's working directory."""
    clock: Callable[[], float]
    """Returns Unix seconds."""
    endpoint: Callable[[], Endpoint]
    """Returns the way to this cluster's API with all permissions, for standbys."""
    images: ImageComponent | None = None
    inventory: BackupInventory = field(default=BackupInventory(), init=False)

    def __post_init__(self) -> None:
        """Remove the credentials that a killed control node has left on the disk."""
        if self.work_dir.exists():
            from holdfast.api.features.backups.restic import process

            process.remove_leftovers(self.work_dir)

    async def run(self, term: int, recorder: EventRecorder) -> None:
        """Run for one leader term, until cancelled."""
        await wait_until(self.cache, lambda: any(map(self.cache.count, _RESOURCES)), *_RESOURCES)

        from holdfast.control.features.backups.dispatcher import BackupDispatcher
        from holdfast.control.features.backups.term import BackupTerm

        shared = BackupTerm(
            number=term,
            cache=self.cache,
            registry=self.registry,
            recorder=recorder,
            agents=self.agents,
            cluster_file=self.cluster_file,
            work_dir=self.work_dir,
            clock=self.clock,
            images=self.images,
        )
        reported = backups.REPOSITORIES, backups.SCHEDULES, standbys.RESOURCE
        with (
            subscribed(self.cache, self._take_inventory, *reported),
            subscribed(self.cache, shared.notify, standbys.RESOURCE),
        ):
            self._take_inventory()
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(BackupDispatcher(shared).run())
                while not self.cache.count(standbys.RESOURCE):
                    await shared.next_change.wait()
                from holdfast.control.features.backups.standby.worker import run_standbys

                await run_standbys(shared, self.endpoint)

    def _take_inventory(self, _updates: object = None) -> None:
        cache = self.cache
        schedules = [entry.message for entry in cache.list(backups.SCHEDULES)]
        newest = (cache.get(backups.BACKUPS, "", s.status.lastSuccessfulBackup) for s in schedules)
        cluster = backups.cluster_uid(cache)
        histories = (backups.schedule_history(cache, item, cluster) for item in schedules)
        completed = (next(filter(backups.is_usable, reversed(item)), None) for item in histories)
        self.inventory = BackupInventory(
            [entry.message for entry in cache.list(backups.REPOSITORIES)],
            schedules,
            [entry.message for entry in newest if entry is not None],
            [entry.message for entry in cache.list(standbys.RESOURCE)],
            [backup for backup in completed if backup is not None],
        )


async def run_populator(
    cache: Cache,
    registry: Registry,
    agents: VolumeAgents,
    clock: Callable[[], float],
    recorder: EventRecorder,
    term: int,
) -> None:
    """Fill claims from backups until cancelled."""
    is_needed = asyncio.Event()

    def on_updates(updates: list[CacheUpdate]) -> None:
        if _has_work(update.new for update in updates if update.new and not update.old):
            is_needed.set()

    # An earlier leader may have left a helper pod whose claim is gone.
    if not _has_work((*cache.list(claims.CLAIMS), *cache.list("pods", restores.HELPER_NAMESPACE))):
        with subscribed(cache, on_updates, claims.CLAIMS):
            await is_needed.wait()
    from holdfast.control.features.backups.populate import BackupPopulator

    await BackupPopulator(cache, registry, agents, clock, recorder).run(term)


def _has_work(entries: Iterable[CacheEntry]) -> bool:
    return any(
        entry.key.name.startswith(restores.HELPER_PREFIX)
        or (entry.key.resource == claims.CLAIMS and restores.is_incomplete(entry.message))
        for entry in entries
    )
