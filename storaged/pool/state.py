"""What Ceph says about the pool, and the same in Holdfast's words.

Ceph calls a disk's server an OSD, and divides the data into placement groups of about equal size.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from holdfast.api.features.storagepool.pools import COPIES, PoolDiskState
from holdfast.api.objects.storage.replicated import PoolSpace
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolObservation, StorageAssignment
from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDataStatus
from holdfast.storaged.ceph import config

WARNINGS_MAX = 10
STUCK, STUCK_S = "PG_AVAILABILITY", 10.0
"""Ceph calls an idle placement group stuck as soon as it peers, so that check must last."""
SLOW_PING = "OSD_SLOW_PING_TIME_BACK"
"""Ceph has the same check for the front network, which is the same network here."""
SLOW_PING_MS = 50 * config.SILENCE_S
"""The threshold of that check, which is a twentieth of the heartbeats' grace period."""
_EXPRESSED = (
    *("MON_DOWN", "MGR_DOWN", "OSD_DOWN", "OSD_HOST_DOWN", "OSD_ROOT_DOWN", "OSD_FLAGS"),
    *("OSD_FULL", "OSD_NEARFULL", "OSD_BACKFILLFULL", "OSD_OUT_OF_ORDER_FULL"),
    *("PG_AVAILABILITY", "PG_DEGRADED", "PG_BACKFILL_FULL", "PG_RECOVERY_FULL", "POOL_"),
    *("FS_DEGRADED", "FS_WITH_FAILED_MDS", "MDS_ALL_DOWN", "MDS_UP_LESS", "MDS_INSUFFICIENT"),
    *("TOO_FEW_", "MANY_OBJECTS_PER_PG", "OBJECT_MISPLACED", "SMALLER_PGP_NUM"),
    *("OSD_SLOW_PING_TIME_FRONT", "OSD_UPGRADE_FINISHED"),
)
"""Prefixes of the health checks that other fields express, or that only echo our own steps."""
_ACCEPTED = (
    *("AUTH_INSECURE_CLIENT_KEY_TYPE", "AUTH_INSECURE_KEYS_ALLOWED"),
    *("AUTH_INSECURE_KEYS_CREATABLE", "AUTH_INSECURE_ROTATING_SERVICE_KEY_TYPE"),
)
"""The checks that the volumes' `aes` keys cause, and one that ends as old tickets expire."""


@dataclass
class CephState:
    """The decoded output of Ceph's commands."""

    status: Mapping[str, Any]
    monitor_map: Mapping[str, Any]
    osd_map: Mapping[str, Any]
    pool_usage: Mapping[str, Any]
    osd_usage: Mapping[int, Any] = field(default_factory=dict)
    """The rows of `osd df` by number. It is empty if no manager has answered."""
    drained: set[int] = field(default_factory=set)
    """The OSDs that are being removed, and that no data needs any more."""
    ok_to_stop: set[str] = field(default_factory=set)
    """The nodes without whose OSDs all data stays available."""
    osd_stats: Sequence[Any] = ()
    """The rows of `pg dump osds`, which are read only while Ceph warns of slow heartbeats."""
    stuck_s: float = 0.0
    """For how long the check `STUCK` has been failing."""

    @property
    def osds(self) -> dict[str, Any]:
        """The entries of the OSD map, by the UIDs of their disks."""
        return {osd["uuid"]: osd for osd in self.osd_map["osds"]}

    @property
    def is_clean(self) -> bool:
        """Whether current statistics show all copies of all data."""
        return bool(self.osd_usage) and not self.percent(_lacks_copies)

    def percent(self, matches: Callable[[set[str]], object]) -> int:
        """Return the share of the placement groups whose states match, rounded up."""
        groups = self.status["pgmap"]
        rows = groups.get("pgs_by_state", ())
        count = sum(row["count"] for row in rows if matches(set(row["state_name"].split("+"))))
        return math.ceil(100 * count / max(1, groups["num_pgs"]))


