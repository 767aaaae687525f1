"""The leader's operations on the restic repositories of one BackupRepository.

All methods raise ResticError.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    AsyncIterator,
    Awaitable,
    Callable,
    Sequence,
)
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.features.backups.restic import layout
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.features.backups.restic.repository import Restic, ResticSnapshot
from holdfast.control.features.backups import archive, manifest, repository_mounts
from holdfast.control.features.backups.archive import ArchiveDecoder, ArchivedObject
from holdfast.system.process.concurrency import in_background

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.control.features.backups.access import RepositorySettings

HOST = "holdfast"
"""The host name in the leader's snapshots, which is the same whichever control node leads."""


class OpenedRepository:
    """A BackupRepository with its credentials. `work_dir` is restic's."""

    def __init__(self, settings: RepositorySettings, work_dir: Path) -> None:
        self._settings = settings
        self._work_dir = work_dir
        access = layout.objects_access(settings.url, settings.secret_data)
        self.objects = Restic(access, work_dir, read_only=settings.read_only)

    def volumes(self, namespace: str) -> Restic:
        """Return the repository of a namespace's volumes, which its first transfer creates."""
        access = layout.volumes_access(self._settings.url, self._settings.secret_data, namespace)
        return Restic(access, self._work_dir, read_only=self._settings.read_only)

    async def open(self) -> str:
        """Return the repository's ID, after creating a repository that has never existed."""
        settings = self._settings
        try:
            repository_id = await self.objects.config_id()
        except ResticError as error:
            if error.cause is not ResticCause.NO_REPOSITORY or settings.read_only:
                raise
            if settings.id:  # A new one would take the place of a file system that is not mounted.
                message = f"the repository {settings.url} has vanished: if it is lost, remove the "
                message += "BackupRepository and add it again"
                raise ResticError(error.cause, message) from None
            if settings.url.startswith("/") and (
                problem := await asyncio.to_thread(repository_mounts.problem, Path(settings.url))
            ):
                raise ResticError(error.cause, problem) from None
            await _init(self.objects)
            repository_id = await self.objects.config_id()
        if settings.id not in ("", repository_id):
            message = f"{settings.url} holds another repository than before: if that is intended, "
            message += "remove the BackupRepository and add it again"
            raise ResticError(ResticCause.NO_REPOSITORY, message)
        return repository_id

    async def save(
        self, chunks: Callable[[], AsyncIterable[bytes]], file_name: str, tags: Sequence[str]
    ) -> str:
        """Save a file with the objects, and return the snapshot's ID. `chunks` may run twice."""
        try:
            saved = await self.objects.backup_stream(chunks(), file_name, host=HOST, tags=tags)
        except ResticError as error:
            if error.cause is not ResticCause.LOCKED:
                raise
            await self.objects.unlock()  # A killed restic may have left its lock.
            saved = await self.objects.backup_stream(chunks(), file_name, host=HOST, tags=tags)
        return saved.id

    async def commit(self, backup: Backup, completed: asyncio.Future[Backup]) -> None:
        """Write the manifest of a backup, as soon as `completed` has its final state."""

        async def chunks() -> AsyncGenerator[bytes, None]:
            yield manifest.encode(await completed)

        await self.save(chunks, manifest.FILE_NAME, [*manifest.tags(backup), manifest.TAG])

    async def read_manifest(self, snapshot: ResticSnapshot) -> Backup | None:
        """Return the backup in a manifest, or None if the manifest is incomplete or invalid."""
        data = bytearray()
        async with contextlib.aclosing(self.objects.dump(snapshot.id, manifest.FILE_NAME)) as dump:
            async for chunk in dump:
                data += chunk
                if len(data) > manifest.BYTES_MAX:
                    return None
        backup = manifest.decode(bytes(data))
        return backup if backup and manifest.id_tag(backup.status.id) in snapshot.tags else None

    async def committed(self, backup_id: str) -> Backup | None:
        """Return a backup as it was committed, or None if it was not."""
        snapshots = await self.objects.snapshots([manifest.id_tag(backup_id)])
        for snapshot in snapshots:
            backup = await self.read_manifest(snapshot) if manifest.TAG in snapshot.tags else None
            if backup and any(other.id == backup.status.objectsSnapshot for other in snapshots):
                return backup
        return None

    async def read_objects(self, backup: Backup) -> AsyncGenerator[ArchivedObject, None]:
        """Yield a backup's objects. They are complete only if the iteration ends without error."""
        decoder = ArchiveDecoder()
        dump = self.objects.dump(backup.status.objectsSnapshot, archive.FILE_NAME)
        try:
            async with contextlib.aclosing(dump):
                async for chunk in dump:
                    for item in decoder.feed(chunk):
                        yield item
            decoder.finish()
        except ValueError as error:
            message = f'the file {archive.FILE_NAME} of backup "{backup.metadata.name}" is damaged'
            raise ResticError(ResticCause.DAMAGED, f"{message}: {error}") from None

    async def unlock(self, backups: Sequence[Backup], host: str, before: float) -> None:
        """Remove the exclusive locks that `host` left when it was deleting these backups."""
        namespaces = {volume.namespace for backup in backups for volume in backup.status.volumes}
        for restic in (self.objects, *map(self.volumes, sorted(namespaces))):
            try:
                await restic.unlock(
                    lambda lock: lock.is_exclusive and lock.host == host and lock.time < before
                )
            except ResticError as error:
                if error.cause not in (ResticCause.NO_REPOSITORY, ResticCause.WRONG_PASSWORD):
                    raise

    async def delete(self, backups: Sequence[Backup]) -> None:
        """Delete all snapshots of these backups, and free their space. It is safe to repeat."""
        tags = {manifest.id_tag(backup.status.id) for backup in backups}
        namespaces = {volume.namespace for backup in backups for volume in backup.status.volumes}
        await self.open()
        await _delete_snapshots(self.objects, tags)
        for namespace in sorted(namespaces):
            try:
                await _delete_snapshots(self.volumes(namespace), tags)
            except ResticError as error:
                if error.cause is not ResticCause.NO_REPOSITORY:
                    raise


@contextlib.asynccontextmanager
async def prepared_commit(
    repository: Callable[[], OpenedRepository], backup: Backup, after: asyncio.Task[None] | None
) -> AsyncIterator[Callable[[Backup], Awaitable[None]]]:
    """Provide the function that commits a backup, given its final state.

    restic needs half a second to derive its key, so it starts as soon as the task `after` has
    succeeded, and waits for its input. It is stopped if the block ends without a commit. If it has
    failed meanwhile, another one is started.
    """
    completed: asyncio.Future[Backup] = asyncio.get_running_loop().create_future()

    async def commit_early() -> bool:
        if after is not None:
            await after
        with contextlib.suppress(ResticError, ApiError):
            await repository().commit(backup, completed)
            return True
        return False

    async def commit(final: Backup) -> None:
        if not completed.done():
            completed.set_result(final)
        if not await early:
            await repository().commit(backup, completed)

    async with in_background(commit_early()) as early:
        yield commit


async def _init(restic: Restic) -> None:
    try:
        await restic.init()
    except ResticError as error:
        if error.cause is not ResticCause.EXISTS:  # Another cluster may have been faster.
            raise


async def _delete_snapshots(restic: Restic, tags: set[str]) -> None:
    snapshots = await restic.snapshots()
    await restic.forget([snapshot.id for snapshot in snapshots if tags.intersection(snapshot.tags)])
    await restic.prune()
