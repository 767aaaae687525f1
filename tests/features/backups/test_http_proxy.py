"""Test that restic and the relay reach S3 through the HTTP proxy, and loopback without it."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from holdfast.api.features.backups.restic import layout
from holdfast.api.features.backups.restic.failures import ResticError
from holdfast.api.features.backups.restic.repository import Restic
from holdfast.api.rpc.v1.volume_tasks_pb2 import RepositoryAccess
from holdfast.control.features.backups.relay.s3 import S3Backend
from tests.support.backup_objects import LOGIN

pytestmark = pytest.mark.integration

BUCKET = RepositoryAccess(url="s3:http://s3.test/bucket/shop", password="p", credentials=LOGIN)


@pytest.fixture(params=["http_proxy", "HTTP_PROXY"])
def proxy(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[tuple[str, list[str]]]:
    """Provide the URL of a proxy that refuses everything, and the targets of its requests."""
    targets: list[str] = []

    class Refuser(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            targets.append(self.path)
            self.send_response_only(403)
            self.end_headers()

        def do_HEAD(self) -> None:
            self.do_GET()

    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with HTTPServer(("127.0.0.1", 0), Refuser) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        url = f"http://127.0.0.1:{server.server_port}"
        monkeypatch.setenv(request.param, url)
        yield url, targets
        server.shutdown()


async def test_restic_uses_the_proxy(proxy: tuple[str, list[str]], tmp_path: Path) -> None:
    with pytest.raises(ResticError):
        await Restic(BUCKET, tmp_path).config_id()
    assert "http://s3.test/bucket/shop/config" in proxy[1]


def test_the_relay_uses_the_proxy(proxy: tuple[str, list[str]]) -> None:
    with pytest.raises(OSError, match="403"):
        S3Backend(BUCKET).load("config")
    assert proxy[1] == ["http://s3.test/bucket/shop/config"]


async def test_a_node_reaches_the_relay_directly(
    proxy: tuple[str, list[str]], tmp_path: Path
) -> None:
    url, targets = proxy
    credentials = {layout.REST_URL: f"rest:{url}/".encode()}
    access = RepositoryAccess(url="at the leader", password="p", credentials=credentials)
    with pytest.raises(ResticError):
        await Restic(access, tmp_path).config_id()
    assert set(targets) == {"/config"}  # A request to a proxy names the whole URL.
