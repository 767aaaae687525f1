"""Tests for joining, authentication, certificate renewal and revocation, over real TLS.

To join the cluster, a node presents a join token and receives a client certificate. `whoami` calls
the test service "Who", which returns the caller's identity; its method "Stays" keeps a stream open.
An `Asserter` signs a header with which one call proves that it holds a certificate, so that many
nodes can share a connection.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import Any, cast

import grpc
import pytest

from holdfast.api.client import Client
from holdfast.api.client.endpoint import Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import for_node, for_service_account
from holdfast.api.rpc.v1 import cluster_pb2 as wire
from holdfast.api.tls import bootstrap, certificates, keys, tokens
from holdfast.api.tls.assertion import Asserter
from holdfast.api.tls.tokens import JoinTarget
from holdfast.control.access import RequestCredentials
from holdfast.control.access.authentication import VERIFICATIONS_AT_ONCE
from holdfast.control.access.ca import CertificateLifetimes
from holdfast.control.access.join_limiter import FAILURES_MAX
from holdfast.control.rpc.access import AccessDependencies, AccessService
from holdfast.control.rpc.cluster import ClusterService
from tests.control.access.server import (
    AccessServer,
    Clock,
    access_server,
    call,
    channel,
    expect_error,
    whoami,
    whoami_on,
)


@pytest.fixture
async def auth(tmp_path: Path) -> Any:
    """Yield a control node's running authentication stack, with TLS listeners."""
    async with access_server(tmp_path, Clock(time.time())) as server:
        yield server


async def _target(auth: AccessServer, **options: Any) -> JoinTarget:
    """Create a join token, and return it together with the address at which to join."""
    request = wire.CreateTokenRequest(**options)
    reply = await call(auth.mtls_address, auth.admin(), "CreateToken", request)
    return tokens.parse_target(f"{reply.token}@{auth.token_address}")


async def _join_node(auth: AccessServer, name: str = "n1") -> Endpoint:
    """Join as the node `name`, and return the server's address with the node's credentials."""
    endpoint = await bootstrap.join(await _target(auth), name)
    assert endpoint.addresses == ("control.test:6444",)
    return replace(endpoint, addresses=(auth.mtls_address,))


async def test_joining_with_a_token_issues_a_node_certificate(auth: AccessServer) -> None:
    endpoint = await _join_node(auth)
    assert (
        await whoami(auth.mtls_address, endpoint)
        == "system:node:n1 system:nodes system:authenticated"
    )
    assert (
        await whoami(auth.mtls_address, auth.admin())
        == "holdfast-admin system:masters system:authenticated"
    )


async def test_a_token_for_one_name_admits_only_that_node_once(auth: AccessServer) -> None:
    target = JoinTarget(await auth.tokens.create_for_node(600, "n1"), auth.token_address)
    with pytest.raises(ApiError, match='admits only "n1"'):
        await bootstrap.join(target, "n2")
    await bootstrap.join(target, "n1")
    with pytest.raises(ApiError, match="not valid"):
        await bootstrap.join(target, "n1")


async def test_renewal_gives_the_same_identity_another_key(auth: AccessServer) -> None:
    endpoint = await _join_node(auth)
    newer = replace(await bootstrap.renew(endpoint), addresses=(auth.mtls_address,))
    assert newer.key_pem != endpoint.key_pem
    assert await whoami(auth.mtls_address, newer) == await whoami(auth.mtls_address, endpoint)


async def test_many_identities_share_one_connection(auth: AccessServer) -> None:
    headers = {}
    for name in ("n1", "n2"):
        endpoint = await _join_node(auth, name)
        assert endpoint.certificate_pem
        assert endpoint.key_pem
        asserter = Asserter(endpoint.ca_pem, endpoint.certificate_pem, endpoint.key_pem)
        headers[name] = asserter.header(auth.clock())
    async with channel(auth.token_address, Endpoint((), auth.ca.pem)) as shared:
        for name in ("n1", "n2", "n1"):
            assert (
                await whoami_on(shared, headers[name])
                == f"{for_node(name).name} system:nodes system:authenticated"
            )
        auth.clock.now += 3601
        error = await expect_error(whoami_on(shared, headers["n1"]))
        assert "has expired" in error.message


