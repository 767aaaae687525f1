"""Commits the migration of applications. The leader runs this, and computes in a thread.

The format's migration takes each namespace once. One in which something is left, because a write
was rejected or an application is damaged, gets a row that says why, and is tried again until that
is over. So no application holds back the others. A restore asks for its namespace with a Secret.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import old_releases, stable_addresses, template_namespaces
from holdfast.applications.controller.migration import conversion, leftovers
from holdfast.applications.controller.migration.admission import MIGRATION
from holdfast.applications.controller.migration.conversion import OldApplication
from holdfast.applications.controller.migration.stored_plans import DAMAGE
from holdfast.applications.model import kinds
from holdfast.control.registry.intents import Intent
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.registry import Registry
    from holdfast.control.store.engine import Engine

ATTEMPTS_MAX = 3
"""How often the clean-up is decided again at once, while others write the same objects."""
_REASON_BYTES_MAX = 2000
_DONE = (Reason.ALREADY_EXISTS, Reason.NOT_FOUND)

log = structlog.get_logger()


class ApplicationMigrator:
    """Migrates the applications of one cluster. `clock` returns Unix seconds."""

    def __init__(
        self, engine: Engine, registry: Registry, cache: Cache, clock: Callable[[], float]
    ) -> None:
        self._engine = engine
        self._registry = registry
        self._cache = cache
        self._clock = clock

    async def migrate_all(self, term: int) -> None:
        """Migrate all namespaces. This is an `ObjectMigration`."""
        for entry in self._cache.list("namespaces"):
            await self._check_addresses(entry.key.name, term)
            await self.migrate(entry.key.name, term)
        hold = (self._cache.get(r, "", old_releases.HOLD) for r in old_releases.HOLD_RESOURCES)
        await self._commit([Intent.deletion_of(entry) for entry in hold if entry], term)

    async def migrate(self, namespace: str, term: int) -> None:
        """Migrate one namespace, and record what is left. Raises StoreError."""
        entry, obstacles = self._cache.get("namespaces", "", namespace), []
        request = self._cache.get("secrets", namespace, old_releases.REQUEST)
        if (
            entry
            and not entry.is_deleting
            and template_namespaces.TEMPLATES_FOR not in entry.labels
        ):
            obstacles += [
                f"the {old.title} has no Application yet: {cause}"
                for old in await self._find(namespace)
                if not old.is_migrated and (cause := await self._convert(old, term))
            ]
            obstacles += await self._clean_up(namespace, term)
        key = leftovers.key_of(namespace)
        text = phrases.truncate("; ".join(obstacles), _REASON_BYTES_MAX).encode()
        row = self._cache.get(*key)
        if text != (row.data if row else b""):
            await self._engine.commit(Commit(b"", [StoreWrite(key, text or None, ANY)], term=term))
            if text:
                log.warning("applications not migrated", namespace=namespace, why=text.decode())
        if request is not None and request.message.type == old_releases.REQUEST_TYPE:
            await self._commit([Intent.deletion_of(request)], term)

    async def _check_addresses(self, namespace: str, term: int) -> None:
        """0.4.0 stored any text as a Service's stable address. An update replaces or removes it."""
        view = self._cache.for_thread()
        for entry in await asyncio.to_thread(conversion.addressed_services, view, namespace):
            service = entry.copy_message()
            if not await self._commit([Intent.update_of(entry, service)], term):
                continue
            for key in (stable_addresses.ANNOTATION, stable_addresses.ALLOCATED_ANNOTATION):
                service.metadata.annotations.pop(key, None)
            if cause := await self._commit([Intent.update_of(entry, service)], term):
                log.warning("stable address not checked", service=entry.key.name, why=cause)

    async def _find(self, namespace: str) -> list[OldApplication]:
        return await asyncio.to_thread(conversion.find, self._cache.for_thread(), namespace)

    async def _convert(self, old: OldApplication, term: int) -> str:
        """Give an application its Application, and return why that has failed, or ""."""
        try:
            writes = await asyncio.to_thread(conversion.convert, old, self._clock())
        except ApiError as error:
            return error.message
        except DAMAGE as error:  # Its text may quote a value.
            return f"its objects cannot be read ({type(error).__name__})"
        cause = await self._commit(writes.records, term)
        if writes.earlier:  # A later deploy must not find a history that lacks its end.
            get = partial(self._cache.get, kinds.RELEASES, old.namespace)
            missing = [each for each in writes.earlier if get(each.name) is None]
            everything = [*missing, *writes.together]
            cause = cause or await self._commit_at_once(everything, term, dry_run=True)
            cause = cause or await self._commit(missing, term)
        if cause := cause or await self._commit_at_once(writes.together, term):
            return cause
        log.info("application migrated", namespace=old.namespace, name=old.object_name)
        return ""

    async def _commit_at_once(
        self, intents: Sequence[Intent], term: int, *, dry_run: bool = False
    ) -> str:
        """Commit all writes or none. Return the error, or ""."""
        first, *_ = await self._registry.commit(
            intents, MIGRATION, term=term, atomic=True, dry_run=dry_run
        )
        return first.message if isinstance(first, ApiError) else ""

    async def _clean_up(self, namespace: str, term: int) -> list[str]:
        """Remove what the migrated applications no longer need, and return what stays."""
        obstacles: list[str] = []
        for _ in range(ATTEMPTS_MAX):
            obstacles.clear()
            for old in [each for each in await self._find(namespace) if each.is_migrated]:
                try:
                    view = self._cache.for_thread()
                    intents = await asyncio.to_thread(conversion.clean_up, view, old)
                    cause = await self._commit(intents, term)
                except ApiError as error:
                    cause = error.message
                if not cause and any(self._cache.get(*entry.key) for entry in old.secrets):
                    cause = "an old release waits for its command to end"
                if cause:
                    obstacles.append(f"the {old.title} is not quite migrated: {cause}")
            if not obstacles:
                break
        return obstacles

    async def _commit(self, intents: Sequence[Intent], term: int) -> str:
        """Commit each write on its own, as some are large. Return the first error, or ""."""
        errors = []
        for intent in intents:
            (result,) = await self._registry.commit([intent], MIGRATION, term=term)
            if isinstance(result, ApiError) and result.reason not in _DONE:
                errors.append(result.message)
        return next(iter(errors), "")
