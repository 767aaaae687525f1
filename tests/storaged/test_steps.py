"""What the operator sends to Ceph, and how it describes Ceph's state."""

from __future__ import annotations

import json
from unittest.mock import AsyncMock

import pytest

from holdfast.api.features.storagepool import keys
from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment
from holdfast.storaged.pool import operator, steps
from holdfast.storaged.pool.state import CephState, describe

TIB = 1 << 40


def assignment(sizes=(1, 1, 1)):
    result = StorageAssignment(reserve_percent=15, root_secret=b"secret")
    for number, size in enumerate(sizes):
        disk = {"node": f"n{number}"}
        result.disks.add(disk=disk, uid=f"u{number}", formatted=True, capacityBytes=size * TIB)
        result.monitors.add(name=f"m{number}")
    return result


def settled(groups=None, flags="hashpspool"):
    groups = groups or {"active+clean": 100}
    pool = {"pg_num_target": 32, "application_metadata": {"rbd": {}}, "flags_names": flags}
    rows = [{"state_name": name, "count": count} for name, count in groups.items()]
    return CephState(
        status={
            "health": {"checks": {}},
            "quorum_names": ["m0", "m1", "m2"],
            "pgmap": {"num_pgs": sum(groups.values()), "pgs_by_state": rows},
            "fsmap": {"id": 1, "by_rank": [{"status": "up:active"}]},
        },
        monitor_map={"election_strategy": 3, "mons": [{"name": f"m{n}"} for n in range(3)]},
        osd_map={
            "full_ratio": 0.85000002,
            "backfillfull_ratio": 0.825,
            "nearfull_ratio": 0.722,
            "pools": [{"pool_name": name, **pool} for name in steps.GROUPS_PER_DISK],
            "osds": [
                {"osd": n, "uuid": f"u{n}", "up": 1, "up_from": 5, "state": []} for n in range(3)
            ],
        },
        pool_usage={"pools": [{"name": "block", "stats": {"stored": 7, "avail_raw": 27}}]},
        osd_usage={n: {"crush_weight": 1.0, "kb": 1 << 30, "kb_used": 1} for n in range(3)},
    )


def prefixes(state, wanted):
    return [command.prefix for command in steps.next_commands(state, wanted)]


def test_a_settled_pool_gets_no_commands():
    assert prefixes(settled(), assignment()) == []


def test_an_old_assignment_removes_nothing():
    assert prefixes(settled(), assignment(sizes=(1,))) == []


def test_a_disk_is_purged_only_once_it_is_drained():
    state, wanted = settled(), assignment()
    wanted.disks[0].removing = True
    assert prefixes(state, wanted) == ["osd crush reweight"]
    state.osd_usage[0]["crush_weight"] = 0
    assert prefixes(state, wanted) == []
    assert prefixes(state, assignment()) == ["osd crush reweight"]  # The removal was withdrawn.
    state.drained.add(0)
    assert prefixes(state, wanted)[-1] == "osd purge-actual"


def test_a_new_disks_key_is_not_among_the_logged_arguments():
    wanted = assignment()
    wanted.disks.add(uid="new", state="Preparing")
    (command,) = steps.next_commands(settled(), wanted)
    assert command.arguments == {"uuid": "new"}
    assert b"cephx_secret" in command.data


@pytest.mark.parametrize(
    ("quorum", "expected"), [("m0 m1 m2", []), ("m0 m1 m2 m3", ["mon rm"]), ("m1 m2", ["mon rm"])]
)
def test_a_live_monitor_waits_for_its_successor(quorum, expected):
    state, wanted = settled(), assignment()
    wanted.monitors[0].removing = True
    state.status["quorum_names"] = quorum.split()
    assert prefixes(state, wanted) == expected


@pytest.mark.parametrize(
    ("sizes", "weights"),
    [((1, 20, 20), [1, 1, 1]), ((1, 1, 2, 8), [1, 1, 2, 2]), ((2, 2, 3, 3), [2, 2, 3, 3])],
)
def test_no_node_weighs_more_than_it_can_use(sizes, weights):
    assert list(steps.disk_weights(assignment(sizes).disks).values()) == pytest.approx(weights)


