"""Decides when a backup may start, and when data may be deleted from a repository.

Backups of the same namespace must not overlap, because the after command of one would undo the
before command of the other. restic cannot delete from a repository while it saves to it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup

RUNNING_MAX = 4


@dataclass(slots=True)
class BackupQueue:
    """What the leader is doing in the repositories."""

    running: dict[str, Backup] = field(default_factory=dict)
    """The backups that have started, by UID."""
    deleting: set[str] = field(default_factory=set)
    """The repositories that have data to delete. They get their turn between two backups."""

    def is_idle(self, repository: str) -> bool:
        """Return whether no backup writes to the repository."""
        return all(other.spec.repository != repository for other in self.running.values())

    def obstacle(self, backup: Backup) -> str:
        """Return what a backup must wait for, or ""."""
        spec = backup.spec
        for other in self.running.values():
            theirs = other.spec.namespaces
            if not (spec.namespaces and theirs and set(theirs).isdisjoint(spec.namespaces)):
                return f'waiting for backup "{other.metadata.name}" of the same namespaces'
        if len(self.running) >= RUNNING_MAX:
            return f"waiting, because {RUNNING_MAX} backups are running"
        if spec.repository in self.deleting and self.is_idle(spec.repository):
            return "waiting while old backups are deleted from the repository"
        return ""
