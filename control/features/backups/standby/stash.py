"""Keeps a backup's objects in Secrets of this cluster, so that a promotion needs no repository.

Secrets are replicated and encrypted at rest. They belong to their Standby, and go with it.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import zlib
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

import orjson

from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import standbys
from holdfast.api.features.backups.restore.objects import JsonObject, is_server_side_applied
from holdfast.api.features.backups.restore.reading import OBJECTS_BYTES_MAX
from holdfast.control.features.backups.archive import ArchiveSelection
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.timeslice import Slices
from holdfast.system.process import concurrency
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.standbys.v1.standbys_pb2 import Standby
    from holdfast.control.features.backups.term import BackupTerm

NAMESPACE = "kube-system"
PART_BYTES = 512 << 10
STASH_BYTES_MAX = 64 << 20
"""The most that the compressed objects of one backup may take."""
READ_S = 1800.0
"""The time limit for reading a backup's objects from the repository."""
_KEY = "part"

StashedBackup = tuple[Backup, dict[BulkKey, JsonObject]]


class ObjectStash:
    """The stashed backups of one Standby. The methods raise ApiError."""

    def __init__(self, term: BackupTerm, standby: Standby) -> None:
        self._term = term
        self._standby = standby
        self._prefix = f"standby-{standby.metadata.uid}-"

    async def load(self, backup_id: str) -> StashedBackup | None:
        """Return a backup and its objects, or None if they are not stashed completely."""
        parts: list[bytes] = []
        while entry := self._term.cache.get(
            "secrets", NAMESPACE, self._name(backup_id, len(parts))
        ):
            parts.append(entry.message.data.get(_KEY, b""))
        return await asyncio.to_thread(_decode, b"".join(parts))

    async def fetch(self, backup: Backup) -> StashedBackup:
        """Stash a backup's objects unless that is done, and return them. Raises ResticError too."""
        backup_id = backup.status.id
        if stashed := await self.load(backup_id):
            return stashed
        data = await asyncio.to_thread(_encode, backup, await self._read(backup))
        if len(data) > STASH_BYTES_MAX:
            raise _too_large(STASH_BYTES_MAX)
        for name in self._names():
            if name.startswith(f"{self._prefix}{backup_id}-"):
                await self._delete(name)
        owner = self._standby.metadata
        for index, start in enumerate(range(0, len(data), PART_BYTES)):
            secret = Secret(type=standbys.STASH_TYPE, data={_KEY: data[start : start + PART_BYTES]})
            secret.metadata.name = self._name(backup_id, index)
            secret.metadata.ownerReferences.add(
                apiVersion="holdfast.dev/v1", kind="Standby", name=owner.name, uid=owner.uid
            )
            intent = Intent(IntentVerb.CREATE, "secrets", NAMESPACE, "", secret)
            if error := await self._term.commit(intent):
                raise error
        stashed = await asyncio.to_thread(_decode, data)
        assert stashed is not None
        return stashed

    async def keep_only(self, backup_ids: Collection[str]) -> None:
        """Delete the objects of all other backups."""
        for name in self._names():
            if name.removeprefix(self._prefix).rpartition("-")[0] not in backup_ids:
                await self._delete(name)

    async def _read(self, backup: Backup) -> dict[BulkKey, bytes]:
        selection, slices = ArchiveSelection(self._standby.spec.namespaces), Slices()
        reading = self._term.repository(backup.spec.repository).read_objects(backup)
        objects, size_bytes = {}, 0
        try:
            async with concurrency.timeout(READ_S), contextlib.aclosing(reading) as items:
                async for item in items:
                    await slices.pause()
                    if selection.includes(item):
                        objects[BulkKey(item.resource, item.namespace, item.name)] = item.json
                        size_bytes += len(item.json)
                    if size_bytes > OBJECTS_BYTES_MAX:
                        raise _too_large(OBJECTS_BYTES_MAX)
        except TimeoutError:
            raise ApiError(Reason.TIMEOUT, f"its objects were not read in {READ_S:g} s") from None
        return objects

    def _name(self, backup_id: str, index: int) -> str:
        return f"{self._prefix}{backup_id}-{index}"

    def _names(self) -> list[str]:
        names = (entry.key.name for entry in self._term.cache.list("secrets", NAMESPACE))
        return [name for name in names if name.startswith(self._prefix)]

    async def _delete(self, name: str) -> None:
        error = await self._term.commit(Intent(IntentVerb.DELETE, "secrets", NAMESPACE, name))
        if error is not None and error.reason is not Reason.NOT_FOUND:
            raise error


def _too_large(limit_bytes: int) -> ApiError:
    message = f"its objects exceed {size_text(limit_bytes)}"
    return ApiError(Reason.BAD_REQUEST, f"{message}: divide the namespaces among several standbys")


def _encode(backup: Backup, objects: Mapping[BulkKey, bytes]) -> bytes:
    """Return compressed lines: the Backup in base64, and then each object with its key."""
    lines = [base64.b64encode(backup.SerializeToString())]
    for key, text in objects.items():
        tree = orjson.loads(text)
        if not is_server_side_applied(tree):
            tree["metadata"].pop("managedFields", None)
        lines.append(orjson.dumps([*key, tree]))
    return zlib.compress(b"\n".join(lines))


def _decode(data: bytes) -> StashedBackup | None:
    try:
        header, *lines = zlib.decompress(data).split(b"\n")
    except zlib.error:  # A part is missing.
        return None
    objects = {BulkKey(*key): tree for *key, tree in map(orjson.loads, lines)}
    return Backup.FromString(base64.b64decode(header)), objects