@pytest.mark.parametrize(
    ("group", "degraded", "unavailable", "moving"),
    [
        ("active+clean+scrubbing", 0, 0, 0),
        ("active+remapped+backfilling", 0, 0, 1),
        ("active+undersized", 1, 0, 0),
        ("stale+active+clean", 1, 0, 0),
        ("peering", 1, 0, 0),
        ("undersized+degraded+peered", 1, 1, 0),
        ("incomplete", 1, 1, 0),
    ],
)
def test_one_group_in_a_thousand_shows(group, degraded, unavailable, moving):
    data = describe(settled({"active+clean": 999, group: 1}), assignment()).data
    found = (data.degradedPercent, data.unavailablePercent, data.movingPercent)
    assert found == (degraded, unavailable, moving)


@pytest.mark.parametrize(
    ("flags", "space"), [("a", "Enough"), ("a,nearfull", "NearlyFull"), ("a,full", "Full")]
)
def test_space(flags, space):
    assert describe(settled(flags=flags), assignment()).data.space == space


def test_a_new_manager_has_no_statistics():
    assert not describe(settled({"unknown": 52}), assignment()).HasField("data")


def test_a_failed_disk_adds_no_space():
    state = settled({"active+undersized+degraded": 100})
    state.pool_usage["pools"][0]["stats"] |= {"max_avail": 13, "stored": 1536}
    state.status["pgmap"]["degraded_ratio"], state.osd_map["osds"][0]["up"] = 1 / 3, 0
    state.osd_usage = {number: {"kb_used_data": 1} for number in range(3)}
    data = describe(state, assignment()).data
    assert (data.usedBytes, data.availableBytes) == (1024, 9)


@pytest.mark.parametrize(("fastest_ms", "is_up", "count"), [(600, 1, 1), (2, 1, 0), (600, 0, 0)])
def test_a_network_is_slow_only_while_all_heartbeats_are(fastest_ms, is_up, count):
    state, check = settled(), {"muted": False, "summary": {"message": "Slow OSD heartbeats"}}
    state.status["health"]["checks"] = {f"OSD_SLOW_PING_TIME_{s}": check for s in ("BACK", "FRONT")}
    peer = {"osd": 1, "interfaces": [{"min": {"1min": fastest_ms}}]}
    state.osd_stats = [{"osd": 0, "network_ping_times": [peer]}]
    state.osd_map["osds"][1]["up"] = is_up
    assert len(describe(state, assignment()).data.warnings) == count


@pytest.mark.parametrize(("fastest_ms", "count"), [(600, 1), (2, 0)])
async def test_the_manager_has_the_heartbeat_times_that_ceph_20_omits(fastest_ms, count):
    state, check = settled(), {"muted": False, "summary": {"message": "Slow OSD heartbeats"}}
    state.status["health"]["checks"] = {"OSD_SLOW_PING_TIME_BACK": check}
    admin, link = AsyncMock(), {"from osd": 0, "to osd": 1, "min": {"1min": fastest_ms}}
    admin.query.return_value = {"osd_stats": [{"osd": 0}]}
    admin.ask_manager.return_value = json.dumps({"entries": [link]}).encode()
    state.osd_stats = await operator._heartbeat_times(admin)
    assert len(describe(state, assignment()).data.warnings) == count


def test_an_upgrade_is_not_made_final_while_a_disk_is_down():
    state = settled()
    state.status["health"]["checks"]["OSD_UPGRADE_FINISHED"] = {}
    state.monitor_map["min_mon_release_name"] = "reef"
    assert prefixes(state, assignment()) == ["osd require-osd-release"]
    state.osd_map["osds"][0]["up"] = 0
    assert prefixes(state, assignment()) == []


@pytest.mark.parametrize(("stuck_s", "unavailable"), [(2, 0), (30, 50)])
def test_peering_is_an_outage_only_if_it_lasts(stuck_s, unavailable):
    state = settled({"active+clean": 1, "peering": 1})
    state.status["health"]["checks"]["PG_AVAILABILITY"], state.stuck_s = {}, stuck_s
    assert describe(state, assignment()).data.unavailablePercent == unavailable


def test_tickets_get_the_cipher_of_the_rotated_keys():
    state, wanted = settled(), assignment()
    state.monitor_map["auth_service_cipher"] = {"name": "aes"}
    assert not prefixes(state, wanted)
    wanted.root_secret = keys.with_aes256k(bytes(keys.SECRET_BYTES))
    assert prefixes(state, wanted) == ["mon set"]
    state.monitor_map["auth_service_cipher"] = {"name": "aes256k"}
    assert not prefixes(state, wanted)
