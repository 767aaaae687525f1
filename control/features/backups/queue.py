"""Decides when a backup may start, and when data may be deleted from a repository.

Backups of the same namespace must not overlap, because the after command of one would undo the
before command of the other. restic cannot delete from a repository while it saves to it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup

RUNNING_MAX = 4
TEAMS_RUNNING_MAX = RUNNING_MAX - 1
"""The backups of all teams together leave a place for an administrator's."""


@dataclass(slots=True)
class BackupQueue:
    """What the leader is doing in the repositories."""

    running: dict[str, Backup] = field(default_factory=dict)
    """The backups that have started, by UID."""
    deleting: set[str] = field(default_factory=set)
    """The repositories that have data to delete. They get their turn between two backups."""
    waiting: dict[str, Backup] = field(default_factory=dict)
    """The backups that wait for their turn, by UID."""

    def is_idle(self, repository: str) -> bool:
        """Return whether no backup writes to the repository."""
        return all(other.spec.repository != repository for other in self.running.values())

    def obstacle(self, backup: Backup) -> str:
        """Return what a backup must wait for, or ""."""
        spec = backup.spec
        for other in self.running.values():
            if _overlap(backup, other):
                return f'waiting for backup "{other.metadata.name}" of the same namespaces'
        if backups.team_of(backup) and (obstacle := self._team_obstacle(backup)):
            return obstacle
        if len(self.running) >= RUNNING_MAX:
            return f"waiting, because {RUNNING_MAX} backups are running"
        if spec.repository in self.deleting and self.is_idle(spec.repository):
            return "waiting while old backups are deleted from the repository"
        return ""

    def _team_obstacle(self, backup: Backup) -> str:
        if sum(bool(backups.team_of(item)) for item in self.running.values()) >= TEAMS_RUNNING_MAX:
            return f"waiting, because {TEAMS_RUNNING_MAX} backups of teams are running"
        # A backup of the whole cluster needs a moment in which no other one runs.
        if backup.spec.schedule:
            for other in self.waiting.values():
                if not backups.team_of(other) and _overlap(backup, other):
                    return f'waiting for backup "{other.metadata.name}" of the same namespaces'
        return ""


def _overlap(first: Backup, second: Backup) -> bool:
    ours, theirs = first.spec.namespaces, second.spec.namespaces
    return not (ours and theirs and set(theirs).isdisjoint(ours))