async def test_new_assertions_take_turns_and_do_not_delay_known_ones(auth: AccessServer) -> None:
    endpoint, order = await _join_node(auth), []
    pems = endpoint.ca_pem, endpoint.certificate_pem, endpoint.key_pem
    count = 3 * VERIFICATIONS_AT_ONCE
    known, *new = (Asserter(*pems).header(auth.clock() - age_s) for age_s in range(1 + count))

    async def authenticate(header: str) -> None:
        await auth.authenticator.authenticate(RequestCredentials(authorization=header))
        order.append(header)

    await authenticate(known)
    calls = asyncio.gather(*map(authenticate, (*new, known)))
    counts = []
    while not calls.done():
        counts.append(len(order))
        await asyncio.sleep(0)
    assert order == [known, known, *new]
    assert max(after - before for before, after in pairwise(counts)) <= VERIFICATIONS_AT_ONCE


async def test_token_listener_requires_valid_credentials(auth: AccessServer) -> None:
    no_credentials = Endpoint((), auth.ca.pem)
    for header, message in (
        ("", "no client certificate"),
        ("Basic abc", 'must begin with "Holdfast-Certificate" or "Bearer"'),
        ("Bearer abc", "not issued by this cluster"),
        ("Holdfast-Certificate abc", "wrong format"),
    ):
        error = await expect_error(whoami(auth.token_address, no_credentials, header))
        assert error.reason is Reason.UNAUTHORIZED
        assert message in error.message


async def test_a_connection_with_a_certificate_has_one_identity(auth: AccessServer) -> None:
    error = await expect_error(whoami(auth.mtls_address, auth.admin(), "Holdfast-Certificate x"))
    assert "has a client certificate" in error.message


async def test_revoked_certificates_are_rejected_at_once_and_new_ones_are_accepted(
    auth: AccessServer,
) -> None:
    endpoint = await _join_node(auth)
    assert endpoint.certificate_pem
    assert endpoint.key_pem
    header = Asserter(endpoint.ca_pem, endpoint.certificate_pem, endpoint.key_pem).header(
        auth.clock()
    )
    notified: list[str] = []
    auth.revocations.listen(notified.append)
    async with channel(auth.mtls_address, endpoint) as open_channel:
        assert await whoami_on(open_channel)
        request = wire.RevokeCertificateRequest(identity="system:node:n1")
        await call(auth.mtls_address, auth.admin(), "RevokeCertificate", request)
        error = await expect_error(whoami_on(open_channel))
    assert error.reason is Reason.UNAUTHORIZED
    assert error.message == 'the certificate of "system:node:n1" was revoked: join again'
    assert notified == ["system:node:n1"]
    error = await expect_error(whoami(auth.token_address, Endpoint((), auth.ca.pem), header))
    assert "was revoked" in error.message
    assert (await expect_error(bootstrap.renew(endpoint))).reason is Reason.UNAUTHORIZED
    auth.clock.now += 0.001
    assert await whoami(auth.mtls_address, await _join_node(auth))


async def test_revocation_can_be_limited_to_older_certificates(auth: AccessServer) -> None:
    auth.clock.now -= 100
    old = await _join_node(auth)
    auth.clock.now += 100
    new = await _join_node(auth)
    request = wire.RevokeCertificateRequest(identity="system:node:n1", older_than_s=50)
    await call(auth.mtls_address, auth.admin(), "RevokeCertificate", request)
    assert "was revoked" in (await expect_error(whoami(auth.mtls_address, old))).message
    assert await whoami(auth.mtls_address, new)
    # Earlier revocations stay in effect.
    request = wire.RevokeCertificateRequest(identity="system:node:n1", older_than_s=5000)
    await call(auth.mtls_address, auth.admin(), "RevokeCertificate", request)
    assert "was revoked" in (await expect_error(whoami(auth.mtls_address, old))).message


