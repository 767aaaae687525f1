"""Tests that the leader authenticates a request forwarded by a follower as the original caller."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import for_node
from holdfast.api.rpc.v1.resources_pb2 import KindsReply, KindsRequest
from holdfast.api.tls import keys
from holdfast.control.access.request_credentials import RequestCredentials
from holdfast.control.rest.leader_client import DELEGATION_S, LeaderClient
from holdfast.control.trace_context import continue_trace
from tests.control.access.server import AccessServer, Clock, access_server

NODE = for_node("n1")


def _leader_client(server: AccessServer) -> LeaderClient:
    """Return the client that a follower uses to call the leader, with `server` as the leader."""
    # `LeaderClient` takes the mutual TLS address and connects to the next port, the token listener.
    host, _, port = server.token_address.rpartition(":")
    return LeaderClient(server.ca, lambda: (f"{host}:{int(port) - 1}",))


def _node_credentials(server: AccessServer) -> RequestCredentials:
    """Return a node's credentials as a follower has them: the certificate without its key."""
    key = keys.new().public_key()
    return RequestCredentials(server.ca.issue_client(NODE, key, 86400.0))


async def _forward_whoami(leader: LeaderClient, credentials: RequestCredentials) -> str:
    """Forward a call with the caller's credentials, and return the identity that the leader sees.

    The test server reports the user name and groups in the `short_names` of its reply.
    """
    reply = await leader.call("/Who/Am", KindsRequest(), KindsReply, credentials)
    return " ".join(reply.kinds[0].short_names)


async def test_leader_sees_the_original_caller(tmp_path: Path) -> None:
    clock = Clock()
    async with access_server(tmp_path, clock) as server:
        leader, credentials = _leader_client(server), _node_credentials(server)
        assert (
            await _forward_whoami(leader, credentials)
            == "system:node:n1 system:nodes system:authenticated"
        )
        # The follower presents a short-lived certificate on the caller's behalf, and must renew it.
        clock.now += DELEGATION_S
        assert (
            await _forward_whoami(leader, credentials)
            == "system:node:n1 system:nodes system:authenticated"
        )
        with pytest.raises(ApiError) as refused:
            await _forward_whoami(leader, RequestCredentials(authorization="Bearer a.b.c"))
        assert refused.value.reason is Reason.UNAUTHORIZED
        await leader.close()


async def test_the_callers_trace_context_is_forwarded(tmp_path: Path) -> None:
    header = f"00-{'a' * 32}-{'b' * 16}-01"
    async with access_server(tmp_path, Clock()) as server:
        leader = _leader_client(server)
        with continue_trace(header):
            metadata = leader.as_caller(_node_credentials(server)).metadata()
        assert ("traceparent", header) in (metadata or ())
        await leader.close()


async def test_forwarded_revoked_certificate_is_rejected(tmp_path: Path) -> None:
    clock = Clock()
    async with access_server(tmp_path, clock) as server:
        leader, credentials = _leader_client(server), _node_credentials(server)
        clock.now += 10
        await server.revocations.revoke(NODE.name, clock.now, b"r" * 16)
        clock.now += 10
        with pytest.raises(ApiError, match="was revoked"):
            await _forward_whoami(leader, credentials)
        await leader.close()
