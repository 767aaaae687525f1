"""Tests for authenticating to a real etcd with TLS client certificates, passwords and tokens."""

from __future__ import annotations

import asyncio
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random

import grpc.aio
import pytest

from holdfast.api.tls import keys
from holdfast.control.access.ca import open_ca
from holdfast.control.store.engine import StoreError
from holdfast.control.store.etcd.compactor import LEFT_TO_ETCD
from holdfast.control.store.etcd.engine import EtcdEngine
from holdfast.control.store.etcd.target import parse
from tests.control.store.conformance import PODS, batch, put
from tests.support.etcd_servers import EtcdServers, build_recent_etcd

pytestmark = pytest.mark.integration

READ_WRITE = 2
"""The value of READWRITE in the enum of permission types in etcd's Auth API."""


class TlsFiles:
    """PEM files for a CA, an etcd server and a client."""

    def __init__(self, folder: Path) -> None:
        ca = open_ca(folder, time.time, Random(1))
        folder.mkdir(exist_ok=True)
        server_key, admin = keys.new(), ca.admin(["unused:1"])
        certificate = ca.issue_server(server_key.public_key(), ["127.0.0.1"], 3600)
        self.ca = folder / "ca.pem"
        self.ca.write_bytes(ca.pem)
        self.server = (folder / "server.pem", folder / "server.key")
        self.client = (folder / "client.pem", folder / "client.key")
        written = (certificate, keys.to_pem(server_key), admin.certificate_pem, admin.key_pem)
        for path, pem in zip((*self.server, *self.client), written, strict=True):
            assert pem
            path.write_bytes(pem)

    @property
    def flags(self) -> list[str]:
        certificate, key = self.server
        return [
            "--cert-file", str(certificate), "--key-file", str(key),
            "--trusted-ca-file", str(self.ca), "--client-cert-auth",
        ]  # fmt: skip


@pytest.fixture
def files(tmp_path: Path) -> TlsFiles:
    """Return the TLS certificates and keys for the test."""
    return TlsFiles(tmp_path / "tls")


@pytest.fixture
def tls_etcd(tmp_path: Path, files: TlsFiles) -> Iterator[EtcdServers]:
    """Yield an etcd that requires client certificates."""
    servers = EtcdServers(tmp_path / "etcd")
    try:
        servers.start("https", files.flags)
        yield servers
    finally:
        servers.stop()


@pytest.fixture
def auth_etcd(tmp_path: Path) -> Iterator[EtcdServers]:
    """Yield an etcd on which a test can enable authentication."""
    servers = EtcdServers(tmp_path / "etcd")
    try:
        servers.start()
        yield servers
    finally:
        servers.stop()


async def check_works(address: str) -> None:
    """Assert that an engine can write, read and compact through the etcd URL `address`."""
    engine = EtcdEngine(parse(address), new_cluster_id="test")
    await engine.start()
    try:
        await engine.commit(batch(put("a")))
        assert await engine.barrier() == engine.revision
        assert await engine.page(PODS, "", engine.revision, None, 9) == engine.rows(PODS)
        assert len(await engine.history(0, 9)) >= 1
        await engine.compact(engine.revision)
    finally:
        await engine.stop()


async def test_tls_with_a_client_certificate(tls_etcd: EtcdServers, files: TlsFiles) -> None:
    certificate, key = files.client
    await check_works(f"etcd://{tls_etcd.hosts}?ca={files.ca}&cert={certificate}&key={key}")


async def test_tls_failures_are_reported(
    tls_etcd: EtcdServers, files: TlsFiles, tmp_path: Path
) -> None:
    other = TlsFiles(tmp_path / "other")

    async def refused(options: str) -> None:
        engine = EtcdEngine(parse(f"etcd://{tls_etcd.hosts}{options}"), new_cluster_id="test")
        with pytest.raises(StoreError, match=rf"etcd at {tls_etcd.hosts} does not answer"):
            await engine.start()

    await asyncio.gather(*map(refused, ("", f"?ca={files.ca}", f"?ca={other.ca}")))
    missing = tmp_path / "missing"
    engine = EtcdEngine(parse(f"etcd://{tls_etcd.hosts}?ca={missing}"), new_cluster_id="test")
    with pytest.raises(StoreError, match="missing: No such file"):
        await engine.start()


