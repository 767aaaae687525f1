"""Decides which backups may share the data that was found damaged in another.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups
from holdfast.api.objects import conditions

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup


def trusted(history: Sequence[Backup]) -> list[Backup]:
    """Return the usable backups of a repository that no known damage puts in doubt.

    A backup is in doubt if it has a namespace in common with a damaged one, and was neither started
    nor verified after that damage was found.
    """
    found_at = _found_at(history)
    return [
        backup
        for backup in filter(backups.is_usable, history)
        if max(backups.taken_at(backup), _verified_at(backup))
        > max((found_at.get(name, -1) for name in backup.status.namespaces), default=-1)
    ]


def needs_verification(backup: Backup, history: Sequence[Backup]) -> bool:
    """Return whether a new backup is the first of one of its namespaces since damage was found."""
    found_at = _found_at(history)
    affected = found_at.keys() & set(backup.status.namespaces)
    if not affected:
        return False
    for other in filter(backups.is_usable, history):
        taken_at = backups.taken_at(other)
        affected -= {name for name in other.status.namespaces if taken_at > found_at.get(name, 0)}
    return bool(affected)


def _found_at(history: Sequence[Backup]) -> dict[str, int]:
    """Return when a backup of each namespace was last found damaged."""
    damaged = sorted(filter(backups.damage, history), key=_verified_at)
    return {name: _verified_at(backup) for backup in damaged for name in backup.status.namespaces}


def _verified_at(backup: Backup) -> int:
    verified = conditions.condition(backup.status.conditions, backups.VERIFIED)
    return int(verified.lastTransitionTime.seconds) if verified else 0
