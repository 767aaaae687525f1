"""Decides what the step that backs up a namespace before a release command writes and awaits.

The backup is a team's own, so its author needs only the role `edit` and an offered repository.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSpec
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups, remedies
from holdfast.applications.controller import authorship
from holdfast.control.features.backups import team_rules

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.control.controllers.reconcile import ClusterView

WAIT_S_MAX = 3600
"""How long a release waits for another backup of its team, and then for its own."""


def backup_for(view: ClusterView, release: ApplicationRelease, now: float) -> Backup | None:
    """Return the Backup to create, or None while the team has another. Raises ApiError."""
    meta = release.metadata
    spec = BackupSpec(namespaces=[meta.namespace])
    try:
        backup = team_rules.offered_backup(view, spec, authorship.identity_of(release.spec.author))
    except ApiError as error:
        raise ApiError(error.reason, f"its backup cannot be taken: {error.message}") from None
    if running := team_rules.unfinished_backup(view, meta.namespace):
        if now < release.status.since.seconds + WAIT_S_MAX:
            return None
        raise ApiError(Reason.TIMEOUT, f'its backup had to wait too long for "{running}"')
    backup.metadata.ClearField("generateName")
    backup.metadata.name = f"{meta.namespace}-release-{release.status.number}-{meta.uid[:8]}"
    backup.metadata.labels.update({backups.RELEASE_LABEL: "true"})
    backup.spec.activeDeadlineSeconds = WAIT_S_MAX
    return backup


def is_complete(view: ClusterView, release: ApplicationRelease) -> bool:
    """Return whether the release's backup has finished. Raises ApiError unless it is good."""
    name = release.status.backup
    if (entry := view.get(backups.BACKUPS, "", name)) is None:
        raise ApiError(Reason.NOT_FOUND, f'backup "{name}" was deleted')
    if not backups.is_finished(backup := entry.message):
        return False
    if problem := backups.shortcoming(backup, ()):
        raise ApiError(Reason.NOT_READY, problem)
    if problem := backups.defect_text(backup):
        raise ApiError(Reason.NOT_READY, problem + remedies.as_lines(backup))
    return True
