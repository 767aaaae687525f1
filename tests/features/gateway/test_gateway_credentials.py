"""Test against a real control node when the node agent writes the gateway's credentials."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import orjson
import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Reflector
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.gateway.gateway import SERVICE_LABEL
from holdfast.api.local import gateway_files
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.rpc.v1 import cluster_pb2, cluster_pb2_grpc
from holdfast.api.tls import bootstrap, certificates, credentials, tokens
from holdfast.cli.cluster import control_plane
from holdfast.control.config import ControlConfig
from holdfast.control.main import ControlNode
from holdfast.node.features.gateway.credentials import GatewayCredentialsKeeper
from tests.support.async_waiting import until
from tests.support.ports import free_port


@pytest.fixture
async def admin(tmp_path: Path) -> AsyncIterator[Client]:
    """Yield an administrator's client for a cluster with the Node "edge"."""
    config = ControlConfig(tmp_path / "control", port=free_port(), kubeconfig=tmp_path / "config")
    async with AsyncExitStack() as stack:
        await ControlNode(config, stack).start()
        async with Client.connect(kubeconfig.load((tmp_path / "config",))) as client:
            await client.create("nodes", core.Node(metadata={"name": "edge"}))
            yield client


@pytest.fixture
async def keeper(admin: Client, tmp_path: Path) -> AsyncIterator[GatewayCredentialsKeeper]:
    """Yield the running keeper of "edge", whose node directory is `tmp_path`."""
    reply = await cluster_pb2_grpc.AccessStub(admin.channel).CreateToken(
        cluster_pb2.CreateTokenRequest()
    )
    port = int(admin.address.rpartition(":")[2])
    target = tokens.parse_target(f"{reply.token}@127.0.0.1:{port + 1}")
    endpoint = await bootstrap.join(target, "edge")
    async with Client.connect(endpoint) as client:
        running = GatewayCredentialsKeeper(client, endpoint.ca_pem, tmp_path)
        own_node = Reflector(client, "nodes", fields="metadata.name=edge", on_batch=running.on_node)
        tasks = [asyncio.create_task(running.run()), asyncio.create_task(own_node.run())]
        yield running
        for task in tasks:
            assert task.cancel(), task.exception()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _set_label(admin: Client, value: str | None) -> None:
    patch = orjson.dumps({"metadata": {"labels": {GATEWAY_NODE_LABEL: value}}})
    await admin.patch("nodes", "edge", "", "merge", patch)


async def test_the_credentials_follow_the_need_for_a_gateway(
    admin: Client, keeper: GatewayCredentialsKeeper, tmp_path: Path
) -> None:
    directory, withdrawn = tmp_path / gateway_files.CREDENTIALS, tmp_path / gateway_files.WITHDRAWN
    current = directory / "current"
    await _set_label(admin, "true")
    assert not gateway_files.is_in_use(tmp_path)
    metadata = {"name": "edge", "namespace": "default", "labels": {SERVICE_LABEL: "Gateway"}}
    await admin.create("services", core.Service(metadata=metadata, spec={"ports": [{"port": 80}]}))
    await until((directory / credentials.ENDPOINTS).exists)
    certificate = certificates.from_pem((tmp_path / gateway_files.CERTIFICATE).read_bytes())
    assert certificate.identity.gateway == "edge"

    first = current.readlink()
    keeper.refresh()
    await until(lambda: current.readlink() != first)

    await _set_label(admin, None)
    await until(withdrawn.exists)
    directory.rename(tmp_path / "discarded")  # as the gateway does when it retires
    await _set_label(admin, "true")
    await until((directory / credentials.ENDPOINTS).exists)
    assert not withdrawn.exists()

    directory.rename(tmp_path / "discarded-again")  # It retired just before it was needed again.
    await until(lambda: credentials.exist(directory))


async def test_up_labels_a_node_only_once(admin: Client, tmp_path: Path) -> None:
    async def label_after_up() -> str | None:
        client = Client.connect(kubeconfig.load((tmp_path / "config",)))
        await control_plane.label_gateway_nodes(client, ["edge"])
        return (await admin.get("nodes", "edge")).metadata.labels.get(GATEWAY_NODE_LABEL)

    assert await label_after_up() == "true"
    await _set_label(admin, None)
    assert await label_after_up() is None
