"""A leader's backup component and a node's executor in one process, with a real restic."""

from __future__ import annotations

import asyncio
import contextlib
import random
import time
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restic import layout
from holdfast.api.features.backups.restic.repository import Restic
from holdfast.api.features.volumes import moves
from holdfast.api.objects.storage.directories import DirectoryState
from holdfast.api.rpc.v1 import volume_tasks_pb2 as tasks
from holdfast.api.rpc.v1.backups_pb2 import BackupVerifyRequest
from holdfast.control.features.backups.component import BackupComponent
from holdfast.control.features.backups.reader import RepositoryReader
from holdfast.control.features.backups.relay.agents import RelayingAgents
from holdfast.control.sessions.volume_tasks import VolumeTaskCaller
from holdfast.node.cgroups import CgroupManager
from holdfast.node.volumedata.context import VolumeContext
from holdfast.node.volumedata.executor import VolumeTaskExecutor
from tests.integration.data_protection.storage_servers import Storage
from tests.support import async_waiting
from tests.support.backup_objects import REPOSITORY, add_claim, write
from tests.support.volume_tasks import MemoryStreams
from tests.support.world import ADMIN, World

PASSWORD = "correct horse"
WAIT_S = 300


class BackupSite:
    """Has the repository "main", and the claim "data" on the node n1."""

    def __init__(self, world: World, directory: Path, storage: Storage) -> None:
        self.world, self.work_dir, self.url = world, directory / "restic", storage.url
        self.secret = {"password": PASSWORD.encode(), **storage.credentials}
        self.access = layout.volumes_access(storage.url, self.secret, "default")
        self.restic = Restic(self.access, self.work_dir)
        self.context = VolumeContext("n1", directory / "node", CgroupManager("/unused"), {})
        self.executor = VolumeTaskExecutor(self.context)
        self.volume = self.context.builtin_path("data")
        self.volume.mkdir(parents=True)
        self.streams = MemoryStreams(self.executor)
        self.ahead_s = 0.0
        caller = VolumeTaskCaller(self.streams)
        self.agents = RelayingAgents(caller, self.work_dir, world.rng.randbytes)

    def now(self) -> float:
        return time.time() + self.ahead_s

    def write_file(self, name: str, size_bytes: int) -> bytes:
        data = random.Random(name).randbytes(size_bytes)
        (self.volume / name).write_bytes(data)
        return data

    def get(self, resource: str, name: str) -> Any:
        entry = self.world.cache.get(resource, "", name)
        return entry and entry.message

    async def back_up(self, name: str, **spec: Any) -> Any:
        self.ahead_s += 2
        self.world.now = self.now()
        spec |= {"repository": "main", "namespaces": ["default"]}
        await write(self.world, backups.BACKUPS, spec, name=name)
        await eventually(lambda: backups.is_finished(self.get(backups.BACKUPS, name)))
        return self.get(backups.BACKUPS, name)

    async def restore(self, backup: Any) -> dict[str, bytes]:
        """Restore the claim, and return its files."""
        assert backup.status.phase == "Completed", backup.status.message
        name, snapshot = backup.metadata.name, backup.status.volumes[0].snapshot
        location = tasks.VolumeLocation(namespace="default", claim=name, directory=name)
        request = tasks.VolumeRestore(repository=self.access, snapshot=snapshot, location=location)
        await self.agents.run("n1", tasks.VolumeTask(id=name, restore=request))
        return {path.name: path.read_bytes() for path in self.context.builtin_path(name).iterdir()}

    async def verify(self, name: str) -> None:
        reader = RepositoryReader(self.world.cache, self.world.registry, self.work_dir, self.now)
        async for _ in reader.verify(BackupVerifyRequest(name=name), ADMIN):
            pass

    async def check(self) -> None:
        """Have restic check every file of the volumes' repository."""
        await self.restic._run("check", "--read-data")

    def packs(self) -> list[Path]:
        """Return the packs of a repository in a directory, the largest last."""
        return sorted(Path(self.access.url).glob("data/*/*"), key=lambda path: path.stat().st_size)


eventually = partial(async_waiting.until, most_s=WAIT_S)


@contextlib.asynccontextmanager
async def backup_site(directory: Path, storage: Storage) -> AsyncIterator[BackupSite]:
    world = await World().boot()
    site = BackupSite(world, directory, storage)
    features = [moves.FEATURE]
    await world.node()
    await world.change(
        "nodes", "n1", lambda n: n.status.declaredFeatures.extend(features), "status"
    )
    await add_claim(world, "data", DirectoryState.CREATED.value)
    metadata = {"name": "restic", "namespace": "default"}
    data = {key: value.decode() for key, value in site.secret.items()}
    await world.create("secrets", {"metadata": metadata, "stringData": data})
    await write(world, backups.REPOSITORIES, REPOSITORY | {"url": storage.url})
    parts = (world.cache, world.registry, site.agents, None, site.work_dir, site.now, None)
    leading = BackupComponent(*parts).run(0, SimpleNamespace(record=lambda *_: None))
    running = [asyncio.create_task(leading), asyncio.create_task(site.executor.run())]
    try:
        await eventually(lambda: site.get(backups.REPOSITORIES, "main").status.conditions)
        yield site
    finally:
        for task in running:
            task.cancel()
        await asyncio.gather(*running, return_exceptions=True)
