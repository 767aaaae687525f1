"""Snapshots and clones of built-in volumes: the controllers with a node's real task executor."""

import asyncio
import contextlib
import os
import shutil
import subprocess

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims, directories
from holdfast.api.rpc.v1 import volume_tasks_pb2 as tasks
from holdfast.control.features.volumes.local_driver import RETRY_S, LocalCsiDriver
from tests.features.volumes.snapshots.cluster import SnapshotWorld
from tests.integration.data_protection import snapshot_scenarios
from tests.integration.drivers import binaries
from tests.integration.node.volume_nodes import SOURCE, Node
from tests.support.diagnosis import why
from tests.support.fake_csi_driver import FakeCsiDriver
from tests.support.node_scenarios import run_scenarios
from tests.support.objects import claim

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

CLONE = {"kind": "PersistentVolumeClaim", "name": "data"}


@contextlib.asynccontextmanager
async def running_node(directory):
    node = Node(directory)
    executor = asyncio.create_task(node.executor.run())
    try:
        yield node
    finally:
        executor.cancel()
        await asyncio.gather(executor, return_exceptions=True)


class OneNodeWorld(SnapshotWorld):
    """A cluster that sends its VolumeTasks to `agent`, unless `error` is set."""

    def __init__(self, agent):
        super().__init__()
        self.agent, self.error = agent, None
        self.drivers = LocalCsiDriver(self.cache, self, FakeCsiDriver(), lambda: self.now)

    async def run(self, node, task, _on_progress=None):
        if self.error:
            raise self.error
        await self.agent.agents.run(node, task)

    async def cancel(self, node, task_id):
        await self.run(node, tasks.VolumeTask(id=task_id, cancel=True))

    def path(self, name):
        return self.agent.context.builtin_path(self.get(claims.CLAIMS, name).spec.volumeName)

    def state(self, name):
        volume = self.get(claims.VOLUMES, self.get(claims.CLAIMS, name).spec.volumeName)
        return volume.metadata.annotations[directories.ANNOTATION]

    async def write(self, text):
        """Do what the first pod of the claim "data" does."""
        self.path("data").mkdir(exist_ok=True)
        (self.path("data") / "file").write_text(text)
        await self.change(
            claims.VOLUMES,
            self.path("data").name,
            lambda volume: volume.metadata.annotations.update({directories.ANNOTATION: "Created"}),
        )


@pytest.fixture
async def node(tmp_path):
    async with running_node(tmp_path) as node:
        yield node


@pytest.fixture
async def world(node):
    node.source.rmdir()
    world = OneNodeWorld(node)
    await world.install()
    await world.node("node-1")
    tree = claim()
    tree["metadata"]["annotations"] = {claims.SELECTED_NODE: "node-1"}
    await world.create(claims.CLAIMS, tree)
    await world.converge()
    return world


async def test_copies_have_the_data_of_their_moment(world):
    await world.take("unused")
    await world.converge()
    await world.write("first")
    await world.take()
    await world.converge()
    await world.write("second")
    await world.restore("empty", "unused")
    await world.restore()
    await world.create(claims.CLAIMS, claim("clone", dataSource=CLONE))
    await world.converge()
    assert not list(world.path("empty").iterdir())
    assert (world.path("copy") / "file").read_text() == "first"
    assert (world.path("clone") / "file").read_text() == "second"
    assert {world.state(name) for name in ("empty", "copy", "clone")} == {"Created"}
    await world.drop()
    await world.drop("unused")
    await world.converge()
    assert not world.all(snapshots.SNAPSHOTS)
    assert sorted(world.path("data").parent.iterdir()) == sorted(
        map(world.path, ("data", "empty", "copy", "clone"))
    )
    for message in (*world.all(claims.CLAIMS), *world.all(claims.VOLUMES, "")):
        assert not {claims.CLONE_SOURCE, claims.BEING_COPIED} & set(message.metadata.finalizers)


async def test_lost_data_is_not_copied_as_an_empty_directory(world):
    await world.write("first")
    away = world.path("data").rename(world.agent.source)
    await world.take()
    await world.create(claims.CLAIMS, claim("clone", dataSource=CLONE))
    await world.converge()
    assert "the data is missing" in world.status()["error"]["message"]
    assert world.state("clone") == "Populating"
    assert 'being filled from the PersistentVolumeClaim "data"' in await why(
        world, claims.CLAIMS, "clone"
    )
    away.rename(world.path("data"))
    await world.wait(RETRY_S)
    assert world.status()["readyToUse"]
    assert world.state("clone") == "Created"


