"""A node's part in changed keys and addresses, and in repairing a file system."""

from __future__ import annotations

import asyncio
import ipaddress
import subprocess

import pytest

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment
from holdfast.storaged import commands
from holdfast.storaged.ceph import config
from holdfast.storaged.csi import fsck
from holdfast.storaged.csi.node import ReplicatedMounter
from holdfast.storaged.csi.staging import RECORD
from holdfast.storaged.pool import addresses
from holdfast.storaged.pool.member import PoolMember


def test_a_node_keeps_its_keys_and_offers_them_to_a_leader_with_older_ones(tmp_path):
    (tmp_path / "storage").mkdir()
    member, state = PoolMember("a", tmp_path), {"generation": 1, "root": b"new"}
    member.assign(
        rotated := StorageAssignment(root_secret=b"new", keys=state, disk_keys={"u": "2"})
    )
    assert not member.report().keys.root
    member.assign(StorageAssignment(root_secret=b"old", disk_keys={"u": "1"}))
    assert member.assignment == rotated
    assert member.report().keys.root == b"new"


def test_a_daemon_shows_that_it_can_rotate_keys(tmp_path):
    assert PoolMember("a", tmp_path).report().HasField("keys")


@pytest.mark.parametrize(("a", "b", "flow"), [("10.0.0.1", "10.0.0.2", 0), ("fd::1", "fd::2", 4)])
def test_monitors_can_swap_their_addresses(a, b, flow):
    first, second = (b"\x0c\xe4" + bytes(flow) + ipaddress.ip_address(x).packed for x in (a, b))
    listing = f"0: v2:{config.host(a)}:3300/0 mon.x\n1: [v2:{config.host(b)}:3300/0] mon.y\n"
    assert addresses.moved_map(first + second, listing, {"x": b, "y": a}) == second + first
    assert addresses.moved_map(first + second, listing, {"x": a, "z": a}) == first + second


def test_ext4_is_repaired(tmp_path):
    image = tmp_path / "image"
    for argv in (
        ("mkfs.ext4", "-q", image, "2M"),
        ("debugfs", "-wR", "clri <2>", image),
        ("debugfs", "-wR", "ssv state 2", image),
    ):
        subprocess.run(argv, check=True, capture_output=True, env=commands.environment())
    with pytest.raises(commands.EngineError):
        asyncio.run(fsck.check(image, tmp_path))
    assert "e2fsck has repaired it" in asyncio.run(fsck.repair(image, tmp_path))
    asyncio.run(fsck.check(image, tmp_path))


async def test_a_volume_whose_record_is_damaged_can_be_unstaged(tmp_path):
    (tmp_path / "volumes/pvc-1.0123456789ab").mkdir(parents=True)
    (tmp_path / "volumes/pvc-1.0123456789ab" / RECORD).touch()
    (staging := tmp_path / "globalmount").mkdir()
    mounter = ReplicatedMounter(tmp_path / "volumes", "fuse", None)
    request = csi.NodeUnstageVolumeRequest(volume_id="pvc-1", staging_target_path=str(staging))
    await mounter.unstage_volume(request)
    assert list(tmp_path.rglob("*")) == [tmp_path / "volumes"]
