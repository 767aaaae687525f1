"""Derives the StoragePool's next status from its spec, its last status and the nodes' reports.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool import disks, disruption, keys, releases
from holdfast.api.features.storagepool.pools import PoolDiskState, PoolPhase
from holdfast.api.messages import copy_of, remove_where
from holdfast.api.storagepools.v1.storagepools_pb2 import (
    PoolDiskStatus,
    StoragePool,
    StoragePoolStatus,
)
from holdfast.control.features.storagepool import monitors
from holdfast.system.text.phrases import truncate

if TYPE_CHECKING:
    from holdfast.control.features.storagepool.reports import StorageReports

OTHER_NODES_MAX = 20
UNERASED_MAX = 50
MESSAGE_BYTES_MAX = 512
USAGE_STEP = 0.02
"""A size is written only when it has changed by this share, so an idle pool causes no writes."""


def members(status: StoragePoolStatus) -> set[str]:
    """Return the names of the nodes that have a disk or a monitor."""
    return {disk.disk.node for disk in status.disks} | {each.node for each in status.monitors}


def next_status(
    pool: StoragePool, reports: StorageReports, addresses: Mapping[str, str], now: float
) -> StoragePoolStatus:
    """Return the status. `addresses` has the address of each member that exists as a Node."""
    status = copy_of(pool.status)
    status.observedGeneration = pool.metadata.generation
    status.clusterID = status.clusterID or pool.metadata.uid
    if pool.metadata.HasField("deletionTimestamp"):
        _enter(status, PoolPhase.DELETING, now)
        done = {name for name, report in reports.by_node.items() if report.erased}
        done |= members(status) - addresses.keys()
        remove_where(status.disks, lambda disk: disk.disk.node in done)
        remove_where(status.monitors, lambda monitor: monitor.node in done)
        remove_where(status.nodes, lambda node: node.name in done)
        return status
    _follow_spec(pool, status, now)
    observation = reports.observation
    has_all_reports = observation is not None and members(status) <= reports.by_node.keys()
    if status.initialized and not (reports.is_complete or has_all_reports):
        for node in status.nodes:
            node.okToStop = False
        return status
    status.initialized |= observation is not None
    _forget_released(status, reports)
    for disk in status.disks:
        obstacle = "" if disk.formatted else version_obstacle(disk.disk.node, status, reports)
        _update_disk(disk, reports, now, obstacle, is_initialized=status.initialized)
    monitors.update(status, reports, addresses, now)
    is_founded = status.monitors and not (pool.status.monitors or status.initialized)
    if is_founded and all(reports.by_node[each.node].has_aes256k for each in status.monitors):
        status.keys.cipher = keys.AES256K
    if observation is not None and observation.HasField("data"):
        old, new = pool.status.data, observation.data
        status.data.CopyFrom(new)
        status.data.usedBytes = _steady(old.usedBytes, new.usedBytes)
        available = new.availableBytes
        if any(disk.state in disruption.FAILED for disk in status.disks):
            available = min(available, _room_bytes(status, pool.spec.reservePercent))
        status.data.availableBytes = _steady(old.availableBytes, available)
    _update_nodes(status, reports)
    _enter(status, _phase(status, reports), now)
    return status


def version_obstacle(node: str, status: StoragePoolStatus, reports: StorageReports) -> str:
    """Return why a node's version of Ceph keeps it from adding a disk, or ""."""
    versions = {
        name: report.running_version or report.installed_version
        for name in members(status)
        if (report := reports.by_node.get(name))
    }
    installed = reports.by_node[node].installed_version if node in versions else ""
    if installed and status.keys.cipher and not reports.by_node[node].has_aes256k:
        lack = f"{node} has Ceph {installed}, without the cipher {status.keys.cipher} of this pool"
        return f"{lack}: update its packages"
    return releases.obstacle(node, installed, releases.pool_release(status, versions))


def _room_bytes(status: StoragePoolStatus, reserve_percent: int) -> int:
    """Return the room for data with all its copies. Ceph forgets a small disk that has failed."""
    by_node: Counter[str] = Counter()
    for disk in status.disks:
        by_node[disk.disk.node] += disk.capacityBytes * (100 - reserve_percent) // 100
        by_node[disk.disk.node] -= disk.usedBytes
    return disks.usable_bytes(max(0, room) for room in by_node.values())


def _follow_spec(pool: StoragePool, status: StoragePoolStatus, now: float) -> None:
    wanted = {disk.name: disk for disk in pool.spec.disks}
    for disk in status.disks:
        is_wanted = wanted.pop(disk.disk.name, None) == disk.disk
        disk.removing = not is_wanted or disk.state == PoolDiskState.RELEASED
    for name, new in wanted.items():
        text = hashlib.sha256(f"{status.clusterID} {name} {now}".encode()).hexdigest()
        uid = "-".join((text[:8], text[8:12], text[12:16], text[16:20], text[20:32]))
        added = status.disks.add(disk=new, uid=uid, state=PoolDiskState.PREPARING, removing=False)
        added.stateTime.seconds = int(now)


def _reported(disk: PoolDiskStatus, reports: StorageReports) -> PoolDiskStatus:
    """Return what the disk's own node says about it, which is empty if that is silent."""
    report = reports.by_node.get(disk.disk.node)
    if not report:
        return PoolDiskStatus()
    found = (each for each in report.disks if each.uid == disk.uid)
    return next(found, PoolDiskStatus())


