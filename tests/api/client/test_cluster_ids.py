"""Test that a client switches to a restored cluster and never returns to the one it replaced."""

from __future__ import annotations

import contextlib
import time
import uuid
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from holdfast.api.client import Client, cluster_ids
from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.cluster_pb2 import ClusterStatusReply
from holdfast.api.tls import credentials
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.control.access.ca import CertificateAuthority, open_ca
from holdfast.control.access.listeners import ServerCertificate
from holdfast.control.rpc.server import GrpcListener, serve

ORIGINAL = "f1b2c3d4-0000-4000-8000-000000000000"
"""The ID of the original cluster, before any restore."""
RESTORED = cluster_ids.successor_id(1_700_000_000, (1 << 128) - 1)
RESTORED_AGAIN = cluster_ids.successor_id(1_700_000_001, 0)


@pytest.fixture
def ca(tmp_path: Path) -> CertificateAuthority:
    return open_ca(tmp_path, time.time, Random(1))


@contextlib.asynccontextmanager
async def control_node(ca: CertificateAuthority, cluster_id: str) -> AsyncIterator[str]:
    """Serve the cluster's status; yield the address."""

    async def status(_request: bytes, _context: object) -> bytes:
        return ClusterStatusReply(cluster_id=cluster_id).SerializeToString()

    methods = {"Status": MethodHandler.unary_unary(status)}
    handler = ServiceHandler("holdfast.api.rpc.v1.Cluster", methods)
    tls = ServerCertificate(ca, (), cluster_id).mutual_tls()
    server = await serve([GrpcListener("127.0.0.1:0", tls)], [handler], [])
    try:
        yield server.addresses[0]
    finally:
        await server.stop(0)


def test_ids_are_uuids_ordered_by_creation() -> None:
    assert uuid.UUID(RESTORED).version == uuid.UUID(RESTORED_AGAIN).version == 7
    assert cluster_ids.is_replaced_by(ORIGINAL, RESTORED)
    assert cluster_ids.is_replaced_by(RESTORED, RESTORED_AGAIN)
    assert not cluster_ids.is_replaced_by(RESTORED_AGAIN, RESTORED)
    assert not cluster_ids.is_replaced_by(ORIGINAL, "not a UUID")


async def test_a_replaced_cluster_is_skipped(ca: CertificateAuthority) -> None:
    async with control_node(ca, ORIGINAL) as old, control_node(ca, RESTORED) as new:
        async with Client.connect(ca.admin((old, new), RESTORED)) as client:
            assert (await client.status()).cluster_id == RESTORED
        async with Client.connect(ca.admin((old,), RESTORED)) as client:
            with pytest.raises(ApiError, match=f"{ORIGINAL}, which was replaced by .* {RESTORED}"):
                await client.status()


async def test_a_client_follows_a_restore_and_drops_its_old_connection(
    ca: CertificateAuthority, tmp_path: Path
) -> None:
    async with control_node(ca, ORIGINAL) as old, control_node(ca, RESTORED) as new:
        endpoint = ca.admin((old, new))
        async with Client.connect(endpoint) as client:
            remembered: list[str] = []
            # The callback runs whenever the client learns a new cluster ID or new addresses.
            client.on_learned(lambda _: remembered.append(client.cluster_id))
            assert (await client.status()).cluster_id == ORIGINAL
            for _ in range(2):  # to the new address, then back to the old one
                lost = RpcError(StatusCode.UNAVAILABLE, "")
                client.refusal(lost, client.address)  # Reports the error, which causes a failover.
                assert (await client.status()).cluster_id == RESTORED
    assert remembered == [ORIGINAL, RESTORED]
    credentials.save(tmp_path / "node", replace(endpoint, cluster_id=RESTORED))
    assert credentials.load(tmp_path / "node").cluster_id == RESTORED


async def test_a_control_node_accepts_only_its_own_cluster(ca: CertificateAuthority) -> None:
    async with control_node(ca, RESTORED) as new:
        endpoint = replace(ca.admin((new,), ORIGINAL), follows_restores=False)
        async with Client.connect(endpoint) as client:
            with pytest.raises(ApiError, match=f"not to cluster {ORIGINAL}"):
                await client.status()


async def test_a_control_node_of_an_earlier_release_is_accepted(
    ca: CertificateAuthority,
) -> None:
    """A control node of an earlier Holdfast release reports no cluster ID."""
    async with (
        control_node(ca, "") as earlier,
        Client.connect(ca.admin((earlier,), RESTORED)) as client,
    ):
        await client.status()
        assert client.cluster_id == RESTORED
