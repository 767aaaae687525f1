"""Finds the URL and the credentials of a BackupRepository in the cache.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import holdfast.api.features.backups.restic.layout as layout
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.rpc.v1.volume_tasks_pb2 import RepositoryAccess
    from holdfast.control.controllers.reconcile import ClusterView


@dataclass(frozen=True, slots=True)
class RepositorySettings:
    """All that is needed to open the restic repositories of a BackupRepository."""

    url: str
    secret_data: Mapping[str, bytes] = field(repr=False)
    read_only: bool
    id: str
    """The ID of the restic repository of the objects, or "" if it has never been opened."""


def settings(view: ClusterView, name: str) -> RepositorySettings:
    """Return the settings of a repository.

    Raises ApiError: NOT_FOUND if the repository or its Secret is missing, INVALID for a bad Secret.
    """
    entry = view.get(backups.REPOSITORIES, "", name)
    if entry is None:
        raise ApiError(Reason.NOT_FOUND, f'the BackupRepository "{name}" does not exist')
    spec, reference = entry.message.spec, entry.message.spec.secretRef
    label = f'the Secret {reference.namespace}/{reference.name} of repository "{name}"'
    secret = view.get("secrets", reference.namespace, reference.name)
    if secret is None:
        raise ApiError(Reason.NOT_FOUND, f"{label} does not exist")
    data = dict(secret.message.data)
    if problem := layout.secret_problem(spec.url, data):
        raise ApiError(Reason.INVALID, f"{label} is invalid: {problem}")
    return RepositorySettings(spec.url, data, spec.readOnly, entry.message.status.id)


def volumes_access(view: ClusterView, backup: Backup, namespace: str) -> RepositoryAccess:
    """Return the access to a backup's volumes of one namespace. Raises as `settings` does."""
    repository = settings(view, backup.spec.repository)
    return layout.volumes_access(repository.url, repository.secret_data, namespace)
