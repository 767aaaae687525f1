"""Decides which commands bring Ceph closer to the StoragePool.

A node may act on an old assignment, for example after a pause. It therefore removes only what the
assignment names as being removed, never what is merely missing from it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from math import isclose
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.features.storagepool import keys
from holdfast.api.features.storagepool.pools import COPIES, PoolDiskState
from holdfast.storaged.ceph.config import BLOCK_POOL, FILE_SYSTEM, FILES_POOL, METADATA_POOL

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDiskStatus
    from holdfast.storaged.pool.state import CephState

GROUPS_PER_DISK = {BLOCK_POOL: 10, FILES_POOL: 5, METADATA_POOL: 1}
"""Placement groups cost memory. Ceph's autoscaler would make three times as many."""
THRESHOLDS = {"full": 1.0, "backfillfull": 0.97, "nearfull": 0.85}
"""When writes stop, rebuilding stops and the warning starts, as shares of the unreserved space."""
_CONNECTIVITY = 3
"""The election strategy that finds a stable leader although two monitors cannot talk."""


class CephCommand(NamedTuple):
    """A command for the monitors."""

    prefix: str
    arguments: Mapping[str, object]
    data: bytes = b""


def next_commands(state: CephState, assignment: StorageAssignment) -> Iterator[CephCommand]:
    """Yield the commands to send, in order. Each can be repeated."""
    osds, weights = state.osds, disk_weights(assignment.disks)
    for name, share in THRESHOLDS.items():
        ratio = round(share * (1 - assignment.reserve_percent / 100), 3)
        if round(state.osd_map[f"{name}_ratio"], 3) != ratio:
            yield CephCommand(f"osd set-{name}-ratio", {"ratio": ratio})
    for disk in assignment.disks:
        osd = osds.get(disk.uid)
        if osd and disk.removing:
            yield from _remove_disk(disk, osd, state)
        elif osd:
            yield from _keep_disk(osd, weights.get(disk.uid), state)
        elif disk.state == PoolDiskState.PREPARING and not (disk.removing or disk.formatted):
            secrets = {"cephx_secret": keys.derive(assignment.root_secret, disk.uid)}
            yield CephCommand("osd new", {"uuid": disk.uid}, json.dumps(secrets).encode())
    yield from _pools(state, sum(disk.formatted and not disk.removing for disk in assignment.disks))
    # Ceph considers only the disks that are up. One with the older release could never return.
    are_all_up = all(osd["up"] or not osd["up_from"] for osd in osds.values())
    if are_all_up and "OSD_UPGRADE_FINISHED" in state.status["health"]["checks"]:
        release = state.monitor_map["min_mon_release_name"]
        yield CephCommand("osd require-osd-release", {"release": release})
    yield from _ciphers(state, assignment)
    yield from _monitors(state, assignment)


def _ciphers(state: CephState, assignment: StorageAssignment) -> Iterator[CephCommand]:
    """Seal tickets with aes256k once a rotation has given all servers such keys."""
    if keys.cipher_of(assignment.root_secret) == keys.AES256K:
        for name in ("auth_preferred_cipher", "auth_service_cipher"):
            if state.monitor_map.get(name, {}).get("name") == keys.AES:
                yield CephCommand("mon set", {"name": name, "value": keys.AES256K})


def _weight(osd: Mapping[str, Any], state: CephState) -> float | None:
    weight: float | None = state.osd_usage.get(osd["osd"], {}).get("crush_weight")
    return weight


def disk_weights(disks: Iterable[PoolDiskStatus]) -> dict[str, float]:
    """Return the share of data for each disk whose size is known, in TiB, by UID.

    A node holds at most one copy, so it cannot use more than all but the two largest nodes have
    together. With a larger weight, Ceph gives up before it finds the small node for a third copy.
    """
    sized = [disk for disk in disks if disk.capacityBytes and not disk.removing]
    totals: Counter[str] = Counter()
    for disk in sized:
        totals[disk.disk.node] += disk.capacityBytes
    usable = sum(sorted(totals.values())[: 1 - COPIES])
    return {
        disk.uid: disk.capacityBytes * min(1, usable / totals[disk.disk.node]) / (1 << 40)
        for disk in sized
        if usable
    }


def _keep_disk(
    osd: Mapping[str, Any], weight: float | None, state: CephState
) -> Iterator[CephCommand]:
    """Give a disk its weight. This also undoes a removal that was withdrawn."""
    name, current = f"osd.{osd['osd']}", _weight(osd, state)
    if "noup" in osd["state"]:
        yield CephCommand("osd unset-group", {"flags": "noup", "who": [name]})
    if weight and current is not None and not isclose(current, weight, rel_tol=0.05, abs_tol=2e-5):
        yield CephCommand("osd crush reweight", {"name": name, "weight": weight})


def _remove_disk(
    disk: PoolDiskStatus, osd: Mapping[str, Any], state: CephState
) -> Iterator[CephCommand]:
    name = f"osd.{osd['osd']}"
    if _weight(osd, state):
        yield CephCommand("osd crush reweight", {"name": name, "weight": 0.0})
    elif (not osd["up_from"] and not disk.formatted) or osd["osd"] in state.drained:
        yield CephCommand("osd set-group", {"flags": "noup", "who": [name]})
        yield CephCommand("osd down", {"ids": [name]})
        yield CephCommand("osd purge-actual", {"id": osd["osd"], "yes_i_really_mean_it": True})


def _pools(state: CephState, disks: int) -> Iterator[CephCommand]:
    existing = {pool["pool_name"]: pool for pool in state.osd_map["pools"]}
    for name, factor in GROUPS_PER_DISK.items():
        groups = 1 << (factor * max(disks, COPIES) - 1).bit_length()
        if name not in existing:
            yield CephCommand("osd pool create", {"pool": name, "pg_num": groups})
        elif existing[name]["pg_num_target"] * 2 < groups and state.is_clean:
            yield CephCommand("osd pool set", {"pool": name, "var": "pg_num", "val": str(groups)})
    if not existing.get(BLOCK_POOL, {}).get("application_metadata"):
        yield CephCommand("osd pool application enable", {"pool": BLOCK_POOL, "app": "rbd"})
    if "id" not in state.status["fsmap"]:
        pools = {"metadata": METADATA_POOL, "data": FILES_POOL}
        yield CephCommand("fs new", {"fs_name": FILE_SYSTEM, **pools})


def _monitors(state: CephState, assignment: StorageAssignment) -> Iterator[CephCommand]:
    """Remove one monitor: a dead one at once, and a live one when its successor has joined."""
    known = {monitor["name"] for monitor in state.monitor_map["mons"]}
    quorum = set(state.status["quorum_names"])
    for monitor in assignment.monitors:
        is_spare = monitor.name not in quorum or len(quorum) > COPIES
        if monitor.removing and monitor.name not in known:
            for kind in ("mgr", "mds"):
                yield CephCommand("auth rm", {"entity": f"{kind}.{monitor.name}"})
        elif monitor.removing and is_spare:
            yield CephCommand("mon rm", {"name": monitor.name})
            return
    if state.monitor_map["election_strategy"] != _CONNECTIVITY and quorum == known:
        yield CephCommand("mon set election_strategy", {"strategy": "connectivity"})
