"""Follows a Backup until it has finished or is gone. The leader does not depend on it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason, not_found, tolerating
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.client import list_backups
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.client import Client

POLL_S = 0.2


async def until_finished(client: Client, backup: Backup) -> Backup:
    """Return the completed backup. Raises ApiError if it fails."""
    latest = await _follow(client, backup, backups.is_finished)
    if latest is None:
        raise ApiError(Reason.NOT_FOUND, f'backup "{backup.metadata.name}" was deleted')
    if reason := backups.unreadable_reason(latest):
        raise ApiError(Reason.BAD_REQUEST, reason)
    return latest


async def until_gone(client: Client, backup: Backup) -> None:
    """Wait for the end of a deletion. Raises ApiError if an attempt has failed."""
    latest = await _follow(client, backup, lambda item: _has_reason(item, backups.DELETION_FAILED))
    if latest is not None:
        message = f'backup "{backup.metadata.name}": {latest.status.message}'
        raise ApiError(Reason.UNAVAILABLE, f"{message}; the cluster keeps trying")


def _has_reason(backup: Backup, *reasons: str) -> bool:
    return any(condition.reason in reasons for condition in backup.status.conditions)


async def _read(client: Client, name: str) -> Backup:
    """Return a backup, or as much of it as a team may see. Raises ApiError."""
    with tolerating(Reason.FORBIDDEN):
        return await client.get(backups.BACKUPS, name)
    for backup in await list_backups(client, name):
        return backup
    raise not_found(backups.BACKUPS, name)


async def _follow(
    client: Client, backup: Backup, is_done: Callable[[Backup], bool]
) -> Backup | None:
    """Return the first version that is done, or None once the backup is gone."""
    name, shown = backup.metadata.name, ""
    async with StatusLine(f"backup {name}") as line:
        while True:
            try:
                latest = await _read(client, name)
            except ApiError as error:
                if error.reason is Reason.NOT_FOUND:
                    return None
                raise
            if latest.metadata.uid != backup.metadata.uid:
                return None
            if is_done(latest):
                return latest
            if (message := latest.status.message) != shown:
                shown = message
                line.text(f"backup {name}: {message}")
                is_queued = latest.status.phase == backups.BackupPhase.PENDING
                if message and (is_queued or _has_reason(latest, backups.RETRYING, backups.IN_USE)):
                    line.echo(message)  # A script's log shows these too.
            await asyncio.sleep(POLL_S)