async def test_revocation_ends_only_that_identitys_streams(auth: AccessServer) -> None:
    victim, other = await _join_node(auth), await _join_node(auth, "n2")
    async with (
        channel(auth.mtls_address, victim) as victim_channel,
        channel(auth.mtls_address, other) as other_channel,
    ):
        revoked_call: Any = victim_channel.unary_stream("/Who/Stays")(b"", timeout=20)
        other_call: Any = other_channel.unary_stream("/Who/Stays")(b"", timeout=20)
        assert await revoked_call.read()
        assert await other_call.read()
        request = wire.RevokeCertificateRequest(identity="system:node:n1")
        await call(auth.mtls_address, auth.admin(), "RevokeCertificate", request)
        with pytest.raises(grpc.aio.AioRpcError, match="was revoked") as excinfo:
            await revoked_call.read()
        assert excinfo.value.code() is grpc.StatusCode.UNAUTHENTICATED
        assert await whoami_on(other_channel)
        assert not other_call.done()
        other_call.cancel()


def _cluster_handler(server: AccessServer) -> Any:
    """Return the gRPC handler of the Cluster service, which reports the cluster's status."""
    engine, authenticate = server.engine, server.authenticate
    return ClusterService(engine, server.cache, authenticate, engine, time.time).handler()


async def test_credentials_are_accepted_until_revoked_or_expired(tmp_path: Path) -> None:
    """An agent with a join token calls `is_accepted` before it uses its stored credentials."""
    async with access_server(tmp_path, Clock(time.time()), handlers=[_cluster_handler]) as auth:
        endpoint, now = await _join_node(auth), auth.clock()
        assert await bootstrap.is_accepted(endpoint, now)
        assert not await bootstrap.is_accepted(endpoint, now + 10 * 365 * 86_400)
        # An unreachable control node does not count as a rejection.
        assert await bootstrap.is_accepted(replace(endpoint, addresses=("unix:/none",)), now)
        await auth.revocations.revoke("system:node:n1", now, b"r" * 16)
        assert not await bootstrap.is_accepted(endpoint, now)


async def test_revocation_survives_a_restart(tmp_path: Path) -> None:
    clock = Clock(time.time())
    async with access_server(tmp_path, clock) as before:
        endpoint = await _join_node(before)
        await before.revocations.revoke("system:node:n1", clock(), b"r" * 16)
    async with access_server(tmp_path, clock) as after:
        error = await expect_error(whoami(after.mtls_address, endpoint))
        assert "was revoked" in error.message


async def test_expired_certificate_is_rejected_on_an_open_connection(
    auth: AccessServer,
) -> None:
    async with channel(auth.mtls_address, await _join_node(auth)) as open_channel:
        assert await whoami_on(open_channel)
        auth.clock.now += 86400
        error = await expect_error(whoami_on(open_channel))
    assert error.reason is Reason.UNAUTHORIZED
    assert "has expired" in error.message


async def test_an_expired_certificate_cannot_connect(auth: AccessServer) -> None:
    now = auth.clock.now
    auth.clock.now = now - 2 * 86400
    endpoint = await _join_node(auth)
    auth.clock.now = now
    error = await expect_error(whoami(auth.mtls_address, endpoint))
    assert error.reason is Reason.UNAVAILABLE


async def test_certificates_of_another_cluster_are_rejected(
    auth: AccessServer, tmp_path: Path
) -> None:
    async with access_server(tmp_path / "other", Clock(time.time())) as other:
        endpoint = await _join_node(auth)
        # The client does not trust the other cluster's control node.
        client = Client.connect(replace(endpoint, addresses=(other.mtls_address,)))
        error = await expect_error(client.get("nodes", "n1"))
        assert error.reason is Reason.UNAVAILABLE
        assert "its certificate is signed by an unknown authority" in error.message
        await client.close()
        # If the client does trust it, the control node rejects the client's certificate.
        stranger = replace(endpoint, ca_pem=other.ca.pem)
        assert (
            await expect_error(whoami(other.mtls_address, stranger))
        ).reason is Reason.UNAVAILABLE
        # Joining fails too, because the token carries this cluster's CA certificate.
        target = replace(await _target(auth), address=other.token_address)
        error = await expect_error(bootstrap.join(target, "n2"))
        assert f"cannot reach the control node at {other.token_address}" in error.message
        assert "signed by an unknown authority" in error.message


