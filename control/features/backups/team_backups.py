"""Lets a team back up its namespace, without any permission for the cluster's Backups.

`team_rules` decides what it may write. The Backup or BackupSchedule is then admitted like any
other, and its hooks run as the user who asked for it.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSchedule, BackupSpec
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.objects.storage.claims import CLAIMS
from holdfast.control.access import authorize
from holdfast.control.features.backups import team_rules
from holdfast.control.features.backups.admission import permission_problem
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.rpc.v1 import backups_pb2 as wire
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.registry import Registry


class TeamBackups:
    """Writes the Backups and the schedules of teams, one at a time. The methods raise ApiError."""

    def __init__(self, cache: Cache, registry: Registry) -> None:
        self._cache = cache
        self._registry = registry
        self._lock = asyncio.Lock()

    async def create(self, spec: BackupSpec, caller: identity.Identity) -> Backup:
        """Begin a backup, and delete the team's oldest and failed ones."""
        return await self._begin(team_rules.offered_backup(self._cache, spec, caller), caller)

    async def create_for_copy(self, spec: BackupSpec, caller: identity.Identity) -> Backup:
        """Like `create`, for a backup that displaces only those of earlier copies."""
        backup = team_rules.offered_backup(self._cache, spec, caller)
        backup.metadata.labels[backups.COPY_LABEL] = "true"
        return await self._begin(backup, caller)

    async def _begin(self, backup: Backup, caller: identity.Identity) -> Backup:
        async with self._lock:
            if running := team_rules.unfinished_backup(self._cache, backups.team_of(backup)):
                raise ApiError(Reason.CONFLICT, f'the backup "{running}" is still running')
            expired = [*map(Intent.deletion_of, team_rules.displaced_by(self._cache, backup))]
            intent = Intent(IntentVerb.CREATE, backups.BACKUPS, "", "", backup)
            created: Backup = (await self._commit(intent, caller)).message
            if expired:
                await self._registry.commit(expired, identity.for_controller("backup"))
        return created

    async def set_schedule(
        self, request: wire.TeamScheduleChange, caller: identity.Identity
    ) -> BackupSchedule:
        """Create or replace the team's schedule, whose hooks then run as the caller."""
        async with self._lock:
            schedule = team_rules.offered_schedule(self._cache, request.spec, caller)
            name, verb = schedule.metadata.name, IntentVerb.CREATE
            if old := team_rules.schedule_of(self._cache, backups.team_of(schedule)):
                if not request.replace:
                    message = f'the namespace already has its schedule, "{name}"'
                    raise ApiError(Reason.ALREADY_EXISTS, message)
                verb, schedule.metadata.uid = IntentVerb.UPDATE, old.message.metadata.uid
            intent = Intent(verb, backups.SCHEDULES, "", name, schedule)
            written: BackupSchedule = (await self._commit(intent, caller)).message
        return written

    async def get_schedule(
        self, request: wire.TeamScheduleRequest, caller: identity.Identity
    ) -> BackupSchedule:
        """Return the team's schedule. Only those who could have written the hooks see them."""
        authorize(caller, "list", CLAIMS, namespace=request.namespace, view=self._cache)
        schedule = BackupSchedule()
        schedule.CopyFrom(self._schedule(request.namespace).message)
        schedule.metadata.ClearField("managedFields")
        if permission_problem(caller, [request.namespace], self._cache):
            schedule.metadata.ClearField("annotations")
            schedule.spec.template.ClearField("hooks")
        return schedule

    async def delete_schedule(
        self, request: wire.TeamScheduleRequest, caller: identity.Identity
    ) -> BackupSchedule:
        """Delete the team's schedule, also if the offer was withdrawn. Its backups stay."""
        if problem := permission_problem(caller, [request.namespace], self._cache):
            raise ApiError(Reason.FORBIDDEN, problem)
        entry = self._schedule(request.namespace)
        await self._commit(Intent.deletion_of(entry), caller)
        return entry.message

    def _schedule(self, namespace: str) -> CacheEntry[BackupSchedule]:
        if entry := team_rules.schedule_of(self._cache, namespace):
            return entry
        message = f'the namespace "{namespace}" has no schedule of its own: create one with --cron'
        raise ApiError(Reason.NOT_FOUND, message)

    async def _commit(self, intent: Intent, caller: identity.Identity) -> CacheEntry:
        (result,) = await self._registry.commit([intent], caller)
        if isinstance(result, ApiError):
            raise result
        assert result.entry is not None
        return result.entry
