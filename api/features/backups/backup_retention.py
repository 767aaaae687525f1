"""Decides which of a schedule's backups have expired, and which backups are still needed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Container, Sequence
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

    Only good backups displace a good one, so as many incomplete or inconsistent ones as `count` can
    stay beside them. Whatever the limits, the newest good backup stays, as does the newest that is
    good for a namespace or a claim that a later one has a defect in. A backup that may share the
    data of a damaged one displaces no other. The time from one backup to the next, or to now, adds
    to no age if it `is_outage`, so that neither a cluster that was off nor a wrong clock expires
    them all at once.
    """
    usable = [backup for backup in history if backups.is_usable(backup)]
    good = [backup for backup in usable if backups.is_good(backup)]
    trusted = {backup.metadata.name for backup in backup_damage.trusted(history)}
    ends = _ends(retention, usable, trusted, now, is_outage)
    ends |= _ends(retention, good, trusted, now, is_outage)
    ends |= dict.fromkeys(_last_copies(usable), math.inf)
    expired = [backup for backup in usable if ends[backup.metadata.name] <= now]
    kept = [backup for backup in usable if ends[backup.metadata.name] > now]
    times = [end for end in ends.values() if now < end < math.inf]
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


def _ends(
    retention: BackupRetention,
    series: Sequence[Backup],
    trusted: Container[str],
    now: float,
    is_outage: Callable[[float, float], bool],
) -> dict[str, float]:
    """Return when each backup of a series expires, by name, if only that series counts."""
    counted = [position for position, item in enumerate(series) if item.metadata.name in trusted]
    surplus = counted[-retention.count] if 0 < retention.count <= len(counted) else 0
    outages = [gap for gap in pairwise((*map(backups.taken_at, series), now)) if is_outage(*gap)]
    ends = {}
    for position, backup in enumerate(series):
        taken_at, end = backups.taken_at(backup), math.inf
        if position < surplus:
            end = -math.inf
        # Any of the backups after the newest trusted one may be the newest that is readable.
        elif position < max(counted, default=0) and retention.HasField("maxAgeSeconds"):
            paused_s = sum(last - first for first, last in outages if first >= taken_at)
            end = taken_at + paused_s + retention.maxAgeSeconds
        ends[backup.metadata.name] = end
    return ends


def _last_copies(usable: Sequence[Backup]) -> set[str]:
    """Return the names of the last backups that are better than the newest in some part."""
    if not usable:
        return set()
    newest, names = usable[-1], set()
    torn = (volume for volume in newest.status.volumes if not backups.is_consistent(volume))
    missing = {(skipped.namespace, skipped.claim) for skipped in backups.unprotected(newest)}
    unreliable = missing | {(volume.namespace, volume.claim) for volume in torn}
    defective = backups.defective_namespaces(newest)
    for backup in reversed(usable):
        if not (unreliable or defective):
            break
        volumes = backup.status.volumes
        saved = {(volume.namespace, volume.claim) for volume in volumes}
        consistent = {(v.namespace, v.claim) for v in volumes if backups.is_consistent(v)}
        whole = set(backup.status.namespaces) - backups.defective_namespaces(backup)
        if saved & missing or consistent & unreliable or whole & defective:
            names.add(backup.metadata.name)
            missing, unreliable = missing - saved, unreliable - consistent
            defective -= whole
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