async def test_unreachable_control_node_is_named_in_the_error(auth: AccessServer) -> None:
    target = replace(await _target(auth), address="127.0.0.1:1")
    error = await expect_error(bootstrap.join(target, "n1"))
    assert error.message.startswith("cannot reach the control node at 127.0.0.1:1: ")


async def test_server_certificate_rotation_keeps_open_connections(
    tmp_path: Path,
) -> None:
    clock = Clock(time.time())
    async with access_server(tmp_path, clock, CertificateLifetimes(server_s=900)) as auth:
        admin = auth.admin()
        async with channel(auth.mtls_address, admin) as open_channel:
            assert await whoami_on(open_channel)
            before = auth.certificate._contexts
            clock.now += 599
            assert await whoami(auth.mtls_address, admin)
            assert auth.certificate._contexts is before
            clock.now += 1
            assert await whoami(auth.mtls_address, admin)
            assert auth.certificate._contexts is not before
            assert await whoami_on(open_channel)


@pytest.mark.parametrize("name", ["", "Worker", "a_b", "-a", "a..b", "a" * 53, "a\n"])
async def test_invalid_node_name_does_not_consume_the_token(auth: AccessServer, name: str) -> None:
    target = await _target(auth, uses=1)
    error = await expect_error(bootstrap.join(target, name))
    assert error.reason is Reason.BAD_REQUEST
    assert await bootstrap.join(target, "good")


async def test_token_is_deleted_after_its_last_use(auth: AccessServer) -> None:
    target = await _target(auth, uses=2, description="two machines")
    results = await asyncio.gather(
        *(bootstrap.join(target, f"n{number}") for number in range(3)), return_exceptions=True
    )
    errors = [result for result in results if isinstance(result, ApiError)]
    assert [error.reason for error in errors] == [Reason.UNAUTHORIZED]
    assert not (
        await call(auth.mtls_address, auth.admin(), "ListTokens", wire.ListTokensRequest())
    ).tokens


async def test_token_expires(auth: AccessServer) -> None:
    target = await _target(auth, lifetime_s=60)
    auth.clock.now += 60
    assert (await expect_error(bootstrap.join(target, "n1"))).reason is Reason.UNAUTHORIZED


async def test_tokens_are_listed_without_secrets_and_revoked(auth: AccessServer) -> None:
    target = await _target(auth, lifetime_s=60, description="rack 7")
    reply = await call(auth.mtls_address, auth.admin(), "ListTokens", wire.ListTokensRequest())
    [row] = reply.tokens
    assert (row.id, row.description, row.uses_left) == (target.token.id, "rack 7", -1)
    assert row.expires_at_s == int(auth.clock()) + 60
    assert target.token.secret not in str(reply)
    stored = auth.engine.rows("~tokens")[0].value.decode()
    assert target.token.secret not in stored
    request = wire.RevokeTokenRequest(id=target.token.id)
    await call(auth.mtls_address, auth.admin(), "RevokeToken", request)
    assert (await expect_error(bootstrap.join(target, "n1"))).reason is Reason.UNAUTHORIZED
    error = await expect_error(call(auth.mtls_address, auth.admin(), "RevokeToken", request))
    assert error.reason is Reason.NOT_FOUND


@pytest.mark.parametrize(
    ("request_", "message_part"),
    [
        (wire.CreateTokenRequest(lifetime_s=-1), "lifetime_s"),
        (wire.CreateTokenRequest(lifetime_s=366 * 86400), "lifetime_s"),
        (wire.CreateTokenRequest(uses=-1), "uses"),
        (wire.CreateTokenRequest(description="x" * 257), "description"),
    ],
)
async def test_invalid_token_options_are_rejected(
    auth: AccessServer, request_: wire.CreateTokenRequest, message_part: str
) -> None:
    error = await expect_error(call(auth.mtls_address, auth.admin(), "CreateToken", request_))
    assert error.reason is Reason.BAD_REQUEST
    assert message_part in error.message


