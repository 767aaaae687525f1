"""Ask fakes of the clouds' metadata services on loopback."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path

import pytest

from holdfast.system.network import cloud_metadata

Routes = Mapping[tuple[str, str], tuple[int, str]]
"""The status and body for each request, which is known by its beginning and a required header."""

TOKEN = ("PUT /latest/api/token ", "X-aws-ec2-metadata-token-ttl-seconds: ")
EC2 = {
    TOKEN: (200, "secret"),
    ("GET /latest/meta-data/public-ipv4 ", "X-aws-ec2-metadata-token: secret"): (200, "11.0.0.1"),
}
GCE = ("GET /computeMetadata/v1/instance/network-interfaces/0/", "Metadata-Flavor: Google")
AZURE = ("GET /metadata/loadbalancer?api-version=", "Metadata: true")
AZURE_BODY = '{"loadbalancer": {"publicIpAddresses": [{"frontendIpAddress": "11.0.0.1"}]}}'
AZURE_DMI = "chassis_asset_tag=7783-7084-3265-9085-8269-3286-77"


@pytest.fixture(autouse=True)
def _firmware(dmi: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    field, _, value = dmi.partition("=")
    (tmp_path / field).write_text(f"{value}\n")
    monkeypatch.setenv(cloud_metadata.DMI_VARIABLE, str(tmp_path))


async def ask(routes: Routes) -> str:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        replies = (reply for parts, reply in routes.items() if all(p in head for p in parts))
        status, body = next(replies, (404, "Not Found"))
        writer.write(f"HTTP/1.0 {status} -\r\n\r\n{body}".encode())
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        return await cloud_metadata.mapped_address(server.sockets[0].getsockname())


@pytest.mark.parametrize(
    ("dmi", "routes", "address"),
    [
        ("sys_vendor=Amazon EC2", EC2, "11.0.0.1"),
        ("bios_version=4.11.amazon", EC2, "11.0.0.1"),
        ("sys_vendor=Amazon EC2", {TOKEN: (200, "secret")}, ""),
        ("product_name=Google Compute Engine", {GCE: (200, "11.0.0.1")}, "11.0.0.1"),
        (AZURE_DMI, {AZURE: (200, AZURE_BODY)}, "11.0.0.1"),
        (AZURE_DMI, {}, ""),
        ("sys_vendor=Hetzner", {("", ""): (500, "must not be asked")}, ""),
    ],
)
async def test_only_the_machines_own_cloud_is_asked(routes: Routes, address: str) -> None:
    assert await ask(routes) == address


@pytest.mark.parametrize(
    ("dmi", "routes"),
    [
        ("sys_vendor=Amazon EC2", {TOKEN: (403, "")}),
        ("sys_vendor=Amazon EC2", {TOKEN: (200, "a\r\nHost: b")}),
        (AZURE_DMI, {AZURE: (200, "[]")}),
        (AZURE_DMI, {AZURE: (200, "<html>")}),
    ],
)
async def test_a_failure_differs_from_having_no_address(routes: Routes) -> None:
    with pytest.raises(OSError, match="metadata service failed"):
        await ask(routes)