def string_field(field_number: int, value: str | bytes) -> bytes:
    """Encode a protobuf string field, for messages that Holdfast's subset of the API lacks."""
    raw = value.encode() if isinstance(value, str) else value
    return bytes(((field_number << 3) | 2, len(raw))) + raw


async def enable_auth(host: str) -> None:
    """Enable authentication, with root and a user that may access only keys below /holdfast/."""
    permission = (
        bytes((1 << 3, READ_WRITE)) + string_field(2, "/holdfast/") + string_field(3, "/holdfast0")
    )
    calls = [
        ("UserAdd", string_field(1, "root") + string_field(2, "secret")),
        ("RoleAdd", string_field(1, "root")),
        ("UserGrantRole", string_field(1, "root") + string_field(2, "root")),
        ("UserAdd", string_field(1, "holdfast") + string_field(2, "pass word")),
        ("RoleAdd", string_field(1, "ours")),
        ("RoleGrantPermission", string_field(1, "ours") + string_field(2, permission)),
        ("UserGrantRole", string_field(1, "holdfast") + string_field(2, "ours")),
        ("AuthEnable", b""),
    ]
    async with grpc.aio.insecure_channel(host) as channel:
        for method, request in calls:
            await channel.unary_unary(f"/etcdserverpb.Auth/{method}")(request)


async def test_a_user_with_a_password(auth_etcd: EtcdServers, tmp_path: Path) -> None:
    await enable_auth(auth_etcd.hosts)
    password = tmp_path / "password"
    password.write_text("pass word\n")
    await check_works(f"etcd://holdfast@{auth_etcd.hosts}?password-file={password}")
    for address, message in (
        (f"etcd://{auth_etcd.hosts}", "needs a user"),
        (f"etcd://root@{auth_etcd.hosts}?password-file={password}", "invalid user ID or password"),
        (
            f"etcd://holdfast@{auth_etcd.hosts}/elsewhere?password-file={password}",
            "permission denied",
        ),
    ):
        with pytest.raises(StoreError, match=message):
            await EtcdEngine(parse(address), new_cluster_id="test").start()


@pytest.mark.timeout(1500)  # The first run builds etcd.
@pytest.mark.skipif(not shutil.which("go"), reason="Go is needed to build a recent etcd")
async def test_a_current_etcd_lets_only_root_compact(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    program = await asyncio.to_thread(build_recent_etcd)
    servers = EtcdServers(tmp_path / "etcd", program=str(program))
    password = tmp_path / "password"
    password.write_text("pass word")
    try:
        servers.start()
        await check_works(f"etcd://{servers.hosts}/open")
        await enable_auth(servers.hosts)
        capfd.readouterr()
        await check_works(f"etcd://holdfast@{servers.hosts}?password-file={password}")
        assert LEFT_TO_ETCD in capfd.readouterr().out
    finally:
        servers.stop()


async def test_token_is_renewed_after_an_etcd_restart(
    auth_etcd: EtcdServers, tmp_path: Path
) -> None:
    await enable_auth(auth_etcd.hosts)
    password = tmp_path / "password"
    password.write_text("pass word")
    address = f"etcd://holdfast@{auth_etcd.hosts}?password-file={password}"
    engine = EtcdEngine(parse(address), new_cluster_id="test")
    await engine.start()
    try:
        await engine.commit(batch(put("a")))
        (member,) = auth_etcd.members
        member.kill()  # Simple tokens exist only in etcd's memory.
        member.start()
        member.ready()
        await engine.commit(batch(put("b")))
        assert await engine.barrier() == engine.revision
    finally:
        await engine.stop()
