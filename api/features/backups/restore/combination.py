"""Combines what was read of several backups of one cluster into the contents of one restore.

A namespace comes whole from one backup, with its Namespace, its volumes and its team's schedule.
Only the files of a claim that this backup leaves out may come from an earlier one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.bulk.batching import CRD_RESOURCE, BulkKey
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BackupSkipReason
from holdfast.api.features.backups.restore import choice
from holdfast.api.features.backups.restore.objects import (
    NAMESPACES,
    BackupContents,
    JsonObject,
    annotation,
    label,
    value_at,
)
from holdfast.api.objects.storage import claims
from holdfast.api.values import times

if TYPE_CHECKING:
    from holdfast.api.features.backups.restore.choice import RestoreSources

_WITHOUT_FILES = (BackupSkipReason.NO_DATA, BackupSkipReason.DELETED)


def with_namespaces(
    contents: BackupContents, other: BackupContents, names: Collection[str], *, is_newer: bool
) -> BackupContents:
    """Return the contents, with these namespaces as `other` has them."""
    taken = {key: tree for key, tree in other.objects.items() if _namespace_of(key, tree) in names}
    objects = {
        key: tree
        for key, tree in contents.objects.items()
        if _namespace_of(key, tree) not in names or _outlives_namespace_backup(key, tree)
    }
    definitions = {BulkKey(CRD_RESOURCE, "", key.resource) for key in taken}
    taken |= {key: other.objects[key] for key in other.objects.keys() & definitions}
    if not is_newer:  # Of the objects beside the namespace, the later version counts.
        later = (CRD_RESOURCE, backups.SCHEDULES)
        taken = {
            k: tree for k, tree in taken.items() if k.resource not in later or k not in objects
        }
    volume_bytes = {k: n for k, n in contents.volume_bytes.items() if k.namespace not in names}
    volume_bytes |= {k: n for k, n in other.volume_bytes.items() if k.namespace in names}
    return replace(
        contents,
        objects=objects | taken,
        volume_bytes=volume_bytes,
        withheld=tuple(dict.fromkeys((*contents.withheld, *other.withheld))),
        origins={**contents.origins, **dict.fromkeys(taken, other.name)},
    )


def with_earlier_files(contents: BackupContents, sources: RestoreSources) -> BackupContents:
    """Return the contents, with files for the claims that the backup of their namespace skips."""
    volume_bytes, origins = dict(contents.volume_bytes), dict(contents.origins)
    for key in _skipped_claims(contents, sources):
        # A backup from before the claim's creation has another claim of that name.
        created = value_at(contents.objects[key], "metadata", "creationTimestamp")
        since = times.parse_time(created)[0] if created else 0
        candidates = (item for item in sources.earlier if backups.taken_at(item) >= since)
        backup = choice.newest_of_claim(candidates, key.namespace, key.name)
        if backup and (volume := backups.saved_volume(backup, key.namespace, key.name)):
            volume_bytes[key], origins[key] = volume.bytes, backup.metadata.name
    return replace(contents, volume_bytes=volume_bytes, origins=origins)


def _skipped_claims(contents: BackupContents, sources: RestoreSources) -> Iterator[BulkKey]:
    for key, tree in contents.objects.items():
        if key.resource != claims.CLAIMS or annotation(tree, backups.CLAIM_ANNOTATION) == "false":
            continue
        skipped = sources.of(key.namespace).status.skipped
        if any(
            (item.namespace, item.claim) == key[1:] and item.reason not in _WITHOUT_FILES
            for item in skipped
        ):
            yield key


def _namespace_of(key: BulkKey, tree: JsonObject) -> str:
    """Return the namespace to which an object belongs, even if it is cluster-scoped, or ""."""
    if key.resource == NAMESPACES:
        return key.name
    if key.resource == claims.VOLUMES:
        return value_at(tree, "spec", "claimRef", "namespace") or ""
    return label(tree, backups.TEAM_LABEL) if key.resource == backups.SCHEDULES else key.namespace


def _outlives_namespace_backup(key: BulkKey, tree: JsonObject) -> bool:
    """Return whether an object may exist although a backup of its namespace lacks it."""
    if key.resource == claims.VOLUMES:
        return bool(value_at(tree, "spec", "persistentVolumeReclaimPolicy") == "Retain")
    return key.resource == backups.SCHEDULES  # Backups of earlier releases have none.
