"""Opens the repository of a backup or restore task, which a node reaches through the leader."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable
from typing import NamedTuple

from holdfast.api.features.backups.restic import layout, process
from holdfast.api.features.backups.restic.repository import Restic
from holdfast.api.rpc.v1.repository_relay_pb2 import RepositoryRequest
from holdfast.api.rpc.v1.volume_tasks_pb2 import RepositoryAccess
from holdfast.node.volumedata.context import VolumeContext
from holdfast.system.process.imports import preload


class NodeRepository(NamedTuple):
    """A repository as the node's restic sees it."""

    restic: Restic
    snapshot_id: Callable[[str], str]
    """Returns restic's ID for a snapshot that the task names, or "" if it cannot be read."""


@contextlib.asynccontextmanager
async def opened(
    context: VolumeContext, access: RepositoryAccess, *, read_only: bool = False
) -> AsyncIterator[NodeRepository]:
    """Provide a task's repository. Hold one of `restic_slots`. Raises ResticError or OSError."""
    assert access.relayed, "a node never gets the credentials of a repository"
    await preload("holdfast.node.features.backups.rest_server")
    from holdfast.node.features.backups import rest_server

    link = context.repository_links[access.password]
    aliases = (await link.call(RepositoryRequest(verb=RepositoryRequest.OPEN))).snapshots
    with process.private_directory(context.work_dir) as work_dir:  # restic's cache goes with it.
        async with rest_server.serving(link) as url:
            local = RepositoryAccess(url="at the leader", password=access.password)
            local.credentials[layout.REST_URL] = url.encode()
            restic = Restic(local, work_dir, read_only=read_only)
            yield NodeRepository(restic, lambda name: aliases.get(name, ""))
