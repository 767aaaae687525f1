"""Reads all data of a backup, for `backup verify` and for the first backup after damage."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.features.backups.restic.repository import Restic
from holdfast.api.objects import conditions
from holdfast.api.values import times

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupStatus
    from holdfast.control.features.backups.repository import OpenedRepository

DAMAGE = (ResticCause.DAMAGED, ResticCause.NO_SNAPSHOT, ResticCause.NO_REPOSITORY)
"""The causes that show a backup to be damaged, once its repository has been opened."""


async def read_parts(repository: OpenedRepository, backup: Backup) -> AsyncGenerator[str, None]:
    """Yield the description of each part that has been read. Raises ResticError."""
    for part, restic, snapshot in _parts(repository, backup):
        try:
            await restic.read_all(snapshot)
        except ResticError as error:
            error.message = f"cannot read {part}: {error.message}"
            raise
        yield part


def record(status: BackupStatus, damage: ResticError | None, now: float) -> str:
    """Set the condition Verified, whose time is that of the last reading. Return its message."""
    if earlier := conditions.condition(status.conditions, backups.VERIFIED):
        status.conditions.remove(earlier)
    value, reason, message = "True", "Readable", f"all data was read at {times.time_text(int(now))}"
    if damage is not None:
        value, reason, message = "False", damage.cause, damage.message
    conditions.set_condition(status.conditions, backups.VERIFIED, value, now, reason, message)
    return message


def _parts(repository: OpenedRepository, backup: Backup) -> Iterator[tuple[str, Restic, str]]:
    """Yield the description, repository and snapshot ID of each part of a backup."""
    status = backup.status
    yield "the objects", repository.objects, status.objectsSnapshot
    if status.clusterSnapshot:
        yield "the cluster's identity", repository.objects, status.clusterSnapshot
    for namespace, snapshot in sorted(status.imageSnapshots.items()):
        yield f"the images of {namespace}", repository.objects, snapshot
    for volume in status.volumes:
        restic = repository.volumes(volume.namespace)
        yield f"claim {volume.namespace}/{volume.claim}", restic, volume.snapshot
