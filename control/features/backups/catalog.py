"""Compares a repository's snapshots with the cluster's Backup objects. The repository is right.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BackupPhase
from holdfast.control.features.backups import manifest

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.features.backups.restic.repository import ResticSnapshot
    from holdfast.control.controllers.reconcile import ClusterView

_NAME_CHARACTERS_MAX = 240


class CatalogDifference(NamedTuple):
    """What a list of snapshots shows that the Backup objects do not."""

    manifests: list[ResticSnapshot]
    """The manifests that may commit a backup which is unknown or Failed here, the newest first."""
    vanished: list[Backup]
    """The completed backups that the repository no longer has."""


def listed(view: ClusterView, repository: str) -> list[Backup]:
    """Return the Backup objects of a repository."""
    entries = view.by_index(backups.BACKUPS, backups.BY_REPOSITORY, repository)
    return [entry.message for entry in entries]


def compare(known: Sequence[Backup], snapshots: Sequence[ResticSnapshot]) -> CatalogDifference:
    """Compare. `known` must be older than `snapshots`, or a new backup would count as vanished."""
    manifests = [snapshot for snapshot in snapshots if manifest.TAG in snapshot.tags]
    committed_tags = {tag for snapshot in manifests for tag in snapshot.tags}
    ids = {snapshot.id for snapshot in snapshots}
    settled_tags = {
        manifest.id_tag(backup.status.id) for backup in known if not may_be_replaced(backup)
    }
    vanished = [
        backup
        for backup in known
        if backup.status.phase == BackupPhase.COMPLETED and not backups.is_deleted(backup)
        if manifest.id_tag(backup.status.id) not in committed_tags
        or backup.status.objectsSnapshot not in ids
    ]
    unknown = [snapshot for snapshot in manifests if settled_tags.isdisjoint(snapshot.tags)]
    return CatalogDifference(unknown[::-1], vanished)


def may_be_replaced(backup: Backup) -> bool:
    """Return whether a manifest overrules the status. A commit can succeed and report an error."""
    return backup.status.phase == BackupPhase.FAILED and not backups.is_deleted(backup)


def import_name(view: ClusterView, backup: Backup) -> str:
    """Return the name for a backup that was found in a repository."""
    name = backup.metadata.name
    if view.get(backups.BACKUPS, "", name) is None:
        return name
    return f"{name[:_NAME_CHARACTERS_MAX].rstrip('.-')}-{backup.status.id[:8]}"
