"""Lists, reads and verifies backups for users. It implements the methods of the Backups service.

Backups are cluster-scoped, so tenants cannot read the objects. A user sees the part of a backup
that concerns the namespaces whose claims they may list, and gets each object only if they may list
its resource in the namespace of that name in this cluster.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Callable, Iterator
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restic.failures import ResticError
from holdfast.api.objects.storage.claims import CLAIMS
from holdfast.api.rpc.v1 import backups_pb2 as wire
from holdfast.control.access import authorize, decide
from holdfast.control.audit import recording
from holdfast.control.features.backups import access, verification, visibility
from holdfast.control.features.backups.archive import ArchivedObject, ArchiveSelection
from holdfast.control.features.backups.repository import OpenedRepository
from holdfast.control.registry.intents import Intent
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.cache import Cache
    from holdfast.control.registry import Registry

READS_MAX = 4
"""The most calls that run restic at once. The last is kept for those who may read the Backup."""
USER_READS_MAX = 2
REPLY_BYTES = 256 << 10
"""The size at which a reply with objects is sent."""
_WRITE_ATTEMPTS = 5


class RepositoryReader:
    """The methods raise ApiError. `work_dir` is restic's, and `clock` returns Unix seconds."""

    def __init__(
        self, cache: Cache, registry: Registry, work_dir: Path, clock: Callable[[], float]
    ) -> None:
        self._cache = cache
        self._registry = registry
        self._work_dir = work_dir
        self._clock = clock
        self._reading_users: list[str] = []

    async def list_backups(
        self, request: wire.BackupListRequest, caller: Identity
    ) -> AsyncGenerator[wire.BackupListReply, None]:
        """Yield what the caller may see of the selected backups."""
        recording.record_read("get" if request.name else "list", backups.BACKUPS, "", request.name)
        visible_part, slices = self._visibility(caller), Slices()
        existing = [entry.message for entry in self._cache.list(backups.BACKUPS)]
        for backup in sorted(existing, key=backups.age_order):
            await slices.pause()
            if request.name in ("", backup.metadata.name) and (visible := visible_part(backup)):
                yield wire.BackupListReply(backup=visible.SerializeToString())

    async def read_objects(
        self, request: wire.BackupObjectsRequest, caller: Identity
    ) -> AsyncGenerator[wire.BackupObjectsReply, None]:
        """Yield the selected objects, and name the resources that the caller may not list."""
        recording.record_read("get", backups.BACKUPS, "", request.name)
        backup, visible = self._readable(request.name, caller)
        for namespace in request.namespaces:
            if namespace not in visible.status.namespaces:
                message = (
                    f'backup "{request.name}" has no namespace "{namespace}" that you may read'
                )
                raise ApiError(Reason.NOT_FOUND, message)
        is_reduced = visible is not backup
        selection = ArchiveSelection(
            request.namespaces or (visible.status.namespaces if is_reduced else ())
        )
        may_read, slices = self._object_permission(caller), Slices()
        withheld: set[tuple[str, str]] = set()
        reply, reply_bytes = wire.BackupObjectsReply(), 0
        with self._reading(backup, caller) as repository:
            async with contextlib.aclosing(repository.read_objects(backup)) as items:
                async for item in items:
                    await slices.pause()
                    if not selection.includes(item):
                        continue
                    if may_read(item):
                        reply.objects.add(**item._asdict())
                        reply_bytes += len(item.json)
                    else:
                        withheld.add((item.resource, item.namespace))
                    if reply_bytes >= REPLY_BYTES:
                        yield reply
                        reply, reply_bytes = wire.BackupObjectsReply(), 0
        for resource, namespace in sorted(withheld):
            reply.withheld.add(resource=resource, namespace=namespace)
        yield reply

    async def verify(
        self, request: wire.BackupVerifyRequest, caller: Identity
    ) -> AsyncGenerator[wire.BackupVerifyReply, None]:
        """Read all data of a backup, and record whether it is damaged."""
        recording.record_read("update", backups.BACKUPS, "", request.name)
        authorize(caller, "update", backups.BACKUPS, name=request.name, view=self._cache)
        backup, _ = self._readable(request.name, caller)
        with self._reading(backup, caller) as repository:
            await repository.open()  # If this fails, nothing is known about the backup.
            try:
                async for part in verification.read_parts(repository, backup):
                    yield wire.BackupVerifyReply(part=part)
            except ResticError as error:
                if error.cause in verification.DAMAGE:
                    await self._record(backup, error)
                raise
            await self._record(backup, None)

    def _readable(self, name: str, caller: Identity) -> tuple[Backup, Backup]:
        """Return a completed backup, and what the caller may see of it."""
        entry = self._cache.get(backups.BACKUPS, "", name)
        visible = self._visibility(caller)(entry.message) if entry else None
        if entry is None or visible is None:
            raise not_found(backups.BACKUPS, name)
        if reason := backups.unreadable_reason(visible):
            raise ApiError(Reason.BAD_REQUEST, reason)
        return entry.message, visible

    def _visibility(self, caller: Identity) -> Callable[[Backup], Backup | None]:
        view = self._cache

        @cache
        def may_read(namespace: str) -> bool:
            return decide(caller, "list", CLAIMS, namespace=namespace, view=view).allowed

        def visible_part(backup: Backup) -> Backup | None:
            if decide(caller, "get", backups.BACKUPS, name=backup.metadata.name, view=view).allowed:
                return backup
            return visibility.reduce(backup, may_read)

        return visible_part

    def _object_permission(self, caller: Identity) -> Callable[[ArchivedObject], bool]:
        @cache
        def may(verb: str, resource: str, namespace: str, name: str = "") -> bool:
            view = self._cache
            return decide(caller, verb, resource, namespace=namespace, name=name, view=view).allowed

        # As in Kubernetes, a RoleBinding in a namespace can grant reading the Namespace itself.
        return lambda item: (
            may("list", item.resource, item.namespace)
            or (item.resource == "namespaces" and may("get", item.resource, item.name, item.name))
        )

    @contextlib.contextmanager
    def _reading(self, backup: Backup, caller: Identity) -> Iterator[OpenedRepository]:
        users, is_tenant = self._reading_users, self._visibility(caller)(backup) is not backup
        if len(users) >= READS_MAX - is_tenant or users.count(caller.name) >= USER_READS_MAX:
            message = "too many backups are being read: wait until one has ended"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message)
        settings = access.settings(self._cache, backup.spec.repository)
        users.append(caller.name)
        try:
            yield OpenedRepository(settings, self._work_dir)
        except ResticError as error:
            raise error.to_api_error() from None
        finally:
            users.remove(caller.name)

    async def _record(self, backup: Backup, damage: ResticError | None) -> None:
        """Set the condition Verified, unless the backup has been deleted meanwhile."""
        name = backup.metadata.name
        for _ in range(_WRITE_ATTEMPTS):
            entry = self._cache.get(backups.BACKUPS, "", name)
            if entry is None or entry.message.metadata.uid != backup.metadata.uid:
                return
            new = Backup(metadata=entry.message.metadata, status=entry.message.status)
            message = verification.record(new.status, damage, self._clock())
            intent = Intent.update_of(entry, new, "status")
            (result,) = await self._registry.commit([intent], identity.for_controller("backup"))
            if not isinstance(result, ApiError):
                return
            error = result
        raise ApiError(error.reason, f"{message}, but that was not recorded: {error.message}")
