"""Records with the monitors which volumes are deleted, and kept only to be taken back.

Attaching a volume removes its record. The monitors accept these writes while the pool is full. All
functions raise EngineError.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects.storage import deleted

if TYPE_CHECKING:
    from holdfast.api.objects.storage.deleted import DeletionRecord
    from holdfast.storaged.ceph.user import CephUser

_PREFIX = "holdfast/deleted/"


async def read_all(admin: CephUser) -> list[DeletionRecord]:
    """Return the valid records."""
    texts = await admin.query("config-key dump", key=_PREFIX)
    return [record for text in texts.values() for record in deleted.decode(text)]


async def write(admin: CephUser, record: DeletionRecord) -> None:
    """Mark a volume as deleted."""
    await admin.send("config-key set", key=_PREFIX + record.handle, val=deleted.encode([record]))


async def remove(admin: CephUser, volume_id: str) -> None:
    """Delete a volume's record, if it has one."""
    await admin.send("config-key rm", key=_PREFIX + volume_id)
