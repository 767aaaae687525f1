"""Reads what a plan needs: the backup's objects, the cluster's, and the caller's permissions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import orjson

from holdfast.api import codec, kinds
from holdfast.api.bulk import lookups
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.backups import backups
from holdfast.api.features.backups import client as backup_calls
from holdfast.api.features.backups.restore import combination, copy_checks, plan, pod_waits
from holdfast.api.features.backups.restore.choice import RestoreSources
from holdfast.api.features.backups.restore.objects import BackupContents, JsonObject, RestoreScope
from holdfast.api.objects.storage import claims, replicated
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.client import Client

OBJECTS_BYTES_MAX = 512 << 20
"""The most JSON that one restore holds in memory."""


async def make_plan(client: Client, backup: Backup, scope: RestoreScope) -> plan.RestorePlan:
    """Return what restoring a part of the backup would do. Writes nothing, and raises ApiError."""
    return await plan_from(client, RestoreSources(backup), scope)


async def plan_from(
    client: Client, sources: RestoreSources, scope: RestoreScope
) -> plan.RestorePlan:
    """Return the plan of a restore from one or more backups, as `make_plan` does."""
    contents = await _read_sources(client, sources, scope)
    has_repositories = any(key.resource == backups.REPOSITORIES for key in contents.objects)
    listed = (await client.list(backups.REPOSITORIES)).objects if has_repositories else ()
    known = {text for item in listed for text in (item.spec.url, item.status.id) if text}
    prepared = plan.prepare(contents, scope, known)
    prepared = plan.with_history(prepared, contents, scope)
    groups: dict[tuple[str, str], list[BulkKey]] = {}
    for item in prepared.items:
        groups.setdefault(item.key[:2], []).append(item.key)
    may_create_all = await backup_calls.may_create(client, "*.*", "")
    existing: dict[BulkKey, JsonObject] = {}
    forbidden = set()
    for group, keys in groups.items():
        if not may_create_all and not await backup_calls.may_create(client, *group):
            forbidden.add(group)
        try:
            existing |= await _read_existing(client, keys)
        except ApiError as error:
            if error.reason is not Reason.FORBIDDEN:
                raise
            forbidden.add(group)
    decided = pod_waits.without_needless(plan.decide(prepared, scope, existing, forbidden))
    await copy_checks.check_egress(client, decided, scope)
    if keys := plan.needing_pool(decided.with_action(plan.RestoreAction.CREATE)):
        with tolerating(Reason.FORBIDDEN):  # The claims then say what they wait for.
            if not await _read_existing(client, [BulkKey(claims.CLASSES, "", replicated.CLASS)]):
                message = (
                    f"claim {keys[0].namespace}/{keys[0].name} needs the storage class"
                    f' "{replicated.CLASS}", which this cluster lacks: run `holdfast storage'
                    f" enable` first, or add `--storage-class {replicated.CLASS}=standard`"
                )
                raise ApiError(Reason.BAD_REQUEST, message)
    return decided


async def _read_sources(
    client: Client, sources: RestoreSources, scope: RestoreScope
) -> BackupContents:
    groups: dict[str, list[str]] = {}
    for namespace, backup in sources.namespaces.items():
        groups.setdefault(backup.metadata.name, []).append(namespace)
    own = [name for name in scope.namespaces if name not in sources.namespaces]
    contents, left_bytes = await _read_backup(client, sources.main, own, OBJECTS_BYTES_MAX)
    for names in groups.values():
        backup = sources.of(names[0])
        other, left_bytes = await _read_backup(client, backup, names, left_bytes)
        is_newer = backups.age_order(backup) > backups.age_order(sources.main)
        contents = combination.with_namespaces(contents, other, names, is_newer=is_newer)
    return combination.with_earlier_files(contents, sources)


async def _read_backup(
    client: Client, backup: Backup, namespaces: Sequence[str], left_bytes: int
) -> tuple[BackupContents, int]:
    """Return some or all namespaces of a backup, and what then remains of `left_bytes`."""
    name = backup.metadata.name
    objects: dict[BulkKey, JsonObject] = {}
    withheld: list[tuple[str, str]] = []
    async for reply in backup_calls.read_objects(client, name, namespaces):
        left_bytes -= reply.ByteSize()
        if left_bytes < 0:
            limit = size_text(OBJECTS_BYTES_MAX)
            message = f"the objects exceed {limit}: restore a few namespaces at a time"
            raise ApiError(Reason.BAD_REQUEST, message)
        for item in reply.objects:
            objects[BulkKey(item.resource, item.namespace, item.name)] = orjson.loads(item.json)
        withheld += [(item.resource, item.namespace) for item in reply.withheld]
    volume_bytes = {
        BulkKey(claims.CLAIMS, volume.namespace, volume.claim): volume.bytes
        for volume in backup.status.volumes
        if volume.snapshot
    }
    return BackupContents(name, objects, volume_bytes, tuple(withheld)), left_bytes


async def _read_existing(client: Client, keys: list[BulkKey]) -> dict[BulkKey, JsonObject]:
    try:
        messages = await lookups.get_existing(client, keys)
    except ApiError as error:
        if error.reason is Reason.NOT_FOUND and kinds.is_custom(keys[0].resource):
            return {}  # Its CRD is not restored yet.
        raise
    return {key: codec.to_json(message) for key, message in messages.items()}
