"""Chooses the newest suitable backup, for a restore that does not name one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup


def newest(
    available: Iterable[Backup], *, repository: str, schedule: str, namespaces: Collection[str]
) -> Backup:
    """Return the newest good backup that has the namespaces. Empty arguments select all.

    Without namespaces, a backup of the whole cluster is preferred. Raises ApiError if there is no
    backup, or if the candidates are of different things, so that the choice would be a guess.
    """
    candidates = [
        backup
        for backup in sorted(available, key=backups.age_order)
        if backups.is_good(backup)
        and repository in ("", backup.spec.repository)
        and schedule in ("", backup.spec.schedule)
        and set(namespaces) <= set(backup.status.namespaces)
    ]
    if not namespaces and not schedule:
        candidates = [backup for backup in candidates if not backup.spec.namespaces] or candidates
    if not candidates:
        message = "there is no completed backup"
        message += f' of the schedule "{schedule}"' if schedule else ""
        message += f" with the namespaces {', '.join(namespaces)}" if namespaces else ""
        message += f' in the repository "{repository}"' if repository else ""
        raise ApiError(Reason.NOT_FOUND, message)
    by_origin = {
        (backup.status.cluster, *(() if namespaces or schedule else backup.spec.namespaces)): backup
        for backup in candidates
    }
    if len(by_origin) > 1:
        names = ", ".join(backup.metadata.name for backup in by_origin.values())
        message = "the backups are of different clusters or namespaces, so name one"
        raise ApiError(Reason.BAD_REQUEST, f"{message}; the newest of each are {names}")
    return candidates[-1]


def going_back(available: Iterable[Backup], first: Backup) -> list[Backup]:
    """Return a backup and the earlier good ones of its cluster and repository, the newest first."""
    earlier = (
        backup
        for backup in available
        if backups.is_good(backup)
        and backups.age_order(backup) < backups.age_order(first)
        and backup.status.cluster == first.status.cluster
        and backup.spec.repository == first.spec.repository
    )
    return [first, *sorted(earlier, key=backups.age_order, reverse=True)]
