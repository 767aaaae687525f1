"""Test `holdfast upgrade` against a cluster whose machines cannot upgrade themselves."""

from __future__ import annotations

import asyncio
import functools
import hashlib
import http.server
import io
import json
import tarfile
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api import kubeconfig, release
from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.features.upgrades.upgrades import CHUNK_BYTES
from holdfast.cli.features.upgrades import packages
from holdfast.system.packages import package_files
from tests.cli.advice import cure
from tests.support.hollow_cluster import HollowCluster, hollow_cluster

RELEASE = f"{release.BASE_VERSION}+next"


def write_package(path: Path, data_format: int = release.KNOWN) -> str:
    """Write a package that has only a manifest, and return its checksum."""
    manifest = package_files.ReleaseManifest(RELEASE, RELEASE, data_format, "amd64", (), 1)
    path.write_text(f"{package_files.CONTROL_FIELD}: {manifest.text()}\n")
    control, content = io.BytesIO(), b"!<arch>\n"
    with tarfile.open(fileobj=control, mode="w:gz") as archive:
        archive.add(path, "./control")
    for name, data in (
        (b"debian-binary", b"2.0\n"),
        (b"control.tar.gz", control.getvalue()),
        (b"data.tar", bytes(2 * CHUNK_BYTES)),
    ):
        content += b"%-48s%-10d`\n" % (name, len(data)) + data + b"\n" * (len(data) % 2)
    path.write_bytes(content)
    return hashlib.sha256(content).hexdigest()


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    with hollow_cluster(tmp_path_factory.mktemp("upgrade")) as instance:
        instance.eventually("Control", "get", "machines")
        instance.run("wait", "--for=condition=Ready", "machines", "--all")
        yield instance


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_arguments: object) -> None:
        pass


@pytest.fixture
def url(tmp_path: Path) -> Iterator[str]:
    """Yield the address of a web server for `tmp_path`."""
    handler = functools.partial(QuietFiles, directory=tmp_path)
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def test_bad_input_gets_one_sentence_and_changes_nothing(
    site: HollowCluster, tmp_path: Path, url: str
) -> None:
    def state() -> object:
        return site.run("get", "clusterupgrades", "-o", "name"), set(
            site.kubeconfig.parent.glob("control/packages/*")
        )

    before = state()
    good, old = write_package(tmp_path / "good.deb"), write_package(tmp_path / "old.deb", 1)
    (tmp_path / "empty.deb").touch()
    for source, checksum, expected in (
        (f"{tmp_path}/good.deb", old, f"does not match --sha256: its checksum is {good}"),
        (f"{tmp_path}/none.deb", good, "No such file"),
        (f"{tmp_path}", good, "is not a file"),
        (f"{tmp_path}/empty.deb", hashlib.sha256().hexdigest(), "is not a Debian package"),
        (f"{tmp_path}/old.deb", old, "use a newer release"),
        (f"{url}/none.deb?token=secret", good, "none.deb: the server answered 404"),
        (f"file://{tmp_path}/good.deb", good, "must start with https://"),
        ("http://[", good, "cannot download"),
        (f"{url}/good.deb", good.upper(), "cannot upgrade itself"),
    ):
        message = site.refused("upgrade", source, "--sha256", checksum)
        assert expected in message and "\n" not in message
    start = ("upgrade", "--dry-run", f"{tmp_path}/good.deb", "--sha256")
    assert "64 hexadecimal digits" in site.refused(*start, "abc", code=2)
    assert 'there is no node "typo"' in site.refused(*start, good, "--skip", "typo")
    assert state() == before


async def test_only_administrators_upload_a_package(site: HollowCluster, tmp_path: Path) -> None:
    path, copy = tmp_path / "good.deb", tmp_path / "copy.deb"
    package = packages.obtain(str(path), [write_package(path)], copy)
    endpoint = kubeconfig.load((site.kubeconfig,), None)
    async with Client.connect(endpoint, others=(("impersonate-user", "jane"),)) as client:
        with pytest.raises(ApiError, match="system:masters"):
            await packages.upload(client, package)
    with pytest.raises(ApiError, match="does not have the package"):
        await packages.fetch([endpoint], package.sha256, copy)
    async with Client.connect(endpoint) as client:
        await packages.upload(client, package)
    await packages.fetch([endpoint], package.sha256, copy)
    assert copy.read_bytes() == path.read_bytes()


def test_a_failed_upgrade_is_explained_and_can_be_given_up(site: HollowCluster) -> None:
    async def cluster_id() -> str:
        async with Client.connect(kubeconfig.load((site.kubeconfig,), None)) as client:
            return (await client.status()).cluster_id

    assert "has not been upgraded" in site.refused("upgrade", "rollback")
    assert f"data format {release.KNOWN}" in site.run("upgrade", "finish")
    spec = {"clusterID": asyncio.run(cluster_id()), "release": RELEASE, "dataFormat": release.KNOWN}
    spec["packages"] = [{"architecture": "amd64", "sha256": "a" * 64}]
    kind = {"apiVersion": "holdfast.dev/v1", "kind": "ClusterUpgrade"}
    manifest = json.dumps({**kind, "metadata": {"name": "upgrade-1"}, "spec": spec})
    site.run("create", "-f", "-", stdin=manifest)
    assert "cannot upgrade itself" in site.refused("upgrade", "status", "--watch")
    assert "holdfast upgrade rollback" in site.run("why", "clusterupgrade/upgrade-1")
    assert "has not upgraded every machine" in site.refused("upgrade", "finish")
    assert "cannot upgrade itself" in site.refused("upgrade", "resume")
    cure(site, "UpgradeFailed", "upgrade rollback")
    assert "RolledBack" in site.run("upgrade", "status")
