"""Edits the disks in a StoragePool's spec, for the `storage` commands.

The functions change the pool in place. They raise ApiError if a request cannot be met.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.storagepool import rules
from holdfast.api.features.storagepool.disruption import FAILED
from holdfast.api.features.storagepool.pools import COPIES, PoolDiskState
from holdfast.api.messages import remove_where
from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDisk, StoragePool
from holdfast.api.values import quantity
from holdfast.system.text import phrases
from holdfast.system.text.phrases import size_text

NAMED_MAX = 10


def parse(text: str) -> PoolDisk:
    """Return the unnamed disk for NODE=DEVICE or NODE=SIZE. Raises ValueError."""
    node, _, value = text.partition("=")
    if not node or not value:
        raise ValueError(f'"{text}" must look like node-1=/dev/sdb or node-1=50Gi')
    is_size = value[0].isdigit()
    if broken := rules.size_rule(value) if is_size else rules.device_rule(value):
        raise ValueError(f'"{value}" {broken}')
    return PoolDisk(node=node, size=value) if is_size else PoolDisk(node=node, device=value)


def source(disk: PoolDisk) -> str:
    """Return "/dev/sdb" or "50Gi file"."""
    return disk.device or f"{disk.size} file"


def title(disk: PoolDisk) -> str:
    """Return a disk as messages name it, such as "disk-1 (/dev/sdb on node-1)"."""
    return f"{disk.name} ({source(disk)} on {disk.node})"


def select(pool: StoragePool, name: str) -> list[PoolDisk]:
    """Return the disk with this name, or else those on this node, even if they are leaving."""
    known = _known(pool)
    found = [known[name]] if name in known else [d for d in known.values() if d.node == name]
    if not found:
        listed = phrases.join_first([title(disk) for disk in known.values()], NAMED_MAX)
        message = f'"{name}" is neither a disk nor a node with one. The pool has {listed}'
        raise ApiError(Reason.NOT_FOUND, message)
    return found


def add(pool: StoragePool, disks: Iterable[PoolDisk]) -> None:
    """Add disks under new names. A device that the pool already has is skipped."""
    for disk in disks:
        if not disk.device or _key(disk) not in map(_key, pool.spec.disks):
            _append(pool, disk)


def ensure(pool: StoragePool, wanted: Sequence[PoolDisk]) -> None:
    """Give the pool the wanted disks, in a way that can be repeated.

    Rejected disks that are not wanted are dropped, so that a corrected command works. A node that
    has other disks than the wanted ones is left alone, because someone has replaced them.
    """
    missing = Counter(map(_key, wanted))
    rejected = {i.disk.name for i in pool.status.disks if i.state == PoolDiskState.REJECTED}
    remove_where(pool.spec.disks, lambda disk: disk.name in rejected and _key(disk) not in missing)
    different = {disk.node for disk in pool.spec.disks if _key(disk) not in missing}
    missing.subtract(map(_key, pool.spec.disks))
    for disk in wanted:
        if missing[_key(disk)] > 0 and disk.node not in different:
            missing[_key(disk)] -= 1
            _append(pool, disk)


def lacking(pool: StoragePool, wanted: Iterable[PoolDisk]) -> list[PoolDisk]:
    """Return those of the wanted disks that are not in the spec."""
    present = set(map(_key, pool.spec.disks))
    return [disk for disk in wanted if _key(disk) not in present]


def unformatted(pool: StoragePool, wanted: Iterable[PoolDisk]) -> list[str]:
    """Return the names of the wanted disks that are in the spec, but have never been used."""
    keys, used = set(map(_key, wanted)), {i.disk.name for i in pool.status.disks if i.formatted}
    return [disk.name for disk in pool.spec.disks if _key(disk) in keys and disk.name not in used]


def remove(pool: StoragePool, name: str) -> None:
    """Remove a disk, or all disks of a node."""
    names = {disk.name for disk in select(pool, name)}
    remove_where(pool.spec.disks, lambda disk: disk.name in names)
    if len({disk.node for disk in pool.spec.disks}) < COPIES:
        message = (
            f"the pool needs disks on {COPIES} nodes, one for each copy: use `holdfast storage "
            f"replace {name} NODE=DISK` with a node that has no other disk"
        )
        raise ApiError(Reason.CONFLICT, message)


def replace(pool: StoragePool, name: str, new: Sequence[PoolDisk]) -> None:
    """Replace a disk, or all disks of a node. By default, the new ones are like the old ones."""
    chosen = select(pool, name)
    old = [disk for disk in chosen if disk in pool.spec.disks]
    leaving = [disk for disk in chosen if disk not in old]
    failed = {item.disk.name for item in pool.status.disks if item.state in FAILED}
    successors = [_key(disk) for disk in new or leaving]
    is_replaced = all(_key(disk) in successors and disk.name not in failed for disk in old)
    if leaving and is_replaced and not lacking(pool, new or leaving):
        return  # The command is repeated while the old disks are being removed.
    working = {item.disk.name for item in pool.status.disks if item.state == PoolDiskState.UP}
    for disk in old:
        if disk.device and disk.name in working and _key(disk) in map(_key, new or old):
            message = f"{title(disk)} is working, so it cannot replace itself: name another disk"
            raise ApiError(Reason.CONFLICT, message)
    names = [disk.name for disk in old]
    for disk in new or old or leaving:
        _append(pool, disk)
    remove_where(pool.spec.disks, lambda disk: disk.name in names)


def check_room(pool: StoragePool) -> None:
    """Check that the data fits on the disks of the spec."""
    if shortage := room_shortage(pool):
        message = f"{shortage}: first add a disk or delete data, or use --force"
        raise ApiError(Reason.CONFLICT, message)


def room_shortage(pool: StoragePool) -> str:
    """Say why the spec's disks cannot take the data of the working disks that have left it.

    The result is "" if they can, or if the size of a new device is still unknown.
    """
    if all(i.disk in pool.spec.disks for i in pool.status.disks if i.state == PoolDiskState.UP):
        return ""
    statuses = {item.disk.name: item for item in pool.status.disks}
    by_node: Counter[str] = Counter()
    for disk in pool.spec.disks:
        item = statuses.get(disk.name)
        if item and item.state in (PoolDiskState.REJECTED, PoolDiskState.LOST):
            continue
        size_bytes = (item and item.capacityBytes) or quantity.to_int(disk.size or "0")
        if not size_bytes:
            return ""
        by_node[disk.node] += size_bytes
    room_bytes = usable_bytes(by_node.values()) * (100 - pool.spec.reservePercent) // 100
    if (used_bytes := pool.status.data.usedBytes) <= room_bytes:
        return ""
    return (
        f"the pool holds {size_text(used_bytes)}, but would have room for {size_text(room_bytes)}"
    )


def usable_bytes(node_bytes: Iterable[int]) -> int:
    """Return how much data fits on nodes of these sizes, if no node holds two copies."""
    sizes = sorted(node_bytes, reverse=True)
    return min(sum(sizes[largest:]) // (COPIES - largest) for largest in range(COPIES))


def _known(pool: StoragePool) -> dict[str, PoolDisk]:
    return {d.name: d for d in (*(item.disk for item in pool.status.disks), *pool.spec.disks)}


def _append(pool: StoragePool, disk: PoolDisk) -> None:
    numbers = (re.fullmatch(r"disk-(\d+)", name) for name in _known(pool))
    name = f"disk-{max((int(match[1]) for match in numbers if match), default=0) + 1}"
    pool.spec.disks.append(disk)
    pool.spec.disks[-1].name = name


def _key(disk: PoolDisk) -> tuple[str, str | int]:
    return disk.node, disk.device or quantity.to_int(disk.size)
