"""Tests for the Raft transport over real TLS connections: admission, lost peers and snapshots.

`Group` runs real stores as one Raft group in this process.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from pathlib import Path
from random import Random
from typing import Any

import pytest
from structlog.testing import capture_logs

from holdfast.api import build_info, identity, release
from holdfast.api.tls import certificates, keys
from holdfast.api.transport import tls_contexts
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.control.access.ca import CertificateAuthority, open_ca
from holdfast.control.access.listeners import ServerCertificate
from holdfast.control.raft.wire.transport import ADDRESS, CLUSTER, FROM, TO, GrpcRaftTransport
from holdfast.control.rpc.server import ControlGrpcServer, GrpcListener, serve
from holdfast.control.store import formats
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from holdfast.control.store.raft_engine import RaftEngine, RaftEngineOptions
from holdfast.control.store.replicated.members import RaftMember
from holdfast.control.store.replicated.writer import LogRetention
from tests.control.store.replicated.group import TUNING, Group, put
from tests.support.async_waiting import until


class GrpcGroup(Group):
    """A group whose members communicate over gRPC."""

    def __init__(self, path: Path) -> None:
        super().__init__(path, LogRetention(entries=5, entries_max=50))
        self.ca = open_ca(path, time.time, Random(1))
        self.servers: dict[int, ControlGrpcServer] = {}
        self.addresses: dict[int, str] = {}

    def tls(self, member: int) -> Any:
        key = keys.new()
        caller = identity.for_member(member)
        pem = self.ca.issue_client(caller, key.public_key(), 3600.0)
        return tls_contexts.client_context(self.ca.pem, pem, keys.to_pem(key))

    async def start(self, member: int, voters: tuple[int, ...] | None = None) -> RaftEngine:
        certificate = ServerCertificate(self.ca, ["127.0.0.1"])
        listener = GrpcListener(self.addresses.get(member, "127.0.0.1:0"), certificate.mutual_tls())
        server = self.servers[member] = await serve([listener], [], [])
        self.addresses[member] = server.addresses[0]
        transport = GrpcRaftTransport(server.addresses[0], lambda: self.tls(member), identify)
        server._server.add_services([transport.handler()])  # The transport needs the port first.
        engine = self.engines[member] = RaftEngine(
            self._path / str(member),
            Random(member).randrange,
            cluster_id="test",
            options=RaftEngineOptions(member, voters, TUNING, self._keep),
            transport=transport,
        )
        await engine.start()
        return engine

    async def kill(self, member: int) -> None:
        """Stop the member, so that connections to it are refused as if its process had exited."""
        await self.servers.pop(member).stop(0)
        await self.engines.pop(member).stop()

    async def stop(self) -> None:
        for server in self.servers.values():
            await server.stop(0)
        await super().stop()


async def identify(context: Any) -> int:
    """Return the Raft member ID in the caller's TLS certificate."""
    pem = context.auth_context()["x509_pem_cert"][0]
    name = certificates.from_pem(pem).identity.name
    return int(name.removeprefix(identity.MEMBER_PREFIX), 16)


@pytest.fixture
async def group(tmp_path: Path) -> AsyncIterator[GrpcGroup]:
    group = GrpcGroup(tmp_path)
    first = await group.start(1)
    await first.announce(RaftMember(1, "m1", group.addresses[1]))
    for member in (2, 3):
        await group.start(member, ())
        await first.add_member(RaftMember(member, f"m{member}", group.addresses[member]))
        # `matched` is the fraction of the committed log that the new member has.
        await until(lambda: first.members()[-1].matched > 0.9)
        await first.promote_member(member)
    yield group
    await group.stop()


async def test_members_learn_each_others_release(
    group: GrpcGroup, monkeypatch: pytest.MonkeyPatch
) -> None:
    await put(group.engines[1], "a")
    await until(lambda: all(member.release for member in group.engines[1].members()))
    assert {member.release for member in group.engines[1].members()} == {build_info.current()}


async def test_a_member_that_does_not_know_the_format_is_refused(
    group: GrpcGroup, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, newer_format = group.engines[1], release.KNOWN + 1
    await group.kill(3)
    known_format, old_release = release.KNOWN, build_info.current()
    monkeypatch.setattr(release, "KNOWN", newer_format)
    await first.commit(Commit(b"", (StoreWrite(formats.KEY, b"%d" % newer_format, ANY),)))
    monkeypatch.setattr(release, "KNOWN", known_format)
    with capture_logs() as logs:
        await group.start(3)
        await until(lambda: any("format" in str(line.get("why")) for line in logs))
    reason = next(line["why"] for line in logs if "format" in str(line.get("why")))
    assert reason.endswith(release.incompatibility(old_release, newer_format))


async def test_a_group_over_real_connections(group: GrpcGroup) -> None:
    first = group.engines[1]
    for n in range(30):
        await put(first, f"a{n}")
    await group.wait_until_synced()
    assert await group.engines[2].barrier() >= first.revision

    # The leader exits. The others detect this without waiting for the election timeout.
    await group.kill(1)
    new_leader = await group.leader()
    await put(new_leader, "b")

    # The old leader restarts and catches up from a snapshot.
    for n in range(150):
        await put(new_leader, f"c{n}")
    restarted = await group.start(1)
    await group.wait_until_synced()
    assert restarted.revision == new_leader.revision

    await new_leader.remove_member(1)
    await put(new_leader, "d")
    await until(lambda: restarted.view.leader != 1)
    # The others now reject the removed member's calls, so it cannot disrupt them. The rejections
    # also tell it of its removal, which its own log may never record.
    term = new_leader.view.term
    await until(lambda: [member.member.id for member in restarted.members()] == [2, 3])
    await asyncio.sleep(TUNING.tick_s * TUNING.election_ticks * 3)
    assert new_leader.view.term == term


@pytest.mark.parametrize(
    ("overrides", "message_part"),
    [
        ({CLUSTER: "other"}, "not member 1 of cluster other"),
        ({TO: "7"}, "not member 7"),
        ({FROM: "2"}, "the certificate is not that of member 2"),
        ({FROM: "x"}, "does not name its sender"),
    ],
)
async def test_call_with_wrong_identity_is_rejected(
    tmp_path: Path, overrides: dict[str, str], message_part: str
) -> None:
    """`overrides` replaces entries of the call's gRPC metadata."""
    group = GrpcGroup(tmp_path)
    await group.start(1)
    metadata = {CLUSTER: "test", FROM: "9", TO: "1", ADDRESS: "127.0.0.1:1"} | overrides
    channel = GrpcChannel(group.addresses[1], group.tls(9))
    call = channel.stream_stream("/holdfast.api.raft.v1.Raft/Beats")(
        metadata=tuple(metadata.items())
    )
    with pytest.raises(RpcError, match=message_part) as excinfo:
        await call.read()
    assert excinfo.value.code() is StatusCode.PERMISSION_DENIED
    await channel.close()
    await group.stop()


def test_ca_issues_member_certificates(tmp_path: Path) -> None:
    ca: CertificateAuthority = open_ca(tmp_path, time.time, Random(1))
    key = keys.new()
    pem = ca.issue_client(identity.for_member(2**62), key.public_key(), 60.0)
    assert certificates.from_pem(pem).identity == identity.for_member(2**62)
