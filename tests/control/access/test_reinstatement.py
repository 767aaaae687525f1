"""A node whose certificate is out of date returns, but only while it is the same member.

TLS uses the machine's clock, so these tests issue certificates in the past or the future.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from holdfast.api.client import Endpoint
from holdfast.api.core.v1.core_pb2 import Node
from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity, for_gateway, for_node
from holdfast.api.rpc.v1.cluster_pb2 import RevokeCertificateRequest
from holdfast.api.tls import bootstrap, certificates, keys
from holdfast.control.access.ca import ADMIN, CertificateAuthority, open_ca
from holdfast.control.access.node_certificates import NodeCertificateLedger
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from tests.control.access.server import AccessServer, Clock, access_server, call, whoami

DAY_S = 86400
NODE = for_node("a")


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[AccessServer]:
    async with access_server(tmp_path, Clock()) as running:
        await store_node(running, created_days_ago=500)
        yield running


async def store_node(server: AccessServer, created_days_ago: int | None) -> None:
    node = Node()
    node.metadata.name = "a"
    node.metadata.creationTimestamp.seconds = int(server.clock()) - (created_days_ago or 0) * DAY_S
    value = None if created_days_ago is None else node.SerializeToString()
    await server.engine.commit(Commit(b"", [StoreWrite(Key("nodes", "", "a"), value, ANY)]))


def issued(
    server: AccessServer,
    days_ago: float,
    who: Identity = NODE,
    ca: CertificateAuthority | None = None,
) -> Endpoint:
    """Return credentials whose address is one below the token listener's, as a node's is."""
    then, key = (
        replace(ca or server.ca, clock=lambda: server.clock() - days_ago * DAY_S),
        keys.new(),
    )
    address = f"127.0.0.1:{int(server.token_address.rpartition(':')[2]) - 1}"
    pem = then.issue_client(who, key.public_key(), DAY_S)
    return Endpoint((address,), server.ca.pem, pem, keys.to_pem(key))


async def joined(server: AccessServer, days_ago: float) -> Endpoint:
    endpoint = issued(server, days_ago)
    ledger = NodeCertificateLedger(server.engine, server.cache)
    await ledger.record_join(certificates.from_pem(endpoint.certificate_pem or b""))
    return endpoint


async def assert_refused(endpoint: Endpoint, why: str) -> None:
    with pytest.raises(ApiError, match=why):
        await bootstrap.reinstate(endpoint)


@pytest.mark.parametrize("days_ago", [3, 400, -400])
async def test_a_member_returns(server: AccessServer, days_ago: int) -> None:
    old = await joined(server, days_ago)
    with pytest.raises(ApiError):
        await whoami(server.mtls_address, old)
    await bootstrap.reinstate(old)  # This reply is lost.
    assert (await whoami(server.mtls_address, await bootstrap.reinstate(old))).startswith(NODE.name)


async def test_an_unrecorded_certificate_counts_unless_the_node_is_connected(
    server: AccessServer,
) -> None:
    await joined(server, 30)  # as in a restored backup
    server.connected.add("a")
    await assert_refused(issued(server, 3), "replaced")
    server.connected.clear()
    await bootstrap.reinstate(issued(server, 3))


async def test_a_deleted_node_stays_out(server: AccessServer) -> None:
    old = await joined(server, 400)
    await store_node(server, None)
    await assert_refused(old, "was deleted")
    await store_node(server, created_days_ago=1)
    await assert_refused(old, "created again")


@pytest.mark.parametrize("days_ago", [400, -400])
async def test_a_revoked_node_stays_out(server: AccessServer, days_ago: int) -> None:
    old, request = await joined(server, days_ago), RevokeCertificateRequest(identity=NODE.name)
    await call(server.mtls_address, server.admin(), "RevokeCertificate", request)
    await assert_refused(old, "revoked")


@pytest.mark.parametrize("days_ago", [400, -400])
async def test_a_replaced_node_stays_out(server: AccessServer, days_ago: int) -> None:
    old, successor = await joined(server, days_ago), await joined(server, 3)
    await assert_refused(old, "replaced")
    await bootstrap.reinstate(successor)


async def test_a_replaced_node_does_not_win_its_name_back_by_renewing(server: AccessServer) -> None:
    old, successor = await joined(server, 0.5), await joined(server, 0.25)
    renewed = await bootstrap.renew(replace(old, addresses=(server.mtls_address,)))
    await assert_refused(replace(renewed, addresses=old.addresses), "replaced")
    await bootstrap.reinstate(successor)


async def test_an_earlier_key_of_a_member_is_worthless(server: AccessServer) -> None:
    old = await joined(server, 3)
    await bootstrap.renew(replace(await bootstrap.reinstate(old), addresses=(server.mtls_address,)))
    await assert_refused(old, "replaced")


async def test_it_takes_the_key_of_a_node_of_this_cluster(
    server: AccessServer, tmp_path: Path
) -> None:
    for endpoint in (
        replace(issued(server, 3), key_pem=keys.to_pem(keys.new())),
        issued(server, 3, ADMIN),
        issued(server, 3, for_gateway("a")),
        issued(server, 3, ca=open_ca(tmp_path / "other", server.clock, Random(1))),
    ):
        await assert_refused(endpoint, "not signed by a node of this cluster")
    await assert_refused(replace(issued(server, 3), certificate_pem=b"x"), "certificate_pem is not")


async def test_the_serving_certificate_follows_a_corrected_clock(tmp_path: Path) -> None:
    clock = Clock(time.time() + 400 * DAY_S)
    async with access_server(tmp_path, clock) as server:
        clock.now = time.time()
        assert (await whoami(server.mtls_address, server.admin())).startswith(ADMIN.name)