def _forget_released(status: StoragePoolStatus, reports: StorageReports) -> None:
    """Drop the disks that have been erased, and set aside those whose nodes cannot do that now."""

    def is_erased(disk: PoolDiskStatus) -> bool:
        return _reported(disk, reports).state == PoolDiskState.RELEASED

    def is_done(disk: PoolDiskStatus) -> bool:
        report = reports.by_node.get(disk.disk.node)
        cannot_erase = report is None or bool(report.problem)
        return disk.state == PoolDiskState.RELEASED and (is_erased(disk) or cannot_erase)

    status.unerasedDisks.extend(filter(is_done, status.disks))
    remove_where(status.disks, is_done)
    remove_where(status.unerasedDisks, is_erased)
    del status.unerasedDisks[:-UNERASED_MAX]


def _update_disk(
    disk: PoolDiskStatus,
    reports: StorageReports,
    now: float,
    obstacle: str,
    *,
    is_initialized: bool,
) -> None:
    local, observation = _reported(disk, reports), reports.observation
    known = observation.disks if observation else ()
    observed = next((each for each in known if each.uid == disk.uid), PoolDiskStatus())
    is_purged = not is_initialized or (observation is not None and disk.uid in observation.purged)
    disk.formatted |= local.formatted
    disk.message = truncate(local.message, MESSAGE_BYTES_MAX)
    is_restarting = (
        local.uid and not local.message and PoolDiskState.DOWN in (local.state, observed.state)
    )
    if not is_restarting:  # A disk counts as growing until its server is back.
        disk.growthBytes = local.growthBytes
    disk.growthError = truncate(local.growthError, MESSAGE_BYTES_MAX)
    if observed.capacityBytes:
        disk.capacityBytes = observed.capacityBytes
        disk.usedBytes = _steady(disk.usedBytes, observed.usedBytes)
    if disk.state == PoolDiskState.RELEASED or (disk.removing and is_purged):
        state = PoolDiskState.RELEASED
    elif obstacle:
        state, disk.message = PoolDiskState.REJECTED, truncate(obstacle, MESSAGE_BYTES_MAX)
    elif local.state in (PoolDiskState.REJECTED, PoolDiskState.LOST):
        state = PoolDiskState(local.state)
    elif disk.formatted and observation and not observed.uid and not disk.removing:
        state, disk.message = PoolDiskState.LOST, "it is no longer part of the pool"
    elif {local.state, observed.state} - {""} == {PoolDiskState.UP}:
        state = PoolDiskState.UP
    elif not disk.formatted or (disk.state == PoolDiskState.PREPARING and not disk.message):
        state = PoolDiskState.PREPARING
    else:
        state = PoolDiskState.DOWN
    if state != disk.state:
        disk.state, disk.stateTime.seconds = state, int(now)


def _steady(old: int, new: int) -> int:
    return old if abs(new - old) < USAGE_STEP * old else new


def _update_nodes(status: StoragePoolStatus, reports: StorageReports) -> None:
    names = members(status)
    others = sorted(name for name, report in reports.by_node.items() if report.problem)
    del status.nodes[:]
    for name in sorted(names.union(others[:OTHER_NODES_MAX])):
        node = status.nodes.add(name=name)
        node.okToStop = name not in names or _is_ok_to_stop(name, status, reports)
        if report := reports.by_node.get(name):
            node.bootID = truncate(report.boot_id, 64)
            node.installedVersion = truncate(report.installed_version, 64)
            node.runningVersion = truncate(report.running_version, 64)
            node.problem = truncate(report.problem, MESSAGE_BYTES_MAX)


def _is_ok_to_stop(name: str, status: StoragePoolStatus, reports: StorageReports) -> bool:
    observation = reports.observation
    if observation is None or not observation.HasField("data"):
        return False
    voters = sum(each.inQuorum and each.node != name for each in status.monitors)
    if 2 * voters <= len(observation.monitors):
        return False
    if not any(disk.disk.node == name for disk in status.disks):
        return True
    # For some seconds after a crash, Ceph still counts on a disk whose node knows better.
    believed = {disk.uid for disk in observation.disks if disk.state == PoolDiskState.UP}
    others = (disk for disk in status.disks if disk.disk.node != name and disk.uid in believed)
    is_confirmed = all(_reported(disk, reports).state == PoolDiskState.UP for disk in others)
    return is_confirmed and name in observation.ok_to_stop


def _phase(status: StoragePoolStatus, reports: StorageReports) -> PoolPhase:
    data, observation = status.data, reports.observation
    is_whole = (
        observation is not None
        and (observation.HasField("data") or status.phase == PoolPhase.HEALTHY)
        and data.sharedVolumesAvailable
        and not data.degradedPercent
        and monitors.are_complete(status)
        and not any(
            disk.state in (PoolDiskState.DOWN, PoolDiskState.LOST) and not disk.removing
            for disk in status.disks
        )
    )
    if is_whole:
        return PoolPhase.HEALTHY
    if status.phase in ("", PoolPhase.CREATING):
        return PoolPhase.CREATING
    is_stalled = observation is None or data.unavailablePercent
    return PoolPhase.UNAVAILABLE if is_stalled else PoolPhase.DEGRADED


def _enter(status: StoragePoolStatus, phase: PoolPhase, now: float) -> None:
    if phase != status.phase:
        status.phase, status.phaseTime.seconds = phase, int(now)
