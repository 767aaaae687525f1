"""A node measures how full a volume is, for whoever may list its claim."""

from __future__ import annotations

import contextlib
import os
import sqlite3
import stat
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1.volume_usage_pb2 import MeasureVolumesRequest, NodeVolumeQuery
from holdfast.control.features.volumes.usage_service import VolumeUsageService
from holdfast.node.features.volumes.usage import VolumeMeter
from tests.support.objects import claim
from tests.support.world import ADMIN, World


async def test_a_directory_is_counted_and_a_lost_one_is_unknown(tmp_path: Path) -> None:
    (tmp_path / "pvc-1").mkdir()
    (tmp_path / "pvc-1/rows").write_bytes(os.urandom(1 << 20))
    meter = VolumeMeter(tmp_path, {}, tmp_path.joinpath)
    usage = await meter.measure(NodeVolumeQuery(directory="pvc-1", shares_disk=True))
    assert 1 << 20 <= usage.used_bytes < 2 << 20
    assert 0 < usage.available_bytes < usage.capacity_bytes
    lost = await meter.measure(NodeVolumeQuery(directory="pvc-2", shares_disk=True))
    assert (lost.HasField("used_bytes"), lost.unknown[:17]) == (False, "it cannot be read")


async def test_only_who_may_list_claims_gets_an_answer() -> None:
    world = await World(1).boot()
    await world.create("persistentvolumeclaims", claim())
    service = VolumeUsageService(world.cache, None)
    request = MeasureVolumesRequest(namespace="default", claims=["data"])
    (usage,) = (await service.measure(request, ADMIN)).claims
    assert (usage.claim, usage.unknown) == ("data", "it has no storage yet")
    with pytest.raises(ApiError, match="cannot list"):
        await service.measure(request, Identity("stranger", ()))


async def test_the_node_says_whether_a_deleted_volume_would_have_room(tmp_path: Path) -> None:
    async def would_keep(volume_bytes: int | None) -> bool:
        return volume_bytes is not None

    (tmp_path / "pvc-1").mkdir()
    meter = VolumeMeter(tmp_path, {}, tmp_path.joinpath, would_keep)
    for directory, is_short in (("pvc-1", False), ("lost", True)):
        usage = await meter.measure(NodeVolumeQuery(directory=directory, shares_disk=True))
        assert usage.no_room_if_deleted == is_short


def _database(path: Path) -> None:
    with contextlib.closing(sqlite3.connect(path)) as connection:
        connection.execute("create table orders (number)")


def _socket(path: Path) -> None:
    os.mknod(path, stat.S_IFSOCK)


@pytest.mark.parametrize(
    ("name", "make", "found"),
    [
        ("photo.db", lambda path: path.write_bytes(bytes(4096)), ""),
        ("link", lambda path: path.symlink_to("/dev/log"), ""),
        ("state", _database, "an SQLite database"),
        ("database.sqlite", Path.touch, "an SQLite database"),
        ("lock.mdb", Path.touch, "an LMDB database"),
        ("php-fpm", _socket, "a Unix socket"),
        ("commands", os.mkfifo, "a named pipe"),
    ],
)
async def test_an_inspection_finds_what_needs_one_machine(
    tmp_path: Path, name, make, found
) -> None:
    (tmp_path / "pvc-1/below").mkdir(parents=True)
    make(tmp_path / "pvc-1/below" / name)
    meter = VolumeMeter(tmp_path, {}, tmp_path.joinpath)
    assert not (await meter.measure(NodeVolumeQuery(directory="pvc-1"))).HasField("files")
    usage = await meter.measure(NodeVolumeQuery(directory="pvc-1", inspect=True))
    assert (usage.files, usage.unshareable) == (2, found)
