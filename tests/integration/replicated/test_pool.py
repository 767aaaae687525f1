"""The life of a pool: its keys, outages, a lost disk, a replaced machine, and turning it off."""

from __future__ import annotations

import asyncio
import contextlib
import json
import mmap
import os
import shutil
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from holdfast.api.features.storagepool import pools
from holdfast.api.features.storagepool.pools import PoolPhase
from holdfast.api.local import storage_files
from holdfast.api.objects.storage import replicated
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.storaged.pool import devices
from tests.integration.node.devices import device  # noqa: F401
from tests.machines.light import storage_pools
from tests.machines.light.storage_pools import POLL_S, WAIT_S, status, wait_for_phase
from tests.support.cluster import HOLDFAST
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(2400)]

WORKLOAD = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: NAME}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      nodeSelector: {kubernetes.io/hostname: node-4}
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: localhost/holdfast-demo:1
          command: [sleep, "86400"]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        storageClassName: replicated
        accessModes: [MODE]
        resources: {requests: {storage: 40Mi}}
"""
SELECTOR = "nodeSelector: {kubernetes.io/hostname: node-4}"
MODES = {"block": "ReadWriteOnce", "shared": "ReadWriteMany"}


def test_the_life_of_a_pool(tmp_path):
    with storage_pools.cluster_with_pool(tmp_path, nodes=4) as lab:
        for name, mode in MODES.items():
            manifest = WORKLOAD.replace("NAME", name).replace("MODE", mode)
            lab.apply(manifest)
            fill = "head -c 5000000 /dev/urandom >file && md5sum file >sum && sync file sum ."
            eventually(lambda name=name, fill=fill: succeeds(lab, name, fill), "the pod writes")
            assert not succeeds(lab, name, "dd if=/dev/zero of=large bs=1M count=80 conv=fsync")
            assert succeeds(lab, name, "rm large")
        for step in (
            a_node_without_disks_reaches_only_its_volumes,
            servers_restart_without_the_control_plane,
            pods_with_broken_mounts_are_replaced,
            a_full_pool_is_explained,
            a_wiped_disk_waits_to_be_replaced,
            a_machine_is_replaced_with_its_monitor,
            the_cluster_stops_and_starts,
        ):
            print(step.__name__, flush=True)  # noqa: T201
            step(lab)
            wait_for_phase(lab, PoolPhase.HEALTHY)
            check = "md5sum -c sum && date >now && sync now"
            eventually(lambda c=check: all(succeeds(lab, n, c) for n in MODES), "the data is whole")
        turning_it_off_leaves_nothing(lab)


def a_node_without_disks_reaches_only_its_volumes(lab):
    admin = storage_pools.ceph_config(lab)
    (key,) = (line for line in admin.read_text().splitlines() if line.startswith("key ="))
    directory = storage_dir(lab, "node-4")
    assert not (directory / "ceph.conf").exists()
    (conf,) = directory.glob("volumes/block-*/ceph.conf")
    assert key not in conf.read_text()
    assert conf.stat().st_mode & 0o077 == 0
    lab.run("rbd", "--conf", str(admin), "namespace", "create", "block/other")
    lab.run("rbd", "--conf", str(admin), "create", "--size=1", "block/other/data")
    user = ("--conf", str(conf), "--id", conf.parent.name)
    lab.run("rbd", *user, "info", f"block/{conf.parent.stem}/data")
    assert "not permitted" in lab.attempt("rbd", *user, "info", "block/other/data").stderr
    for command in (("auth", "ls"), ("osd", "blocklist", "add", "192.0.2.1")):
        assert "access denied" in lab.attempt("ceph", *user, *command).stderr


def servers_restart_without_the_control_plane(lab):
    (control,) = lab.pids("holdfast.control")
    nodes = lab.data_dir / "nodes"
    servers = [*nodes.glob("*/storage/disks/*/pid"), *nodes.glob("*/storage/monitors/*/mon/pid")]
    records = storage_dir(lab, "node-4").glob("volumes/*/record.json")
    mounts = [json.loads(record.read_text())["path"] for record in records]
    assert (len(servers), len(mounts)) == (6, 2)
    os.kill(control, signal.SIGSTOP)
    try:
        for pid in (*lab.pids("holdfast.storaged"), *(int(path.read_text()) for path in servers)):
            os.kill(pid, signal.SIGKILL)
        for mount in mounts:
            write = ("if=/dev/zero", f"of={mount}/alone", "count=1", "conv=fsync")
            lab.run("dd", *write, timeout_s=WAIT_S)
    finally:
        os.kill(control, signal.SIGCONT)


def pods_with_broken_mounts_are_replaced(lab):
    def uids():
        return set(lab.holdfast("get", "pods", "-o", "jsonpath={..metadata.uid}").split())

    before, admin = uids(), ("--conf", str(storage_pools.ceph_config(lab)))
    (block,) = storage_dir(lab, "node-4").glob("volumes/block-*")
    address = lab.run("rbd", *admin, "image-meta", "get", f"block/{block.stem}/data", block.name)
    mount = json.loads((block / "record.json").read_text())["path"]
    with ThreadPoolExecutor() as threads:
        synced = threads.submit(count_until_refused, f"{mount}/count")
        eventually(lambda: succeeds(lab, "block", "test -s count"), "the counting has begun")
        lab.run("ceph", *admin, "osd", "blocklist", "add", address.strip())
    (shared,) = storage_dir(lab, "node-4").glob("volumes/shared-*")
    evict = ("tell", "mds.shared:0", "client", "evict", f"auth_name={shared.name}")
    mount = json.loads((shared / "record.json").read_text())["path"]
    write_around(f"{mount}/word", partial(lab.run, "ceph", *admin, *evict))
    eventually(lambda: len(uids() - before) == 2, "both pods are new")
    assert "VolumeBroken" in lab.holdfast("events")
    eventually(lambda: succeeds(lab, "block", "true"), "the pod runs")
    assert int(lab.holdfast("exec", "block-0", "--", "cat", "/data/count")) >= synced.result() > 0
    eventually(lambda: succeeds(lab, "shared", "true"), "the pod runs")
    assert lab.holdfast("exec", "shared-0", "--", "cat", "/data/word") == "new"


def write_around(path, fault):
    """Replace "old" with "new" in a file, and cause the fault before syncing that."""
    descriptor = os.open(path, os.O_CREAT | os.O_WRONLY, 0o644)
    os.pwrite(descriptor, b"old", 0)
    os.fsync(descriptor)
    os.pwrite(descriptor, b"new", 0)
    fault()
    for call in (os.fsync, os.close):
        with contextlib.suppress(OSError):
            call(descriptor)


def count_until_refused(path):
    """Write rising numbers to a file until that fails, and return the last one that was synced."""
    synced, deadline = 0, time.monotonic() + WAIT_S
    descriptor = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_DIRECT, 0o644)
    with mmap.mmap(-1, 4096) as page, contextlib.suppress(OSError):
        while time.monotonic() < deadline:
            page[:] = b"%4096d" % (synced + 1)
            os.pwrite(descriptor, page, 0)
            time.sleep(0.002)  # librbd's cache would hide a write that fails before its flush.
            os.fdatasync(descriptor)
            synced += 1
    os.close(descriptor)
    return synced


def a_full_pool_is_explained(lab):
    admin = ("--conf", str(storage_pools.ceph_config(lab)))
    lab.run(
        "rbd", *admin, "create", "--thick-provision", "--size=250", "block/fill", timeout_s=WAIT_S
    )
    lab.holdfast("storage", "reserve", str(pools.RESERVE_PERCENT_MAX))
    wait_for_explanations(lab, "is full", "holdfast storage reserve 45")
    eventually(lambda: "it is full" in lab.attempt(HOLDFAST, "why", "-A").stdout, "it is listed")
    lab.holdfast("storage", "reserve", str(pools.RESERVE_PERCENT_DEFAULT))
    eventually(lambda: status(lab)["data"]["space"] == replicated.PoolSpace.ENOUGH, "there is room")
    lab.run("rbd", *admin, "remove", "block/fill", timeout_s=WAIT_S)


def wait_for_explanations(lab, *phrases):
    def explains(*command):
        output = " ".join(lab.attempt(HOLDFAST, *command).stdout.split())
        return all(phrase in output for phrase in phrases)

    for command in ("storage status", f"why storagepool/{replicated.POOL_NAME}", "check"):
        eventually(partial(explains, *command.split()), f"`{command}` says {phrases}")


def a_wiped_disk_waits_to_be_replaced(lab):
    (block,) = storage_dir(lab, "node-2").glob("disks/*/block")
    with block.open("r+b") as file:
        file.write(bytes(1 << 20))
    eventually(lambda: "Lost" in {disk["state"] for disk in status(lab)["disks"]}, "it is lost")
    wait_for_explanations(lab, "holdfast storage replace", "node-2")
    drain = lab.attempt(HOLDFAST, "drain", "node-3", "--timeout=5s")
    assert drain.returncode != 0
    assert "the storage pool cannot spare node-3" in drain.stdout + drain.stderr
    lab.holdfast("uncordon", "node-3")
    assert not any(
        node.get("okToStop") for node in status(lab)["nodes"] if node["name"] != "node-2"
    )
    lab.run(HOLDFAST, "storage", "replace", "node-2", timeout_s=WAIT_S)
    assert not block.exists()


def a_machine_is_replaced_with_its_monitor(lab):
    lab.run(HOLDFAST, "storage", "replace", "node-1", "node-4=3Gi", timeout_s=WAIT_S)
    directory = storage_dir(lab, "node-1")
    eventually(lambda: not (directory / "ceph.conf").exists(), "node-1 has given up its key")
    assert not [*directory.glob("disks/*"), *directory.glob("monitors/*")]
    assert {each["node"] for each in status(lab)["monitors"]} == {"node-2", "node-3", "node-4"}


def the_cluster_stops_and_starts(lab):
    lab.run(HOLDFAST, "down", timeout_s=WAIT_S)
    lab.run(HOLDFAST, "up", "--detach", timeout_s=WAIT_S)


def turning_it_off_leaves_nothing(lab):
    assert "volume" in lab.refused("storage", "disable").lower()
    lab.run(HOLDFAST, "delete", "statefulsets,pvc", "--all", timeout_s=WAIT_S)
    eventually(lambda: not lab.holdfast("get", "pv", "-o", "name"), "the volumes are deleted")
    assert "deleted volumes" in lab.refused("storage", "disable")
    discard = ("volume", "discard", "--all", "-A", "--replicated", "--yes", "--timeout=5m")
    lab.run(HOLDFAST, *discard, timeout_s=WAIT_S)
    lab.run(HOLDFAST, "storage", "disable", timeout_s=WAIT_S)
    eventually(lambda: not lab.pids("holdfast.storaged"), "the daemons have exited")
    assert not list(lab.data_dir.glob(f"nodes/*/{storage_files.DIRECTORY}"))
    left = lab.holdfast("get", "storageclasses,csidrivers,secrets", "-A", "-o", "name")
    assert "replicated" not in left
    assert "storage-pool" not in left


def test_machines_are_lost_and_reinstalled_on_ipv6(tmp_path, device):  # noqa: F811
    flags = ("--pod-cidr", "fd00:244::/56", "--service-cidr", "fd00:96::/112")
    with storage_pools.cluster_with_pool(tmp_path / "logs", nodes=4, flags=flags) as lab:
        assert ":" in status(lab)["monitors"][0]["address"]
        toleration = "{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute"
        manifest = WORKLOAD.replace("NAME", "shared").replace("MODE", "ReadWriteMany")
        manifest = manifest.replace(
            SELECTOR, f"tolerations: [{toleration}, tolerationSeconds: 5}}]"
        )
        others = ("node-2", "node-3", "node-4")
        lab.holdfast("cordon", *others)
        lab.apply(manifest)
        eventually(lambda: succeeds(lab, "shared", "echo old >file; sync file ."), "the pod writes")
        lab.holdfast("uncordon", *others)
        old = storage_dir(lab, "node-1")
        (record,) = old.glob("volumes/*/record.json")
        path = json.loads(record.read_text())["path"]
        link = f"hf{LocalClusterSettings(lab.data_dir).tag}1"

        lab.run("ip", "link", "set", link, "down")
        late = subprocess.Popen(["dd", "if=/dev/zero", f"of={path}/file", "count=1", "conv=fsync"])
        eventually(lambda: succeeds(lab, "shared", "echo new >>file"), "the pod has failed over")
        lab.run(HOLDFAST, "storage", "replace", "node-1", f"node-4={device}", timeout_s=WAIT_S)
        wait_for_phase(lab, PoolPhase.HEALTHY)
        lab.run("ip", "link", "set", link, "up")
        assert late.wait(WAIT_S / 2) != 0
        eventually(lambda: not list(old.glob("*/*")), "node-1 has no mount, disk or monitor")

        lab.run(HOLDFAST, "down", timeout_s=WAIT_S)
        shutil.rmtree(storage_dir(lab, "node-4"))  # It keeps its device, and loses its monitor.
        lab.run(HOLDFAST, "up", "--detach", timeout_s=WAIT_S)
        eventually(lambda: list(storage_dir(lab, "node-4").glob("disks/*/pid")), "its disk starts")
        eventually(
            lambda: all(node.get("okToStop") for node in status(lab)["nodes"]), "all is back"
        )
        wait_for_phase(lab, PoolPhase.HEALTHY)
        eventually(lambda: succeeds(lab, "shared", "true"), "the pod runs")
        assert lab.holdfast("exec", "shared-0", "--", "cat", "/data/file") == "old\nnew\n"
    asyncio.run(devices.check_empty(device))


def storage_dir(lab, node):
    return lab.data_dir / "nodes" / node / storage_files.DIRECTORY


def succeeds(lab, name, script):
    command = ("exec", f"{name}-0", "--", "sh", "-c", f"cd /data && {script}")
    return lab.attempt(HOLDFAST, *command, timeout_s=WAIT_S).returncode == 0


def eventually(condition, description):
    until(condition, description, WAIT_S / 2, POLL_S)
