"""Decides which of a schedule's backups have expired, and which backups are still needed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.backups import backup_damage, backups, restores
from holdfast.api.features.backups.backups import BackupPhase
from holdfast.api.objects.storage import claims

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupRetention
    from holdfast.api.messages import ObjectView

FAILED_KEPT_MAX = 3


class BackupExpiry(NamedTuple):
    """The result of applying a retention."""

    expired: list[Backup]
    next_at: float | None
    """When the next backup reaches its age limit, in Unix seconds."""


def apply(
    retention: BackupRetention,
    history: Sequence[Backup],
    now: float,
    is_outage: Callable[[float, float], bool] = lambda _start, _end: False,
) -> BackupExpiry:
    """Apply a retention to a schedule's backups, given with the oldest first.

    Failed and damaged backups do not count, so they never displace a good one. Whatever the limits,
    the newest good backup stays, as does the newest with the data of a claim that it had to skip.
    A backup that may share the data of a damaged one displaces no other. The time from one good
    backup to the next, or to now, adds to no age if it `is_outage`, so that neither a cluster that
    was off nor a wrong clock expires them all at once.
    """
    good = [backup for backup in history if backups.is_usable(backup)]
    trusted = {backup.metadata.name for backup in backup_damage.trusted(history)}
    counted = [position for position, item in enumerate(good) if item.metadata.name in trusted]
    # Any of the backups after the newest trusted one may be the newest that is readable.
    needed = _last_copies(good) | {item.metadata.name for item in good[max(counted, default=0) :]}
    surplus = counted[-retention.count] if 0 < retention.count <= len(counted) else 0
    outages = [gap for gap in pairwise((*map(backups.taken_at, good), now)) if is_outage(*gap)]
    expired, kept, times = [], [], []
    for position, backup in enumerate(good):
        is_needed = backup.metadata.name in needed
        has_age_limit = retention.HasField("maxAgeSeconds") and not is_needed
        taken_at = backups.taken_at(backup)
        paused_s = sum(end - start for start, end in outages if start >= taken_at)
        expires_at = taken_at + paused_s + retention.maxAgeSeconds
        if (position < surplus and not is_needed) or (has_age_limit and expires_at <= now):
            expired.append(backup)
        else:
            kept.append(backup)
            times += [expires_at] if has_age_limit else []
    oldest_kept = backups.taken_at(kept[0]) if kept else 0
    present = [backup for backup in history if not backups.is_deleted(backup)]
    failed = [backup for backup in present if backup.status.phase == BackupPhase.FAILED]
    expired += failed[:-FAILED_KEPT_MAX]
    expired += [item for item in failed[-FAILED_KEPT_MAX:] if backups.taken_at(item) < oldest_kept]
    # Parts of a damaged backup may be readable, so it stays as long as a good one would.
    damaged = [backup for backup in present if backups.damage(backup)]
    is_settled = all(backup.metadata.name in trusted for backup in kept)  # It records the doubt.
    for backup in damaged:
        is_displaced = 0 < retention.count <= len(kept)
        is_too_old = 0 < retention.maxAgeSeconds <= now - backups.taken_at(backup)
        if backups.taken_at(backup) < oldest_kept and (is_displaced or is_too_old) and is_settled:
            expired.append(backup)
    return BackupExpiry(expired, min(times, default=None))


def _last_copies(good: Sequence[Backup]) -> set[str]:
    """Return the names of the backups that must not expire."""
    if not good:
        return set()
    names = {good[-1].metadata.name}
    missing = {(skipped.namespace, skipped.claim) for skipped in backups.unprotected(good[-1])}
    for backup in reversed(good):
        if not missing:
            break
        saved = {(volume.namespace, volume.claim) for volume in backup.status.volumes}
        if saved & missing:
            names.add(backup.metadata.name)
            missing -= saved
    return names


def in_use(view: ObjectView) -> dict[str, str]:
    """Return a claim that is still being filled from it, for each backup that has one.

    `view` is a view of the control node's cache. A claim that asks for data which the backup lacks
    does not count, because it would keep the backup forever.
    """
    return {
        claims.backup_of(entry.message): f"{entry.key.namespace}/{entry.key.name}"
        for entry in view.list(claims.CLAIMS)
        if restores.is_incomplete(entry.message)
        and (backup := view.get(backups.BACKUPS, "", claims.backup_of(entry.message)))
        and backups.saved_volume(backup.message, *restores.source_claim(entry.message))
    }