async def test_nodes_cannot_manage_tokens_or_revoke_certificates(auth: AccessServer) -> None:
    node = await _join_node(auth)
    for method, request in (
        ("CreateToken", wire.CreateTokenRequest()),
        ("ListTokens", wire.ListTokensRequest()),
        ("RevokeToken", wire.RevokeTokenRequest(id="x")),
        ("RevokeCertificate", wire.RevokeCertificateRequest(identity="system:node:n2")),
    ):
        error = await expect_error(call(auth.mtls_address, node, method, request))
        assert error.reason is Reason.FORBIDDEN, method


async def test_a_connected_node_cannot_join_again(auth: AccessServer) -> None:
    target = await _target(auth, uses=1)
    auth.connected.add("n1")
    error = await expect_error(bootstrap.join(target, "n1"))
    assert error.reason is Reason.CONFLICT
    assert error.message == 'node "n1" is already connected: give this machine another name'
    auth.connected.clear()
    assert await bootstrap.join(target, "n1")


async def test_repeated_wrong_tokens_are_rate_limited(auth: AccessServer) -> None:
    target = await _target(auth)
    wrong_target = replace(target, token=replace(target.token, secret="a" * 32))
    for _ in range(FAILURES_MAX):
        assert (
            await expect_error(bootstrap.join(wrong_target, "n1"))
        ).reason is Reason.UNAUTHORIZED
    error = await expect_error(bootstrap.join(target, "n1"))
    assert error.reason is Reason.TOO_MANY_REQUESTS
    assert error.retry_after_s == 60
    auth.clock.now += 61
    assert await bootstrap.join(target, "n1")


async def test_wrong_tokens_are_indistinguishable_to_the_caller(auth: AccessServer) -> None:
    target = await _target(auth)
    errors = [
        await expect_error(bootstrap.join(replace(target, token=token), "n1"))
        for token in (
            replace(target.token, secret="a" * 32),
            replace(target.token, id="zzzzzz"),
        )
    ]
    assert len({error.message for error in errors}) == 1


async def test_malformed_csr_is_reported(auth: AccessServer) -> None:
    request = wire.RenewRequest(csr_pem=b"nonsense")
    error = await expect_error(call(auth.mtls_address, auth.admin(), "Renew", request))
    assert error.message == "csr_pem is not a certificate signing request in PEM form"


async def test_a_service_account_token_cannot_be_exchanged_for_a_certificate() -> None:
    """The certificate would outlive the pod to which the token is bound."""
    service = AccessService(cast(AccessDependencies, None), time.time, Random(1))
    request = wire.RenewRequest(csr_pem=keys.create_csr(keys.new()))
    error = await expect_error(service.renew(request, for_service_account("default", "web")))
    assert error.reason is Reason.FORBIDDEN


async def test_certificate_lifetime_depends_on_the_identity(tmp_path: Path) -> None:
    clock = Clock(time.time())
    async with access_server(tmp_path, clock, CertificateLifetimes(node_s=600)) as auth:
        endpoint = await _join_node(auth)
        assert endpoint.certificate_pem
        issued = certificates.from_pem(endpoint.certificate_pem)
        assert issued.not_after - issued.not_before == 600
        assert issued.renew_at == pytest.approx(clock() + 400, abs=2)
        reply = await call(
            auth.mtls_address,
            auth.admin(),
            "Renew",
            wire.RenewRequest(csr_pem=keys.create_csr(keys.new())),
        )
        admin = certificates.from_pem(reply.certificate_pem)
        assert admin.not_after - admin.not_before == auth.ca.lifetimes.admin_s


async def test_a_revocation_ends_the_streams_of_unknown_sessions(auth: AccessServer) -> None:
    """After a logout, nothing says which certificate the session's open terminal stands for."""
    session = RequestCredentials(None, "Bearer holdfast-session.ended")
    assert auth.authenticator.revoked(session) is not None
    assert auth.authenticator.revoked(RequestCredentials(None, "Bearer other")) is None
