"""Nodes that carry out VolumeTasks on real volumes."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import subprocess
import sys
import uuid
from types import SimpleNamespace

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.backups.restic import layout
from holdfast.api.features.backups.restic.repository import Restic
from holdfast.api.rpc.v1 import volume_tasks_pb2 as tasks
from holdfast.control.features.backups.relay.agents import RelayingAgents
from holdfast.control.sessions.volume_tasks import VolumeTaskCaller
from holdfast.node.cgroups import CgroupManager
from holdfast.node.volumedata import pause
from holdfast.node.volumedata.context import VolumeContext
from holdfast.node.volumedata.executor import VolumeTaskExecutor
from tests.support.async_waiting import until
from tests.support.volume_tasks import MemoryStreams

SOURCE = tasks.VolumeLocation(namespace="shop", claim="db", directory="source")
TARGET = tasks.VolumeLocation(namespace="shop", claim="copy", directory="target")
MOUNTED = tasks.VolumeLocation(namespace="shop", claim="disk", pod_uid="other", pod_volume="disk")
WRITER = """
import itertools, os, time
for number in itertools.count():
    for name in ("a", "z"):
        with open(name + ".new", "w") as file:
            file.write(f"{number:012}")
        os.rename(name + ".new", name)
    time.sleep(0.002)
"""


@pytest.fixture(scope="module")
def empty_repository(tmp_path_factory):
    directory = tmp_path_factory.mktemp("template")
    asyncio.run(Restic(access_to(directory / "repository"), directory).init())
    return directory / "repository"


def access_to(path):
    return layout.volumes_access(str(path), {"password": b"secret"}, "shop")


class Node:
    """A node's executor with one built-in volume, and a leader's relay to a repository."""

    def __init__(self, directory):
        self.repository = directory / "repository"
        self.machines = {}
        cgroups = CgroupManager(f"/holdfast-test-{uuid.uuid4().hex[:8]}")
        self.context = VolumeContext("node-1", directory / "node", cgroups, self.machines)
        self.executor = VolumeTaskExecutor(self.context)
        caller = VolumeTaskCaller(MemoryStreams(self.executor))
        self.agents = RelayingAgents(caller, directory / "leader", os.urandom)
        self.source = self.context.builtin_path("source")
        self.target = self.context.builtin_path("target")
        self.source.mkdir(parents=True)

    async def run(self, task_id="", **action):
        task = tasks.VolumeTask(id=task_id or uuid.uuid4().hex, **action)
        return await self.agents.run(self.context.node, task)

    async def back_up(self, parent="", max_pause_s=0, task_id=""):
        request = tasks.VolumeBackup(repository=access_to(self.repository), max_pause_s=max_pause_s)
        request.volumes.add(location=SOURCE, parent=parent)
        return (await self.run(task_id, backup=request)).backups[0]

    async def restore(self, snapshot, location=TARGET, task_id="", **options):
        request = tasks.VolumeRestore(
            repository=access_to(self.repository), snapshot=snapshot, location=location, **options
        )
        await self.run(task_id, restore=request)

    @contextlib.contextmanager
    def writing_pod(self, script=WRITER, *arguments, read_only=False):
        """Run a process in a pod's cgroup. By default it counts in the file "a", then in "z"."""
        pod = core.Pod()
        pod.metadata.namespace = "shop"
        claim = pod.spec.volumes.add(name="db").volumeSource.persistentVolumeClaim
        claim.claimName, claim.readOnly = "db", read_only
        self.machines["writer"] = SimpleNamespace(pod=pod)
        cgroups = self.context.cgroups
        group = cgroups.mount / ("freezer" if cgroups.version == 1 else "") / cgroups.path("writer")
        group.mkdir(parents=True)
        writer = subprocess.Popen([sys.executable, "-c", script, *arguments], cwd=self.source)
        try:
            (group / "cgroup.procs").write_text(str(writer.pid))
            yield
        finally:
            pause.resume_all(self.context.work_dir)
            writer.kill()
            writer.wait()
            group.rmdir()
            group.parent.rmdir()

    async def wait_for_writes(self):
        def count():
            return (self.source / "z").read_text() if (self.source / "z").exists() else ""

        before = count()
        await until(lambda: count() != before, most_s=60)


@pytest.fixture
async def node(tmp_path, empty_repository):
    node = Node(tmp_path)
    shutil.copytree(empty_repository, node.repository)
    running = asyncio.create_task(node.executor.run())
    yield node
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    assert not list(node.context.work_dir.glob("run-*"))
    assert not list(node.source.parent.glob(".staging-*"))
