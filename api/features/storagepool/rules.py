"""The defaults and validation of StoragePool.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
import re
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool import pools
from holdfast.api.objects.storage import replicated
from holdfast.api.values import names, quantity

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDisk, StoragePool

FILE_BYTES_MAX = 1 << 50
KEY_GENERATION_MAX = 1 << 53
_DEVICE = re.compile(r"/dev/[\w/.:+@=#-]{1,250}", re.ASCII)


def name_rule(name: str) -> str:
    """Return why a name is invalid, or ""."""
    return (
        ""
        if name == replicated.POOL_NAME
        else f'must be "{replicated.POOL_NAME}", because a cluster has only one'
    )


def device_rule(path: str) -> str:
    """Return why the path of a device is invalid, or ""."""
    is_valid = _DEVICE.fullmatch(path) and posixpath.normpath(path) == path
    return "" if is_valid else "must be the path of a block device, such as /dev/sdb"


def size_rule(size: str) -> str:
    """Return why the size of a file is invalid, or ""."""
    try:
        is_valid = pools.DISK_BYTES_MIN <= quantity.to_int(size) <= FILE_BYTES_MAX
    except ValueError:
        is_valid = False
    limits = f"from {pools.DISK_BYTES_MIN >> 30}Gi to {FILE_BYTES_MAX >> 50}Pi"
    return "" if is_valid else f"must be a size {limits}, such as 50Gi"


def default(pool: StoragePool) -> None:
    """Fill in the reserve."""
    if not pool.spec.HasField("reservePercent"):
        pool.spec.reservePercent = pools.RESERVE_PERCENT_DEFAULT


def validate(pool: StoragePool, errors: FieldErrors) -> None:
    """Report the field errors of a StoragePool."""
    spec, limits = pool.spec, (pools.RESERVE_PERCENT_MIN, pools.RESERVE_PERCENT_MAX)
    errors.between("spec.reservePercent", spec.reservePercent, *limits)
    errors.between("spec.keyGeneration", spec.keyGeneration, 0, KEY_GENERATION_MAX)
    if len(spec.disks) > pools.DISKS_MAX:
        errors.too_many("spec.disks", len(spec.disks), pools.DISKS_MAX)
        return
    seen: set[str] = set()
    devices: dict[str, set[str]] = {disk.node: set() for disk in spec.disks}
    for index, disk in enumerate(spec.disks):
        path = f"spec.disks[{index}]"
        errors.name(f"{path}.name", disk.name, names.label(disk.name))
        errors.unique(f"{path}.name", disk.name, seen)
        errors.name(f"{path}.node", disk.node, names.subdomain(disk.node))
        if bool(disk.device) == bool(disk.size):
            errors.invalid_unquoted(path, "must have either a device or a size")
        elif disk.device:
            errors.rule(f"{path}.device", disk.device, device_rule(disk.device))
            errors.unique(f"{path}.device", disk.device, devices[disk.node])
        else:
            errors.rule(f"{path}.size", disk.size, size_rule(disk.size))
    if len(devices) < pools.COPIES:
        rule = f"must be on at least {pools.COPIES} nodes, one for each copy, not on {len(devices)}"
        errors.invalid_unquoted("spec.disks", rule)


def validate_update(old: StoragePool, new: StoragePool, errors: FieldErrors) -> None:
    """Report names that would come to mean another disk, even one that is being removed."""
    known = {item.disk.name: item.disk for item in old.status.disks}
    known |= {disk.name: disk for disk in old.spec.disks}
    for index, disk in enumerate(new.spec.disks):
        if _fields(known.get(disk.name, disk)) != _fields(disk):
            rule = f'the pool has another disk named "{disk.name}", so this one needs a new name'
            errors.forbidden(f"spec.disks[{index}]", rule)


def _fields(disk: PoolDisk) -> tuple[str, str, str]:
    return disk.node, disk.device, disk.size
