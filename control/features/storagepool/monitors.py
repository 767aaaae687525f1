"""Decides which nodes run the pool's three monitors.

A monitor is replaced when its node has no disk any more or a new address, and when it has been
missing from the quorum for ten minutes. If so many have new addresses that the others are no
majority, they keep their stores, and each node writes the addresses into its monitor's map.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool.pools import COPIES, REBUILD_AFTER_S, PoolDiskState
from holdfast.api.messages import remove_where

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePoolStatus
    from holdfast.control.features.storagepool.reports import StorageReports

_USABLE = (PoolDiskState.PREPARING, PoolDiskState.UP, PoolDiskState.DOWN, PoolDiskState.LOST)


def are_complete(status: StoragePoolStatus) -> bool:
    """Return whether the pool can lose any one monitor."""
    return sum(monitor.inQuorum for monitor in status.monitors) >= COPIES


def update(
    status: StoragePoolStatus, reports: StorageReports, addresses: Mapping[str, str], now: float
) -> None:
    """Change `status.monitors` in place."""
    observation = reports.observation
    _update_quorum(status, reports, now)
    with_disks = {disk.disk.node for disk in status.disks if not disk.removing}
    accepted = {disk.disk.node for disk in status.disks if disk.state != PoolDiskState.REJECTED}
    able = {
        name
        for name in with_disks & accepted
        if addresses.get(name)
        and (report := reports.by_node.get(name))
        and any(disk.state in _USABLE for disk in report.disks)
    }
    if observation is not None:
        known = observation.monitors
        _adopt_unknown(status, reports, known)
        remove_where(status.monitors, lambda each: each.removing and each.name not in known)
        has_spare = bool(able - {monitor.node for monitor in status.monitors})
        for monitor in status.monitors:
            has_moved = monitor.node in able and addresses[monitor.node] != monitor.address
            is_overdue = now >= monitor.stateTime.seconds + REBUILD_AFTER_S
            has_failed = has_moved or (is_overdue and (has_spare or monitor.node in able))
            if monitor.node not in with_disks or (has_failed and not monitor.inQuorum):
                monitor.removing = True
            elif monitor.inQuorum and len(status.monitors) <= COPIES:
                monitor.removing = False  # Its node has a disk again, and it has no successor.
    elif status.initialized or status.monitors or len(able) < COPIES:
        _relocate(status, reports, addresses)
        return
    missing = COPIES - sum(not monitor.removing for monitor in status.monitors)
    for name in sorted(able - {monitor.node for monitor in status.monitors})[: max(0, missing)]:
        if observation is not None and not _may_add(status):
            return
        label = "m" + hashlib.sha256(f"{name} {now}".encode()).hexdigest()[:8]
        added = status.monitors.add(name=label, node=name, address=addresses[name])
        added.stateTime.seconds = int(now)


def _adopt_unknown(
    status: StoragePoolStatus, reports: StorageReports, known: Sequence[str]
) -> None:
    """Follow a monitor that was replaced on its own node after a restored backup file was saved."""
    for monitor in status.monitors:
        if monitor.name not in known and (report := reports.by_node.get(monitor.node)):
            found = report.unknown_monitor
            if found.name in known and all(each.name != found.name for each in status.monitors):
                monitor.name, monitor.address, monitor.removing = found.name, found.address, False


def _relocate(
    status: StoragePoolStatus, reports: StorageReports, addresses: Mapping[str, str]
) -> None:
    """Give the monitors their nodes' addresses, if only that can bring a majority together."""
    present = [
        each
        for each in status.monitors
        if (report := reports.by_node.get(each.node)) and report.HasField("keys")  # a new daemon
        if (address := addresses.get(each.node)) and (":" in address) == (":" in each.address)
    ]
    wanted = {each.name: each.address for each in status.monitors}
    wanted |= {each.name: addresses[each.node] for each in present}
    unmoved = sum(each.address == wanted[each.name] for each in present)
    if 2 * unmoved <= len(wanted) < 2 * len(present) and len({*wanted.values()}) == len(wanted):
        for monitor in present:
            monitor.address = wanted[monitor.name]


def _update_quorum(status: StoragePoolStatus, reports: StorageReports, now: float) -> None:
    """Record who is in the quorum, and restart the wait for a monitor that has a new chance."""
    observation = reports.observation
    has_recovered = observation and not any(monitor.inQuorum for monitor in status.monitors)
    returned = {node.name for node in status.nodes if not node.bootID} & reports.by_node.keys()
    for monitor in status.monitors:
        in_quorum = observation is not None and monitor.name in observation.quorum
        if in_quorum != monitor.inQuorum or has_recovered or monitor.node in returned:
            monitor.inQuorum, monitor.stateTime.seconds = in_quorum, int(now)


def _may_add(status: StoragePoolStatus) -> bool:
    """Return whether the others keep their majority even if a new monitor fails after joining."""
    return 2 * sum(monitor.inQuorum for monitor in status.monitors) > len(status.monitors) + 1
