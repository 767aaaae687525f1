"""Test the limits on users who read backups."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.identity import Identity, for_controller
from holdfast.api.rpc.v1.backups_pb2 import BackupObjectsRequest
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.server import GrpcServer
from holdfast.control.features.backups.reader import READS_MAX, RepositoryReader
from holdfast.control.features.backups.service import NAME, RepositoryBackupsService
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import always_leader
from tests.support.backup_objects import JANE, REPOSITORY, backup, write
from tests.support.world import ADMIN, World


@pytest.mark.integration
async def test_tenants_cannot_keep_an_administrator_from_reading(tmp_path: Path) -> None:
    world = await World().boot()
    metadata = {"name": "restic", "namespace": "default"}
    await world.create("secrets", {"metadata": metadata, "stringData": {"password": "a"}})
    await write(world, backups.REPOSITORIES, REPOSITORY | {"url": str(tmp_path / "missing")})
    nightly = backup("nightly", spec={"repository": "main"}, namespaces=["default"])
    intent = Intent(IntentVerb.CREATE, backups.BACKUPS, "", "nightly", nightly)
    await world.registry.commit([intent], for_controller("backup"))
    binding = {
        "metadata": metadata,
        "roleRef": {"kind": "ClusterRole", "name": "system:aggregate-to-view"},
        "subjects": [{"kind": "Group", "name": "shop"}],
    }
    await world.create("rolebindings.rbac.authorization.k8s.io", binding)
    reader = RepositoryReader(world.cache, world.registry, tmp_path, lambda: world.now)

    async def is_turned_away(caller: Identity) -> bool:
        with pytest.raises(ApiError, match=r"too many|repository") as raised:
            await anext(reader.read_objects(BackupObjectsRequest(name="nightly"), caller))
        return raised.value.reason is Reason.TOO_MANY_REQUESTS

    tenants = [Identity(f"tenant-{index}", ("shop",)) for index in range(READS_MAX)]
    results = await asyncio.gather(*map(is_turned_away, (*tenants, ADMIN)))
    assert results[-2:] == [True, False]


async def test_listing_is_subject_to_flow_control(tmp_path: Path) -> None:
    async def authenticate(_context: object) -> Identity:
        return JANE

    world, flow_control, server = await World().boot(), FlowController(), GrpcServer()
    service = RepositoryBackupsService(world.cache, world.registry, tmp_path, lambda: world.now)
    server.add_services([service.handler(authenticate, always_leader, flow_control)])
    address = await server.listen("127.0.0.1:0")
    try:
        async with GrpcChannel(address) as channel:
            assert not [reply async for reply in channel.unary_stream(f"/{NAME}/List")(b"")]
    finally:
        await server.stop(None)
    assert sum(flow_control.dispatched.values()) == 1
    assert (flow_control.taken, flow_control.long_running) == (0, 0)
