"""Only an I/O error makes a volume broken, whichever coreutils the node has."""

from __future__ import annotations

import asyncio
import os
import subprocess

import pytest

from holdfast.storaged import commands
from holdfast.storaged.csi import fsck
from holdfast.storaged.csi.staging import StagedVolume, StagingRecord


@pytest.fixture
def volume(tmp_path):
    (path := tmp_path / "mount").mkdir()
    return StagedVolume(tmp_path, StagingRecord("pvc-1", "user", "fuse", str(path), is_raw=False))


@pytest.fixture
def other_coreutils(tmp_path, monkeypatch):
    """Put a `stat` and a `dd` on the path that fail, as uutils' do with GNU's options."""
    for name in ("stat", "dd"):
        (tmp_path / name).write_text("#!/bin/sh\nexit 1\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)


@pytest.fixture
def connection(volume):
    """Mount a FUSE file system that never answers, and yield the server's end of it."""
    with open("/dev/fuse", "r+b", buffering=0) as server:  # noqa: PTH123
        options = f"fd={server.fileno()},rootmode=40000,user_id=0,group_id=0"
        argv = ["mount", "-ic", "-tfuse", "-o", options, "silent", volume.path]
        subprocess.run(argv, check=True, pass_fds=[server.fileno()])
        yield server
    subprocess.run(["umount", "-icl", volume.path], check=True)


@pytest.mark.usefixtures("other_coreutils")
async def test_a_healthy_mount_needs_no_gnu_stat(volume):
    assert not await volume.is_broken()


async def test_another_error_does_not_break_a_volume(volume):
    volume.path /= "x" * 300
    assert not await volume.is_broken()


async def test_a_device_that_was_not_read_does_not_count_as_working(tmp_path):
    with pytest.raises(commands.EngineError, match="No such file"):
        await fsck.read_first_block(tmp_path / "missing")


@pytest.mark.integration
@pytest.mark.usefixtures("other_coreutils")
async def test_a_healthy_device_needs_no_gnu_dd(volume):
    volume.record.is_raw = True
    volume.save()
    (image := volume.directory / "image").write_bytes(bytes(1 << 16))
    device = await commands.run("losetup", "--find", "--show", "--sector-size=4096", image)
    try:
        await fsck.read_first_block(device.strip())
        assert not await volume.is_broken()
    finally:
        await commands.run("losetup", "--detach", device.strip())


@pytest.mark.integration
async def test_a_hung_mount_is_broken_only_once_its_server_is_gone(volume, connection):
    waiting = asyncio.create_task(volume.is_broken())
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.5):
            await volume.is_broken()
    assert not waiting.done()
    connection.close()
    assert await waiting
    assert await volume.is_broken()