def describe(state: CephState, assignment: StorageAssignment) -> PoolObservation:
    """Return the report for the leader."""
    osds = state.osds
    observation = PoolObservation(
        monitors=[monitor["name"] for monitor in state.monitor_map["mons"]],
        quorum=state.status["quorum_names"],
        osd_ids={uid: osd["osd"] for uid, osd in osds.items()},
        ok_to_stop=sorted(state.ok_to_stop),
        purged=[disk.uid for disk in assignment.disks if disk.removing and disk.uid not in osds],
        data=_data(state),
    )
    for uid, osd in osds.items():
        usage = state.osd_usage.get(osd["osd"], {})
        observation.disks.add(
            uid=uid,
            state=PoolDiskState.UP if osd["up"] else PoolDiskState.DOWN,
            capacityBytes=usage.get("kb", 0) << 10,
            usedBytes=usage.get("kb_used", 0) << 10,
        )
    return observation


def _data(state: CephState) -> PoolDataStatus | None:
    usage = {pool["name"]: pool["stats"] for pool in state.pool_usage["pools"]}
    if not state.osd_usage or config.BLOCK_POOL not in usage:
        return None
    up = [osd for osd in state.osd_map["osds"] if osd["up"]]
    if len(up) >= COPIES - 1 and state.percent(lambda flags: "unknown" in flags) == 100:
        return None  # A new manager has yet to hear from the OSDs.
    space, is_stuck = _space(state), state.stuck_s >= STUCK_S
    # Ceph's `max_avail` divides by the copies that exist, so it rises when a disk fails.
    available = usage[config.BLOCK_POOL]["avail_raw"] // COPIES
    data = PoolDataStatus(
        usedBytes=_used_bytes(state),
        availableBytes=0 if space is PoolSpace.FULL else available,
        space=space,
        degradedPercent=state.percent(_lacks_copies),
        unavailablePercent=state.percent(
            lambda flags: _is_unavailable(flags) or (is_stuck and "active" not in flags)
        ),
        movingPercent=state.percent(lambda flags: "remapped" in flags and not _lacks_copies(flags)),
        rebuilding=bool(state.percent({"recovering", "backfilling"}.intersection)),
        rebuildNeedsSpace=bool(
            state.percent({"backfill_toofull", "recovery_toofull"}.intersection)
        ),
        sharedVolumesAvailable=any(
            rank["status"] == "up:active" for rank in state.status["fsmap"]["by_rank"]
        ),
    )
    for code, check in sorted(state.status["health"]["checks"].items()):
        is_over = code == SLOW_PING and not _has_slow_link(state)
        if not (code.startswith(_EXPRESSED + _ACCEPTED) or check["muted"] or is_over):
            data.warnings.add(code=code, message=check["summary"]["message"])
    del data.warnings[WARNINGS_MAX:]
    return data


def _used_bytes(state: CephState) -> int:
    """Return the size of one copy of the data.

    Ceph's `stored` includes what a failed disk has last reported, but divides by the copies left.
    """
    stored: int = sum(pool["stats"]["stored"] for pool in state.pool_usage["pools"])
    lost_share, osds = state.status["pgmap"].get("degraded_ratio", 0), state.osd_map["osds"]
    if all(osd["up"] for osd in osds) or not 0 < lost_share < 1:
        return stored
    rows = (state.osd_usage.get(osd["osd"], {}) for osd in osds if osd["up"])
    held = sum(row.get("kb_used_data", 0) << 10 for row in rows)
    return min(stored, int(held / (COPIES * (1 - lost_share))))


def _has_slow_link(state: CephState) -> bool:
    """Return whether all heartbeats of the last minute between two running disks were slow.

    Ceph warns by averages over up to 15 minutes, and so for long after a machine has paused once.
    """
    up = {osd["osd"] for osd in state.osd_map["osds"] if osd["up"]}
    return any(
        interface["min"]["1min"] >= SLOW_PING_MS
        for row in state.osd_stats
        for peer in row.get("network_ping_times", ())
        if {row["osd"], peer["osd"]} <= up
        for interface in peer["interfaces"]
    )


def _space(state: CephState) -> PoolSpace:
    flags = {flag for pool in state.osd_map["pools"] for flag in pool["flags_names"].split(",")}
    if "full" in flags:
        return PoolSpace.FULL
    return PoolSpace.NEARLY_FULL if flags & {"nearfull", "backfillfull"} else PoolSpace.ENOUGH


def _lacks_copies(flags: set[str]) -> bool:
    return "active" not in flags or bool(flags & {"degraded", "undersized", "stale", "recovering"})


def _is_unavailable(flags: set[str]) -> bool:
    """Return whether a placement group waits for a disk. Peering, after any change, is brief."""
    return bool(flags & {"down", "incomplete", "peered", "recovery_unfound", "backfill_unfound"})
