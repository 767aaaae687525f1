"""Saves the blobs of StoredImages in backups, and reads back those that the cluster has lost.

Each namespace has one snapshot beside the objects: a tar archive of the files blobs/sha256/HEX.
A restore only creates the objects. The leader then finds their blobs missing, as after any loss.
"""

from __future__ import annotations

import asyncio
import contextlib
import tarfile
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restore.objects import RESTORED_FROM
from holdfast.api.features.images import images, oci
from holdfast.control.features.backups import access, manifest
from holdfast.control.features.backups.repository import OpenedRepository
from holdfast.control.features.images.store import BlobStore, with_digest
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.images.v1.images_pb2 import StoredImage
    from holdfast.control.cluster.manager import ControlManager
    from holdfast.control.features.images.replication import BlobReplicator

FILE_NAME = "images.tar"
SEARCHED_MAX = 3
"""How many backups are read for a lost image: the one that it came from, and the newest."""
READS_AT_ONCE_MAX = 2
REMEMBERED_MAX = 256


async def save(
    blobs: BlobReplicator,
    repository: OpenedRepository,
    backup: Backup,
    all_stored: Iterable[StoredImage],
) -> None:
    """Save the blobs of these images, and list the snapshots in the status. Raises ApiError."""
    by_namespace: dict[str, list[StoredImage]] = {}
    for stored in all_stored:
        by_namespace.setdefault(stored.metadata.namespace, []).append(stored)
    incomplete: list[str] = []
    for namespace, group in by_namespace.items():
        missing: set[str] = set()

        def chunks(
            group: list[StoredImage] = group, missing: set[str] = missing
        ) -> AsyncIterator[bytes]:
            return _archive(blobs, group, missing)

        snapshot = await repository.save(chunks, FILE_NAME, manifest.tags(backup))
        backup.status.imageSnapshots[namespace] = snapshot
        incomplete += (
            f"{each.spec.image} in {namespace}" for each in group if _digests([each]) & missing
        )
    if incomplete:  # One team's lost image must not fail everyone's backup.
        backup.status.warnings.append(f"the layers of {join_first(incomplete, 3)} were not found")


async def _archive(
    blobs: BlobReplicator, group: Sequence[StoredImage], missing: set[str]
) -> AsyncGenerator[bytes, None]:
    namespace = group[0].metadata.namespace
    for digest in sorted(_digests(group)):
        try:
            size = await blobs.ensure(namespace, digest)
        except ApiError:
            missing.add(digest)
            continue
        yield oci.tar_header(oci.blob_path(digest), size)
        async for chunk in blobs.store.read(namespace, digest):
            yield chunk
        yield oci.tar_padding(size)
    yield oci.TAR_END


def _digests(group: Iterable[StoredImage]) -> set[str]:
    return {blob.digest for stored in group for blob in stored.spec.blobs}


class ImageRecovery:
    """Searches backups for lost images."""

    def __init__(self, manager: ControlManager) -> None:
        self._cache = manager.cache
        self._work_dir = manager.config.restic_dir
        self._slots = asyncio.Semaphore(READS_AT_ONCE_MAX)
        self._contents: dict[str, set[str]] = {}  # the digests of the snapshots that were read

    async def recover(self, store: BlobStore, lost: Sequence[StoredImage]) -> None:
        """Add the missing blobs of one namespace's images to the store. Raises ApiError."""
        namespace, errors = lost[0].metadata.namespace, []
        by_origin: dict[tuple[str, str], list[StoredImage]] = {}
        for stored in lost:
            annotations = stored.metadata.annotations
            source = annotations.get(images.SOURCE_NAMESPACE) or namespace
            for name in dict.fromkeys((source, namespace)):
                by_origin.setdefault((name, annotations.get(RESTORED_FROM, "")), []).append(stored)
        for (source, preferred), group in by_origin.items():
            for backup in self._candidates(source, preferred):
                snapshot = backup.status.imageSnapshots[source]
                wanted = set(await store.missing(namespace, _digests(group)))
                try:
                    if wanted & self._contents.get(snapshot, wanted):
                        await self._extract(store, namespace, backup, snapshot, wanted)
                except ApiError as error:
                    errors.append(
                        f'cannot read the backup "{backup.metadata.name}": {error.message}'
                    )
        if errors:
            raise ApiError(Reason.UNAVAILABLE, errors[0])

    def _candidates(self, namespace: str, preferred: str) -> list[Backup]:
        found = [
            entry.message
            for entry in self._cache.list(backups.BACKUPS)
            if namespace in entry.message.status.imageSnapshots
            and entry.message.status.phase == backups.BackupPhase.COMPLETED
        ]
        found.sort(
            key=lambda each: (each.metadata.name != preferred, -each.status.startTime.seconds)
        )
        return found[:SEARCHED_MAX]

    async def _extract(
        self, store: BlobStore, namespace: str, backup: Backup, snapshot: str, wanted: set[str]
    ) -> None:
        settings, seen = access.settings(self._cache, backup.spec.repository), set()
        chunks = OpenedRepository(settings, self._work_dir).objects.dump(snapshot, f"/{FILE_NAME}")
        async with self._slots, contextlib.aclosing(chunks):
            archive = _ArchiveReader(chunks)
            while member := await archive.next_member():
                seen.add(digest := member.name.removeprefix("blobs/").replace("/", ":"))
                unread = member.size
                if digest in wanted:
                    await store.add(
                        namespace, with_digest(archive.take(unread), digest), is_copy=True
                    )
                    unread = 0
                async for _ in archive.take(unread + len(oci.tar_padding(member.size))):
                    continue
        if len(self._contents) >= REMEMBERED_MAX:
            del self._contents[next(iter(self._contents))]
        self._contents[snapshot] = seen


class _ArchiveReader:
    """Reads a stream that `_archive` has written. Raises ApiError."""

    def __init__(self, chunks: AsyncIterator[bytes]) -> None:
        self._chunks = chunks
        self._rest = b""

    async def next_member(self) -> tarfile.TarInfo | None:
        block = b"".join([part async for part in self.take(tarfile.BLOCKSIZE)])
        try:
            return tarfile.TarInfo.frombuf(block, "ascii", "replace") if any(block) else None
        except tarfile.TarError:
            raise ApiError(Reason.INTERNAL, f"{FILE_NAME} is damaged") from None

    async def take(self, size: int) -> AsyncIterator[bytes]:
        while size > 0:
            if not (data := self._rest or await anext(self._chunks, b"")):
                raise ApiError(Reason.INTERNAL, f"{FILE_NAME} is incomplete")
            part, self._rest = data[:size], data[size:]
            size -= len(part)
            yield part