async def test_a_silent_node_delays_everything_and_loses_nothing(world):
    await world.write("first")
    world.error = ApiError(Reason.UNAVAILABLE, "no session")
    await world.create(claims.CLAIMS, claim("clone", dataSource=CLONE))
    await world.create(claims.CLAIMS, claim("unwanted", dataSource=CLONE))
    await world.take()
    await world.converge()
    unwanted = world.path("unwanted")
    await world.delete(claims.CLAIMS, "unwanted")
    await world.delete(claims.CLAIMS, "data")
    await world.drop()
    await world.converge()
    assert world.get(claims.CLAIMS, "data")
    assert world.contents()
    world.error = None
    world.restart()
    await world.converge()
    assert (world.path("clone") / "file").read_text() == "first"
    assert not (world.get(claims.CLAIMS, "data") or world.contents())
    finalizers = world.get(claims.VOLUMES, unwanted.name).metadata.finalizers
    assert list(finalizers) == [claims.NODE_DATA_FINALIZER]
    assert not list(unwanted.parent.glob("snapshot-*"))


async def test_mistakes_are_named(world):
    await world.write("first")
    await world.add_class("slow", claims.LOCAL, parameters={"maxPauseSeconds": "long"})
    await world.take(volumeSnapshotClassName="slow")
    await world.adopt("volume", claims.LOCAL, f"node-1/{world.path('data').name}")
    await world.create(claims.CLAIMS, claim("small", "1Mi", dataSource=CLONE))
    await world.converge()
    assert "parameters.maxPauseSeconds" in world.status()["error"]["message"]
    assert "has no snapshot" in world.status("volume")["error"]["message"]
    assert ("ProvisioningFailed", 'the claim "data" (spec.dataSource) is larger') in world.events
    await world.drop("volume")
    world.error = ApiError(Reason.NOT_BUILT, "unknown ticket")
    await world.take("old")
    await world.converge()
    assert "its agent needs an upgrade" in world.status("old")["error"]["message"]
    assert (world.path("data") / "file").exists()


async def test_a_copy_under_writes_is_of_one_moment(node):
    with node.writing_pod():
        await node.wait_for_writes()
        await node.run(copy=tasks.VolumeCopy(source=SOURCE, target="target", max_pause_s=120))
        await node.wait_for_writes()
    first, last = (int((node.target / name).read_text()) for name in "az")
    assert first - last in (0, 1)


async def test_a_copy_leaves_the_reserved_space_free(tmp_path):
    with file_system(tmp_path, "ext4") as disk:
        async with running_node(disk) as node:
            (node.source / "file").write_text("data")
            node.context.reserved_disk_bytes = lambda capacity: capacity
            with pytest.raises(ApiError, match="has no room"):
                await node.run(copy=tasks.VolumeCopy(source=SOURCE, target="target"))
            assert list(node.source.parent.iterdir()) == [node.source]


@pytest.mark.skipif(not shutil.which("mkfs.xfs"), reason="xfsprogs is missing")
async def test_reflinks_need_no_space(tmp_path):
    with file_system(tmp_path, "xfs") as disk:
        async with running_node(disk) as node:
            (node.source / "file").write_text("data")
            os.setxattr(node.source / "file", "user.color", b"red")
            os.chown(node.source / "file", 70, 71)
            node.context.reserved_disk_bytes = lambda capacity: capacity
            await node.run(copy=tasks.VolumeCopy(source=SOURCE, target="target"))
            copy = node.target / "file"
            assert (copy.read_text(), os.getxattr(copy, "user.color")) == ("data", b"red")
            assert (copy.stat().st_uid, copy.stat().st_gid) == (70, 71)


@contextlib.contextmanager
def file_system(directory, kind):
    image, mountpoint = directory / "image", directory / "disk"
    mountpoint.mkdir()
    image.touch()
    os.truncate(image, 320 << 20)
    subprocess.run([f"mkfs.{kind}", "-q", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, mountpoint], check=True)
    try:
        yield mountpoint
    finally:
        subprocess.run(["umount", mountpoint], check=True)
        image.unlink()


@pytest.mark.skipif(binaries.MISSING, reason="go, which builds the driver, is missing")
def test_snapshots_with_real_containers():
    binaries.build()
    run_scenarios(snapshot_scenarios.__name__, sorted(snapshot_scenarios.SCENARIOS))
