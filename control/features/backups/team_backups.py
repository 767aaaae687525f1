"""Lets a team back up its namespace, without any permission for the cluster's Backups.

An administrator offers a repository with an annotation of the Namespace, which a team cannot write.
The Backup is admitted like any other, and its hooks run as the user who asked for it.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSpec
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.control.features.backups.admission import permission_problem
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.registry import Registry

OFFER = "holdfast.dev/backup-repository"
TEAM_LABEL = "holdfast.dev/backup-of"
KEPT_MAX = 10
"""How many of a team's completed backups stay when it begins another."""


class TeamBackups:
    """Creates the Backups of teams, one at a time."""

    def __init__(self, cache: Cache, registry: Registry) -> None:
        self._cache = cache
        self._registry = registry
        self._lock = asyncio.Lock()

    async def create(self, spec: BackupSpec, caller: identity.Identity) -> Backup:
        """Begin a backup, and delete the team's oldest and failed ones. Raises ApiError."""
        backup = self._offered(spec, caller)
        async with self._lock:
            earlier = [
                entry
                for entry in self._cache.list(backups.BACKUPS)
                if entry.labels.get(TEAM_LABEL) == spec.namespaces[0] and not entry.is_deleting
            ]
            if running := [each for each in earlier if not backups.is_finished(each.message)]:
                raise ApiError(
                    Reason.CONFLICT, f'the backup "{running[0].key.name}" is still running'
                )
            intent = Intent(IntentVerb.CREATE, backups.BACKUPS, "", "", backup)
            (result,) = await self._registry.commit([intent], caller)
            if isinstance(result, ApiError):
                raise result
            earlier.sort(key=lambda each: each.created)
            kept = [each for each in earlier if not backups.unreadable_reason(each.message)][
                -KEPT_MAX:
            ]
            if expired := [Intent.deletion_of(each) for each in earlier if each not in kept]:
                await self._registry.commit(expired, identity.for_controller("backup"))
        assert result.entry is not None
        created: Backup = result.entry.message
        return created

    def _offered(self, spec: BackupSpec, caller: identity.Identity) -> Backup:
        if len(spec.namespaces) != 1 or spec.schedule:
            message = "without a role for Backups, you can back up one namespace: give -n"
            raise ApiError(Reason.FORBIDDEN, message)
        if spec.HasField("activeDeadlineSeconds") or spec.HasField("retrySeconds"):
            message = "other backups wait for yours, so only an administrator can set time limits"
            raise ApiError(Reason.FORBIDDEN, message)
        if problem := permission_problem(caller, spec.namespaces, self._cache):
            raise ApiError(Reason.FORBIDDEN, problem)
        entry = self._cache.get("namespaces", "", namespace := spec.namespaces[0])
        offered = entry.message.metadata.annotations.get(OFFER) if entry else None
        if not offered or spec.repository not in ("", offered):
            message = (
                f"an administrator must first offer the repository: holdfast annotate namespace"
                f" {namespace} {OFFER}={spec.repository or 'NAME'}"
            )
            raise ApiError(Reason.FORBIDDEN, message)
        backup = Backup(spec=spec)
        backup.spec.repository, backup.metadata.generateName = offered, f"{namespace}-"
        backup.metadata.labels.update({TEAM_LABEL: namespace})
        return backup
