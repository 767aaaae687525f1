"""Drills in which the storage pool, or what the cluster knows of it, is damaged or lost."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.drills.drill import Drill, DrillOutcome
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(2400)]

POOL = "storagepools.holdfast.dev/replicated"
CLAIM = "persistentvolumeclaims/default/data-db-0"
STORAGE = "/var/lib/holdfast/node/storage"
ADMIN = f"--conf={STORAGE}/ceph.conf"
FILE = "/root/cluster.backup"
FILES_CLAIM, FILES_PODS = Path(__file__).with_name("shared_files.yaml").read_text().split("---\n")
SNAPSHOT = """{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: %s},
  spec: {source: {persistentVolumeClaimName: data-db-0}}}"""


@pytest.fixture(autouse=True)
def _describe_failure(pool: Drill, request: pytest.FixtureRequest) -> Iterator[None]:
    failures = request.session.testsfailed
    yield
    if request.session.testsfailed > failures:
        objects = "holdfast storage status; holdfast get pods,pvc,pv,volumeattachments,events -A"
        logs = f"tail -n 8 {STORAGE}/monitors/*/*/log {STORAGE}/disks/*/log | cut -c -250"
        for name, script in ((FIRST, objects), *((name, logs) for name in pool.cluster.names)):
            if pool.cluster.machines.on(name):
                print(name, pool.cluster.attempt(name, "sh", "-c", script).stdout)  # noqa: T201


def apply(cluster: InstalledCluster, *documents: str) -> None:
    cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=4m", stdin="\n---\n".join(documents))


def in_files_pod(cluster: InstalledCluster, script: str) -> None:
    cluster.run(FIRST, "timeout", "20", "holdfast", "exec", "files-0", "--", "sh", "-ec", script)


def add_shared_files(pool: Drill) -> None:
    """Start a pod with a shared volume, whose file the observer then expects."""
    apply(pool.cluster, FILES_CLAIM, FILES_PODS)
    in_files_pod(pool.cluster, "echo kept | dd of=/data/file conv=fsync")
    check = "grep kept /data/file; date | dd of=/data/time conv=fsync"
    pool.observer.checks["the shared volume"] = lambda: in_files_pod(pool.cluster, check)


def stop_database(cluster: InstalledCluster) -> None:
    cluster.holdfast("scale", "statefulset/db", "--replicas=0")
    attached = ("volumeattachments", "--field-selector=spec.nodeName=node-1")
    until(lambda: not cluster.items(*attached), "the volume is detached", WAIT_S, 3)


def restore_file(pool: Drill) -> None:
    cluster = pool.cluster
    cluster.run(FIRST, "systemctl", "stop", "holdfast-control")
    cluster.run(FIRST, "rm", "-r", "/var/lib/holdfast/control")
    cluster.holdfast("backup", "restore", FILE, "--data-dir=/var/lib/holdfast")
    cluster.run(FIRST, "systemctl", "start", "holdfast-control")
    cluster.wait_until_ready()
    pool.give_up_lost_image()


def pool_status(cluster: InstalledCluster) -> dict:
    return cluster.items("storagepools")[0]["status"]


def ceph_keys(cluster: InstalledCluster) -> dict[str, str]:
    """Return the keys of all users that have access to anything."""
    users = json.loads(cluster.run(FIRST, "ceph", ADMIN, "auth", "ls", "--format=json"))
    active = (user for user in users["auth_dump"] if "none" not in user["caps"].get("osd", ""))
    return {user["entity"]: user["key"] for user in active}


def test_a_file_system_is_damaged(pool: Drill) -> None:
    cluster = pool.cluster
    handle = cluster.items("pv")[0]["spec"]["csi"]["volumeHandle"]
    info = cluster.run(FIRST, "rbd", ADMIN, "info", f"block/{handle}/data", "--format=json")
    start = f"{json.loads(info)['block_name_prefix']}.{0:016}"
    put = ("rados", ADMIN, "--pool=block", f"--namespace={handle}", "put", start, "-")
    assert "--yes" in cluster.attempt(FIRST, "holdfast", "storage", "repair", "data-db-0").stderr
    for count, offset in enumerate((4096, 1), 1):  # The first group's headers, and the superblock.
        stop_database(cluster)
        cluster.run(FIRST, *put, f"--offset={offset}", stdin="x" * 8000)
        cluster.holdfast("scale", "statefulset/db", "--replicas=1")
        assert pool.recover([CLAIM]) is DrillOutcome.CURED
        assert pool.seen[0].reason == "FileSystemDamaged"
        assert len(cluster.items("volumesnapshots")) == count
    pool.type(FIRST, "holdfast storage repair data-db-0")
    cluster.holdfast("delete", "volumesnapshots", "--all")
    pool.wait_until_well()


def test_an_older_backup_file_is_restored(pool: Drill) -> None:
    pool.is_reusable, cluster = False, pool.cluster
    block = FILES_CLAIM.replace("Many", "Once")
    apply(cluster, block.replace("files", "deleted"))
    cluster.holdfast("backup", "save", FILE)
    cluster.holdfast("delete", "pvc/deleted")
    cluster.holdfast("volume", "discard", "--all", "--yes", "--timeout=5m")
    stop_database(cluster)
    cluster.holdfast("scale", "statefulset/db", "--replicas=1")
    apply(cluster, block.replace("files", "unwanted"), SNAPSHOT % "one", SNAPSHOT % "two")
    add_shared_files(pool)
    pool.wait_until_well()
    check_files = pool.observer.checks.pop("the shared volume")

    restore_file(pool)
    pool.wait_for_report("UnknownVolumes")
    pool.type(FIRST, "holdfast storage status")
    unknown = {item["claim"]: item["handle"] for item in pool_status(cluster)["unknownVolumes"]}
    unwanted = unknown["default/unwanted"], unknown["default/data-db-0"]
    pool.type(FIRST, f"holdfast storage discard {' '.join(unwanted)}")
    assert not {item["handle"] for item in pool_status(cluster)["unknownVolumes"]} & {*unwanted}
    assert pool.wait_for_report("VolumeMissing").subject.endswith("/deleted")
    cluster.holdfast("delete", "pvc/deleted")
    assert pool.recover([POOL, "*/db"]) is DrillOutcome.CURED
    assert len(cluster.items("volumesnapshots")) == 1
    assert unwanted[0] not in cluster.run(FIRST, "rbd", ADMIN, "namespace", "ls", "block")
    apply(cluster, FILES_PODS)
    check_files()

    def attachment_users() -> int:
        return sum("-pvc-" in name for name in ceph_keys(cluster))

    until(lambda: attachment_users() == 2, "forgotten attachments lose their keys", WAIT_S, 10)
    check_files()
    pool.wait_until_well()


def test_the_keys_are_rotated(pool: Drill) -> None:
    pool.is_reusable, cluster = False, pool.cluster
    add_shared_files(pool)
    cluster.holdfast("backup", "save", FILE)
    cluster.run(FIRST, "sh", "-c", f"cp {STORAGE}/ceph.conf {STORAGE}/monitors/*/mon/keyring /root")
    cluster.run(FIRST, "sh", "-c", "grep -v ^key /root/ceph.conf >/root/monitor.conf")
    as_monitor = ("--conf=/root/monitor.conf", "--keyring=/root/keyring", "--name=mon.")
    logins = [("ceph", *flags, "fsid") for flags in (("--conf=/root/ceph.conf",), as_monitor)]
    assert all(cluster.run(FIRST, *login) for login in logins)
    old, containers, reported = ceph_keys(cluster), cluster.containers(), set()

    assert "It goes on" in cluster.refused("storage", "rotate-keys", "--timeout=1s")

    def is_rotated() -> bool:
        reported.update(pool.reports())
        with contextlib.suppress(TimeoutError):  # A write waits while a disk's server stops.
            pool.observer.write_row()
        print(time.strftime("%T"), shown := pool_status(cluster).get("keys", {}))  # noqa: T201
        return shown.get("generation") == 1

    until(is_rotated, "the rotation", 2 * WAIT_S, 8)
    pool.wait_until_well()
    assert cluster.containers() >= containers
    kept = [name for name, key in ceph_keys(cluster).items() if old.get(name) == key]
    assert len(kept) == 2 and all("-pvc-" in name for name in kept), kept
    assert all("RADOS permission" in cluster.attempt(FIRST, *login).stderr for login in logins)

    restore_file(pool)
    cluster.holdfast("delete", "pod", "db-0", "files-0")
    pool.wait_until_well()
    assert not {*old.values()} & {*ceph_keys(cluster).values()}
    until(lambda: pool_status(cluster)["keys"].get("generation") == 1, "the status", WAIT_S, 3)
    assert not reported, "the rotation was reported as a problem"


def test_the_pool_is_lost(pool: Drill) -> None:
    pool.is_reusable, cluster = False, pool.cluster
    add_shared_files(pool)
    apply(cluster, SNAPSHOT % "monday")
    assert "is not lost" in cluster.refused("storage", "disable", "--lost", "--yes")
    cluster.run(FIRST, "sh", "-c", "umask 077; echo secret >/root/password")
    repository = ("main", "/var/lib/holdfast/control/repository", "--password-file=/root/password")
    cluster.holdfast("backup", "repository", "add", *repository)
    cluster.holdfast("backup", "create", "nightly", "--max-pause=60s")
    for name in cluster.names:
        wipe = (
            f"dd if=/dev/zero of=$(echo {STORAGE}/disks/*/block) bs=1M count=8 conv=notrunc,fsync"
        )
        cluster.run(name, "sh", "-c", wipe)
    pool.wait_for_report("PoolLost")
    assert "--lost" in cluster.refused("storage", "disable")
    claims = "persistentvolumeclaims/default/*"
    assert pool.recover([POOL, claims], may_erase=True) is DrillOutcome.CURED
    assert not cluster.items("volumesnapshots")
    assert len(cluster.items("pv")) == len(cluster.items("pvc", "-A")) == 2


def test_machines_return_after_their_pool_was_declared_lost(pool: Drill) -> None:
    pool.is_reusable, cluster = False, pool.cluster
    cluster.machines.power_off("node-1", "node-2")
    assert not pool.wait_for_report("PoolUnavailable", WAIT_S).steps
    pool.type(FIRST, "holdfast storage disable --lost")
    cluster.machines.power_on("node-1", "node-2")
    pool.type(FIRST, "holdfast storage enable --size 2Gi")
    assert pool.wait_for_report("VolumeLost").subject == CLAIM
    assert "no usable backup" in cluster.refused("storage", "restore", "-A")
    cluster.holdfast("delete", "pvc/data-db-0")
    pool.observer.rows.clear()
    pool.wait_until_well()


@pytest.mark.parametrize("moved", [["node-2"], [FIRST, "node-1", "node-2"]], ids=["one", "all"])
def test_the_monitors_get_new_addresses(pool: Drill, moved: list[str]) -> None:
    pool.is_reusable, cluster = False, pool.cluster
    for name in moved:
        pool.change_address(name)
    pool.recover([POOL, *(f"*/{name}" for name in moved)])

    def addresses() -> dict[str, str]:
        monitors = pool_status(cluster)["monitors"]
        return {each["node"]: each["address"] for each in monitors if each.get("inQuorum")}

    until(lambda: addresses() == cluster.addresses, "all monitors have moved", WAIT_S, 3)
    pool.wait_until_well()
