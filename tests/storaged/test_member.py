"""What a node keeps across restarts of its storage daemon."""

from __future__ import annotations

import asyncio

from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment
from holdfast.storaged.pool.member import PoolMember
from holdfast.storaged.processes import DetachedProcess


def test_a_node_keeps_a_disk_until_it_is_released(tmp_path):
    (tmp_path / "storage").mkdir()
    disk = {"uid": "u", "disk": {"node": "a"}, "formatted": True}
    first = StorageAssignment(disks=[disk], osd_ids={"u": 0}, disk_keys={"u": "key"})
    PoolMember("a", tmp_path).assign(first)
    member = PoolMember("a", tmp_path)
    member.assign(StorageAssignment())  # from a leader that was restored from an older backup
    assert member.assignment == first
    member.assign(StorageAssignment(disks=[{**disk, "state": "Released"}]))
    member.assign(StorageAssignment())
    assert not member.assignment.disks


def test_another_daemon_finds_and_stops_a_process(tmp_path):
    asyncio.run(DetachedProcess(tmp_path).start(["sleep", "60"]))
    process = DetachedProcess(tmp_path)
    assert process.is_running()
    asyncio.run(process.stop())
    assert not process.is_running()


def test_a_process_id_from_an_earlier_boot_does_not_count(tmp_path):
    (tmp_path / "pid").write_text("1\n")
    assert not DetachedProcess(tmp_path).is_running()
