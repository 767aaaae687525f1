"""Measures the space that each volume takes, when the leader asks for that.

Images have no object map, which needs the exclusive lock. `rbd du` therefore asks the disks about
every 4 MiB of an image and of each snapshot, so volumes are measured one at a time. It only reads,
and works while the pool is full.
"""

from __future__ import annotations

import errno
import json
from collections import Counter
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.storage_reports_pb2 import PoolMeasurement
from holdfast.storaged.ceph.config import BLOCK_POOL, FILE_SYSTEM
from holdfast.storaged.commands import EngineError, ignoring

if TYPE_CHECKING:
    from holdfast.storaged.ceph.user import CephUser

VOLUMES_MAX = 1000
"""The result must fit into a report."""
IMAGE_S = 600.0


async def measure(admin: CephUser, measurement_id: int) -> PoolMeasurement:
    """Return the largest volumes, and the first error if some could not be measured."""
    used, errors = Counter[str](), list[str]()
    for list_volumes, size_of in ((_images, _image_bytes), (_subvolumes, _subvolume_bytes)):
        try:
            for entry in await list_volumes(admin):
                try:
                    with ignoring(errno.ENOENT):  # It was deleted meanwhile.
                        used[entry["name"]] = await size_of(admin, entry["name"])
                except EngineError as error:
                    errors.append(f"{entry['name']}: {error}")
        except (EngineError, OSError, ValueError, KeyError) as error:
            errors.append(str(error))
    largest = dict(used.most_common(VOLUMES_MAX))
    return PoolMeasurement(id=measurement_id, used_bytes=largest, error=next(iter(errors), ""))


async def _images(admin: CephUser) -> list[dict[str, str]]:
    return list(await admin.query_rbd("namespace", "ls", BLOCK_POOL))


async def _image_bytes(admin: CephUser, volume_id: str) -> int:
    """Add up the first snapshot, and what was written after each one."""
    place = ("--pool", BLOCK_POOL, "--namespace", volume_id)
    output = await admin.rbd("du", *place, "--exact", "--format=json", timeout_s=IMAGE_S)
    return sum(row["used_size"] for row in json.loads(output)["images"])


async def _subvolumes(admin: CephUser) -> list[dict[str, str]]:
    return list(await admin.query("fs subvolume ls", vol_name=FILE_SYSTEM))


async def _subvolume_bytes(admin: CephUser, volume_id: str) -> int:
    """Return the size of the current files. Ceph does not count what only snapshots hold."""
    info = await admin.query("fs subvolume info", vol_name=FILE_SYSTEM, sub_name=volume_id)
    if "bytes_used" not in info:
        raise EngineError(errno.ENOENT, "only its snapshots are left")
    return int(info["bytes_used"])
