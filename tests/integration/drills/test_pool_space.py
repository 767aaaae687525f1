"""A pool's disks are enlarged, a team takes snapshots, and the pool fills up.

A high reserve makes the pool full, which saves writing gigabytes.
"""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.integration.drills.drill import Drill, DrillOutcome
from tests.integration.drills.pool_space import DISKS, GIB, TEAM, as_team, status, wait_for
from tests.support.installed_cluster import FIRST, WAIT_S
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(2400)]

POOL = "storagepools.holdfast.dev/replicated"


def add_team(pool: Drill) -> None:
    pool.cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=5m", stdin=TEAM.read_text())


def write(pool: Drill) -> None:
    as_team(pool, "dd if=/dev/urandom of=/data/file bs=1M count=190 conv=notrunc,fsync")


def snapshot(name: str, claim: str = "data") -> str:
    kind = {"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot"}
    spec = {"source": {"persistentVolumeClaimName": claim}}
    return json.dumps({**kind, "metadata": {"name": name, "namespace": "team"}, "spec": spec})


def fill(pool: Drill) -> None:
    """Raise the reserve until the fullest disk is beyond it, also if its usage falls a little."""

    def used() -> int:
        return max(100 * d["usedBytes"] // d["capacityBytes"] for d in status(pool)["disks"])

    until(lambda: used() > 10, "more data than the highest reserve allows", WAIT_S, 1)
    pool.cluster.holdfast("storage", "reserve", str(min(90, 104 - used())))
    wait_for(pool, "a full pool", lambda now: now["data"]["space"] == "Full")


def wait_for_writes(pool: Drill) -> None:
    """Wait until the disks are below the reserve of the spec, and the database commits."""
    (stored,) = pool.cluster.items("storagepools")
    limit = 1 - stored["spec"]["reservePercent"] / 100

    def has_room(now: Any) -> bool:
        shares = (disk["usedBytes"] / disk["capacityBytes"] for disk in now["disks"])
        return max(shares) < limit and now["data"]["space"] != "Full"

    wait_for(pool, "free space", has_room)
    pool.cluster.holdfast("storage", "reserve", "15")
    pool.wait_until_well()


def test_snapshots_are_limited_and_deleting_one_frees_a_full_pool(pool: Drill) -> None:
    add_team(pool)
    write(pool)
    for manifest in (snapshot("monday"), snapshot("files", "uploads")):
        pool.cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=3m", stdin=manifest)
    write(pool)
    refusal = pool.cluster.refused("apply", "-f", "-", stdin=snapshot("tuesday"))
    assert 'could grow to 550.0Mi, but the quota "storage" allows 400.0Mi' in refusal
    assert "forbidden" in pool.cluster.refused("storage", "usage", "--as=someone").lower()
    assert "default" not in pool.cluster.holdfast("storage", "usage", "-n", "team")

    fill(pool)
    rows = [line.split() for line in pool.type(FIRST, "holdfast storage usage").splitlines()]
    (used,) = (row[-1] for row in rows if row[:4] == ["team", "data", "250.0Mi", "1"])
    assert 380 <= float(used.removesuffix("Mi")) < 440
    report = pool.wait_for_report("PoolFull")
    assert "the namespace team uses the most" in report.cause
    assert report.steps[-1].erases == "the snapshot team/monday"
    pool.follow(report.steps[-1])
    wait_for_writes(pool)


def test_a_full_pool_is_cured_without_a_loss(pool: Drill) -> None:
    add_team(pool)
    write(pool)
    fill(pool)
    assert pool.recover([POOL]) is DrillOutcome.CURED
    assert pool.seen[0].reason == "PoolFull"
    pool.is_reusable = len(status(pool)["disks"]) == 3  # The advice may have added disks.
    pool.cluster.holdfast("storage", "reserve", "15")


def test_deleting_a_namespace_frees_a_full_pool(pool: Drill) -> None:
    add_team(pool)
    write(pool)
    assert as_team(pool, "stat -c %g /uploads").strip() == "2000"
    fill(pool)
    pool.wait_for_report("PoolFull")
    pool.type(FIRST, "holdfast delete namespace team --timeout=4m")
    wait_for_writes(pool)


def test_enlarged_disks_make_the_pool_grow(pool: Drill) -> None:
    pool.is_reusable = False
    for name in pool.cluster.names:
        pool.cluster.run(name, "sh", "-ec", f"truncate --size=20G {DISKS}/*/block")

    def has_grown(now: Any) -> bool:
        assert now["phase"] != "Unavailable" and now["data"]["space"] == "Enough", now
        assert sum(disk["state"] != "Up" for disk in now["disks"]) <= 1, now
        if any(disk.get("growthBytes") and disk["state"] == "Up" for disk in now["disks"]):
            assert now["data"]["availableBytes"] < 0.85 * 2 * GIB, now
        return now["phase"] == "Healthy" and now["data"]["availableBytes"] > 16 * GIB

    wait_for(pool, "a larger pool", has_grown)
    assert pool.recover([POOL]) is not DrillOutcome.CURED
