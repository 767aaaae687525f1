"""Writes a backup's objects for a standby, through the API and the restore library."""

from __future__ import annotations

import asyncio
from collections.abc import Container, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from holdfast.api import codec, kinds
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import standbys
from holdfast.api.features.backups.restore.objects import NAMESPACES, JsonObject, describe
from holdfast.api.features.backups.restore.plan import RestoreAction, RestoreItem, RestorePlan
from holdfast.api.features.backups.restore.runner import RestoreRunner
from holdfast.api.features.backups.standbys import StandbyPhase
from holdfast.api.kinds import held_data
from holdfast.control.features.backups.standby import decisions
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.api.messages import ApiObject
    from holdfast.api.standbys.v1.standbys_pb2 import Standby
    from holdfast.control.features.backups.standby.decisions import StandbyTarget
    from holdfast.control.features.backups.term import BackupTerm

MANAGER = "holdfast-standby"
CREATE_ATTEMPTS = 3
"""How often a promotion tries to create an object, whose webhook may only just be starting."""
CREATE_RETRY_S = 5.0


class _FencedClient(Client):
    """Updates an object only while the standby is still in the phase in which it was loaded.

    A deposed leader's calls can reach the new one. An update names the version that was read before
    this check, so it cannot overwrite anything that was written after the promotion.
    """

    standby: Standby

    async def update(self, resource: str, message: ApiObject, **options: Any) -> Any:
        latest = await self.get(standbys.RESOURCE, self.standby.metadata.name)
        expected = self.standby.metadata.uid, self.standby.status.phase
        if (latest.metadata.uid, latest.status.phase) != expected:
            raise ApiError(Reason.FORBIDDEN, "the standby has been promoted or replaced")
        return await super().update(resource, message, **options)


class StandbyObjects:
    """The objects of one Standby in one phase. The methods raise ApiError."""

    def __init__(self, term: BackupTerm, standby: Standby, endpoint: Endpoint) -> None:
        self._term = term
        self._standby = standby
        self._endpoint = endpoint
        self._uid = standby.metadata.uid

    async def update(
        self, target: StandbyTarget, resources: Container[str] | None = None
    ) -> tuple[list[str], list[str]]:
        """Write the passive objects, or those of some resources. Return failures and warnings."""
        assert self._standby.status.phase == StandbyPhase.FOLLOWING
        items = [
            item
            for item in decisions.passive_items(target)
            if resources is None or item.key.resource in resources
        ]
        plan = await self._following_plan(target, items)
        failures = await self._run(plan)
        # An object with an immutable field, such as a binding's role, can only be created anew.
        rejected = [
            item.key
            for item in plan.with_action(RestoreAction.REPLACE)
            if item.key in failures and item.key.resource in decisions.REMOVABLE
        ]
        for key in rejected:
            await self._delete(key)
        if rejected:
            failures = await self._run(await self._following_plan(target, items))
        kept = plan.with_action(RestoreAction.KEEP)
        text = "differs from the backup, and is kept because the standby did not restore it"
        return _failure_texts(failures), [f"{describe(item.key)} {text}" for item in kept]

    async def remove_others(self, target: StandbyTarget) -> None:
        """Remove the standby's passive objects that the backup lacks."""
        assert self._standby.status.phase == StandbyPhase.FOLLOWING
        wanted, slices = {item.key for item in decisions.passive_items(target)}, Slices()
        for resource in decisions.REMOVABLE:
            for entry in self._term.cache.list(resource):
                await slices.pause()
                if (key := BulkKey(*entry.key)) not in wanted:
                    await self._delete(key)

    async def create_all(self, target: StandbyTarget) -> list[str]:
        """Create all objects that do not exist, which starts the applications. Return failures."""
        failures: dict[BulkKey, str] = {}
        for attempt in range(CREATE_ATTEMPTS):
            plan = decisions.promotion_plan(target, await self._existing(target.items), self._uid)
            if attempt:  # What has been deleted since the first attempt stays deleted.
                items = [item for item in plan.items if item.existing or item.key in failures]
                plan = replace(plan, items=items)
            if not (failures := await self._run(plan)):
                break
            await asyncio.sleep(CREATE_RETRY_S)
        return _failure_texts(failures)

    async def _following_plan(
        self, target: StandbyTarget, items: Sequence[RestoreItem]
    ) -> RestorePlan:
        existing = await self._existing(items)
        return await asyncio.to_thread(
            decisions.following_plan, target.contents.name, items, existing, self._uid
        )

    async def _existing(self, items: Sequence[RestoreItem]) -> dict[BulkKey, JsonObject]:
        namespaces = {BulkKey(NAMESPACES, "", item.key.namespace) for item in items}
        existing, slices = {}, Slices()
        for key in {item.key for item in items} | namespaces:
            await slices.pause()
            if entry := self._term.cache.get(*key):
                existing[key] = codec.to_json(entry.message)
        return existing

    async def _run(self, plan: RestorePlan) -> dict[BulkKey, str]:
        async with _FencedClient.connect(self._endpoint, manager=MANAGER) as client:
            client.standby = self._standby
            return (await RestoreRunner(client, plan).run()).failures

    async def _delete(self, key: BulkKey) -> None:
        """Delete an object if it belongs to the standby, and holds no data."""
        entry = self._term.cache.get(*key)
        if entry is None or not decisions.owns(self._uid, key, entry.message):
            return
        if held_data.reason(kinds.by_resource(key.resource), entry.message):
            return
        intent = Intent(IntentVerb.DELETE, *key, expect_revision=entry.revision)
        error = await self._term.commit(intent)
        if error is not None and error.reason is not Reason.NOT_FOUND:
            raise error


def _failure_texts(failures: dict[BulkKey, str]) -> list[str]:
    return [f"{describe(key)} was not written: {text}" for key, text in failures.items()]
