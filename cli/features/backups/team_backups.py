"""Takes a consistent backup of one namespace for other commands, with the role `edit` alone."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSpec
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.client import list_backups, may_create
from holdfast.cli import session
from holdfast.cli.features.backups import following, specs
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.client import Client

WAIT_S_MAX = 3600
"""How long to wait for the team's earlier backup."""
_POLL_S = 1.0
_SERVICE = "/holdfast.api.rpc.v1.Backups"


async def require_offer(client: Client, namespace: str) -> None:
    """Raise ApiError if it is certain that no repository is offered to a namespace."""
    with tolerating(Reason.FORBIDDEN):
        listed = None
        with tolerating(Reason.NOT_FOUND):
            listed = await client.get("namespaces", namespace)
        if listed is not None and listed.metadata.annotations.get(backups.OFFER):
            return
        raise ApiError(Reason.BAD_REQUEST, backups.missing_offer(namespace))


async def find(client: Client, name: str) -> Backup | None:
    """Return what the user may see of a backup, or None. Raises ApiError."""
    return next(iter(await list_backups(client, name)), None)


async def take(client: Client, namespace: str, *, is_for_copy: bool = False) -> Backup:
    """Return a new, completed backup. Those for copies expire apart. Raises ApiError."""
    spec = BackupSpec(namespaces=[namespace])
    try:
        backup = await _begin(client, "CreateForCopy" if is_for_copy else "CreateForTeam", spec)
    except ApiError as error:
        if error.reason is not Reason.FORBIDDEN or not await may_create(
            client, backups.BACKUPS, ""
        ):
            raise
        await specs.choose_repository(client, spec)  # An administrator needs no offer.
        new = Backup(spec=spec)
        new.metadata.generateName = f"{namespace}-"
        backup = await client.create(backups.BACKUPS, new)
    return await following.until_finished(client, backup)


async def _begin(client: Client, method: str, spec: BackupSpec) -> Backup:
    async with StatusLine("waiting for the namespace's earlier backup"):
        for _ in range(int(WAIT_S_MAX / _POLL_S)):
            with tolerating(Reason.CONFLICT):
                return await session.call(
                    client, f"{_SERVICE}/{method}", spec, Backup, "backup create -n"
                )
            await asyncio.sleep(_POLL_S)
    raise ApiError(Reason.TIMEOUT, "the namespace's earlier backup is still running")
