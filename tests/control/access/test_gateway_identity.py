"""Test who gets a gateway's certificate, what it may do, and when it stops working."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import GATEWAYS, Identity, for_gateway, for_node
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.tls import bootstrap, certificates, keys
from holdfast.control.access.authorization import decide
from holdfast.control.access.node_authorizer import may_label
from tests.control.access.server import AccessServer, Clock, access_server, whoami


@pytest.fixture
async def auth(tmp_path: Path) -> AsyncIterator[AccessServer]:
    async with access_server(tmp_path, Clock()) as server:
        server.node_labels.update(
            edge={GATEWAY_NODE_LABEL: "true"}, worker={GATEWAY_NODE_LABEL: "false"}
        )
        yield server


def _credentials(auth: AccessServer, identity: Identity) -> Endpoint:
    key = keys.new()
    certificate = auth.ca.certify(identity, keys.create_csr(key))
    return Endpoint((auth.mtls_address,), auth.ca.pem, certificate, keys.to_pem(key))


async def _certify(auth: AccessServer, caller: Identity) -> Endpoint:
    async with Client.connect(_credentials(auth, caller)) as client:
        return await bootstrap.certify_gateway(client, auth.ca.pem)


async def test_a_labelled_node_gets_a_certificate_with_a_nodes_lifetime(auth: AccessServer) -> None:
    gateway = await _certify(auth, for_node("edge"))
    assert await whoami(auth.mtls_address, gateway) == (
        "system:gateway:edge system:gateways system:authenticated"
    )
    certificate = certificates.from_pem(gateway.certificate_pem or b"")
    assert certificate.not_after == pytest.approx(auth.clock.now + auth.ca.lifetimes.node_s, abs=1)


@pytest.mark.parametrize("caller", [for_node("worker"), for_node("deleted"), for_gateway("edge")])
async def test_no_other_caller_gets_one(auth: AccessServer, caller: Identity) -> None:
    with pytest.raises(ApiError, match=f"is not a node with the label {GATEWAY_NODE_LABEL}=true"):
        await _certify(auth, caller)


async def test_a_gateway_cannot_renew_its_own_certificate(auth: AccessServer) -> None:
    with pytest.raises(ApiError, match="cannot renew"):
        await bootstrap.renew(_credentials(auth, for_gateway("edge")))


async def test_revoking_a_node_revokes_its_gateway(auth: AccessServer) -> None:
    gateway = await _certify(auth, for_node("edge"))
    await auth.revocations.revoke(for_node("edge").name, auth.clock.now, b"r" * 16)
    with pytest.raises(ApiError, match="was revoked") as raised:
        await whoami(auth.mtls_address, gateway)
    assert raised.value.reason is Reason.UNAUTHORIZED


@pytest.mark.parametrize("resource", ["secrets", "services", "nodes"])
def test_a_gateway_may_use_no_resource(resource: str) -> None:
    assert "gateways may only" in decide(for_gateway("edge"), "list", resource).why


def test_the_identity_needs_both_the_name_and_the_group() -> None:
    assert for_gateway("edge").gateway == "edge"
    assert not for_gateway("edge").node
    assert not Identity(for_gateway("edge").name).gateway
    assert not Identity("edge", (GATEWAYS,)).gateway


def test_a_node_cannot_label_itself() -> None:
    assert not may_label(GATEWAY_NODE_LABEL)
