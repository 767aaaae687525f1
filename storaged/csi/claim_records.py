"""Records each volume's claim with the monitors, for a cluster that has forgotten the volume.

All functions raise EngineError.
"""

from __future__ import annotations

import errno
import json
from typing import TYPE_CHECKING

from holdfast.api.features.backups import restores
from holdfast.storaged.commands import ignoring

if TYPE_CHECKING:
    from holdfast.storaged.ceph.user import CephUser

_PREFIX = "holdfast/claims/"


async def read(admin: CephUser, volume_id: str) -> tuple[str, str]:
    """Return the claim as NAMESPACE/NAME and the volume's mode. Each is "" if it is unknown."""
    record = {}
    with ignoring(errno.ENOENT):
        record = json.loads(await admin.send("config-key get", key=_PREFIX + volume_id))
    return record.get("claim", ""), record.get("mode", "")


async def write(admin: CephUser, volume_id: str, claim: str, *, is_raw: bool) -> None:
    """Record a claim, unless it only fills the volume for another one."""
    namespace, _, name = claim.partition("/")
    if not name or restores.is_helper(namespace, name):
        return
    mode = "Block" if is_raw else "Filesystem"
    if await read(admin, volume_id) != (claim, mode):
        record = json.dumps({"claim": claim, "mode": mode})
        await admin.send("config-key set", key=_PREFIX + volume_id, val=record)


async def remove(admin: CephUser, volume_id: str) -> None:
    """Delete a volume's record, if it has one."""
    await admin.send("config-key rm", key=_PREFIX + volume_id)
