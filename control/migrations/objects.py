"""Raise the cluster's format, and migrate its objects when a format begins. The leader runs this.

A format's migration is recorded as pending before the format is raised, and the record is deleted
when the migration has returned. It therefore survives a change of leader, a backup and a restore.
A new cluster starts at the newest format, and runs no migration.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping

import structlog

from holdfast.api import release
from holdfast.control.migrations import old_stores
from holdfast.control.registry import Registry
from holdfast.control.store import formats
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from holdfast.control.store.engine import Engine

ObjectMigration = Callable[[int], Awaitable[None]]
"""Rewrites objects for a new format, given the term that its commits must carry.

It is called again after it has raised ApiError or StoreError, and after a change of leader, so it
must skip what is done already. Controllers and clients write meanwhile.
"""

log = structlog.get_logger()


class ObjectMigrator:
    """Raises the format, and runs `migrations`, whose keys are the formats that they lead to."""

    def __init__(
        self, engine: Engine, registry: Registry, migrations: Mapping[int, ObjectMigration]
    ) -> None:
        self._engine = engine
        self._registry = registry
        self._migrations = migrations
        self._running = asyncio.Lock()

    async def raise_old_store(self) -> None:
        """Raise a cluster below `release.OLDEST_FORMAT` to that format. Raises StoreError.

        The rest of the leader's bootstrap creates the built-in objects and keys that such a cluster
        lacks. The migrations of its objects are left pending, for `run_pending`.
        """
        if old_stores.format_of(self._engine.row) < release.OLDEST_FORMAT:
            await self.raise_format(release.OLDEST_FORMAT, term=0)

    async def raise_format(self, number: int, term: int) -> bool:
        """Raise the format to `number`, and return whether it changed. Raises StoreError."""
        current = formats.current(self._engine.row)
        due = [formats.pending_key(each) for each in self._migrations if current < each <= number]
        if due:  # The format's row never shares a commit.
            await self._commit([StoreWrite(key, b"pending", ANY) for key in due], term)
        is_raised = await self._registry.raise_format(number, term)
        if is_raised:
            log.warning("format raised", format=number)
        return is_raised

    async def run_pending(self, term: int) -> None:
        """Run the pending migrations, oldest first. Raises ApiError or StoreError."""
        async with self._running:
            for number, migrate in sorted(self._migrations.items()):
                key = formats.pending_key(number)
                if self._engine.row(key) and number <= formats.current(self._engine.row):
                    await migrate(term)
                    await self._commit([StoreWrite(key, None, ANY)], term)
                    log.warning("objects migrated", format=number)

    async def _commit(self, writes: list[StoreWrite], term: int) -> None:
        await self._engine.commit(Commit(b"", writes, term=term))
