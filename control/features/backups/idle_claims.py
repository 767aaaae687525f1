"""Has a node mount a replicated volume that no pod uses, so that a backup can read it."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups
from holdfast.control.features.backups import claim_plan
from holdfast.control.features.volumes import readers

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.control.features.backups.term import BackupTerm

MOUNT_S_MAX = 180.0
WASTED_S_MAX = 360.0
"""Once failed mounts have taken this long in a namespace, its other idle claims are skipped."""
POLL_S = 0.25


async def mount(
    term: BackupTerm, backup: Backup, namespace: str, name: str, wasted_s: float
) -> str:
    """Wait until the claim is mounted or gone. Return why it cannot be mounted, or ""."""
    cache, deadline = term.cache, term.clock() + MOUNT_S_MAX
    while claim := claim_plan.idle_claim(cache, namespace, name):
        if wasted_s >= WASTED_S_MAX:
            return "the backup has waited too long for other claims of the namespace"
        if term.clock() >= deadline:
            return f"no node mounted it within {MOUNT_S_MAX:g} s"
        # The previous claim's reader ends first, so a quota needs room for only one.
        previous = cache.by_index("pods", "owner", backup.metadata.uid)
        is_next = all(entry.key.namespace != namespace for entry in previous)
        intent = readers.creation(cache, backups.BACKUPS, backup, claim) if is_next else None
        if intent is not None and (error := await term.commit(intent)):
            return f"a pod for reading it was rejected: {error.message}"
        await asyncio.sleep(POLL_S)
    return ""
