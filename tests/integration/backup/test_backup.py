"""Test `backup save` and `backup restore` on clusters that run as real processes."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Write, WriteVerb
from holdfast.api.core.v1 import core_pb2
from holdfast.api.errors import ApiError, Reason
from tests.machines.claims import claim
from tests.machines.light.disks import small_disk
from tests.machines.namespaces import Namespace
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

GAP = 1 << 32
"""The amount by which a restore advances the revision."""
NODES = 2
HOST = "host"


class BackupCluster(Cluster):
    """A cluster started by `up --runtime hollow`. Several of them can share one test machine.

    Hollow nodes simulate their containers, as in Kubemark.
    """

    def __init__(self, home: Namespace, data_dir: Path, port: int) -> None:
        super().__init__(home, data_dir)
        self.port = port

    def up(self) -> None:
        flags = ("--runtime", "hollow", "--nodes", str(NODES), "--port", str(self.port))
        self.holdfast("up", "--detach", *flags)

    def connect(self) -> Client:
        return Client.connect(kubeconfig.load((self.data_dir / "admin.kubeconfig",)))

    def status(self) -> dict[str, str]:
        lines = self.holdfast("cluster", "status").splitlines()[:7]
        return dict(line.split(maxsplit=1) for line in lines)


@pytest.fixture
def test_dir() -> Iterator[Path]:
    """Run the test in its own network namespace, and yield a directory for it."""
    with claim() as directory:
        home = Namespace(directory.name, HOST)
        home.make()
        with home.entered():
            yield directory


@contextlib.contextmanager
def hollow_cluster(data_dir: Path, port: int = 6444) -> Iterator[BackupCluster]:
    cluster = BackupCluster(Namespace(data_dir.parent.name, HOST), data_dir, port)
    try:
        yield cluster
    finally:
        if data_dir.exists():
            cluster.attempt(HOLDFAST, "down", "--purge")
            assert not data_dir.exists()


@pytest.fixture(scope="module")
def large() -> Iterator[BackupCluster]:
    """Yield a cluster with 40 MB of ConfigMaps, so that a test can interrupt its backup midway."""
    with claim() as directory:
        home = Namespace(directory.name, HOST)
        home.make()
        with hollow_cluster(directory / "old") as cluster:
            cluster.up()
            with home.entered():
                asyncio.run(_enlarge(cluster))
            yield cluster


async def _enlarge(cluster: BackupCluster) -> None:
    async with cluster.connect() as client:
        for number in range(40):
            message = config_map(number)
            message.data.update({"text": "x" * 1_000_000})
            await client.create("configmaps", message)


@pytest.fixture
def old(large: BackupCluster) -> BackupCluster:
    """Return the large cluster, the source of the backups, once it serves.

    An earlier test may have killed its control node.
    """
    until(lambda: large.attempt(HOLDFAST, "get", "nodes").returncode == 0, "the API responds")
    return large


def config_map(number: int) -> Any:
    message = core_pb2.ConfigMap(data={"n": str(number), "text": "x" * 500})
    message.metadata.namespace, message.metadata.name = "default", f"map-{number:05}"
    return message


async def write_continuously(
    client: Client, acknowledged: list[tuple[str, int]], enough_written: asyncio.Event
) -> None:
    """Create ConfigMaps in batches until cancelled, and set the event after 2,000 of them.

    Append the name and revision of each acknowledged one to `acknowledged`.
    """
    while True:
        start = len(acknowledged)
        maps = [config_map(number) for number in range(start, start + 20)]
        outcomes = await client.batch([Write(WriteVerb.CREATE, "configmaps", m) for m in maps])
        assert not any(outcome.error for outcome in outcomes)
        acknowledged += [
            (m.metadata.name, outcome.revision) for m, outcome in zip(maps, outcomes, strict=True)
        ]
        if len(acknowledged) >= 2000:
            enough_written.set()


async def save_under_writes(old: BackupCluster, file: Path) -> tuple[list[tuple[str, int]], int]:
    """Save a backup during writes. Return all the writes, and how many preceded the backup."""
    async with old.connect() as client:
        written: list[tuple[str, int]] = []
        enough_written = asyncio.Event()
        writing = asyncio.create_task(write_continuously(client, written, enough_written))
        await enough_written.wait()
        before = len(written)
        saving = await asyncio.create_subprocess_exec(
            HOLDFAST, "backup", "save", str(file), env=old.environment
        )
        assert await saving.wait() == 0
        assert not writing.done(), "a write failed while the backup was taken"
        assert len(written) > before, "nothing was written while the backup was taken"
        writing.cancel()
        await asyncio.gather(writing, return_exceptions=True)
    return written, before


async def objects_by_name(client: Client, resource: str) -> dict[str, Any]:
    return {message.metadata.name: message for message in (await client.list(resource)).objects}


async def assert_watch_expired(client: Client, revision: int) -> None:
    """Assert that a watch from a revision of the old cluster fails as expired."""
    with pytest.raises(ApiError) as excinfo:
        async for _ in client.watch("configmaps", after=revision):
            break
    assert excinfo.value.reason is Reason.EXPIRED


async def test_restore_of_a_backup_taken_under_writes(test_dir: Path) -> None:
    file = test_dir / "cluster.backup"
    with hollow_cluster(test_dir / "old") as old, hollow_cluster(test_dir / "new", 7444) as new:
        old.up()
        old.holdfast("create", "deployment", "web", "--image=localhost/x:1", "--replicas=4")
        old.holdfast("rollout", "status", "deployment/web", "--timeout=90s")
        old.holdfast("expose", "deployment/web", "--port=80")
        written, before = await save_under_writes(old, file)
        async with old.connect() as client:
            pods, services = (
                await objects_by_name(client, "pods"),
                await objects_by_name(client, "services"),
            )
        old_id = old.status()["Cluster"]
        old.holdfast("down")

        tree = json.loads(old.holdfast("backup", "inspect", str(file), "-o", "json"))
        revision = tree["revision"]
        expected = {name for name, written_rev in written if written_rev <= revision}
        # The cluster creates ConfigMaps of its own: the CA certificate in each namespace, and the
        # authentication ConfigMap for aggregated APIs.
        system_map_count = tree["resources"]["namespaces"] + 1
        assert (
            before
            <= len(expected)
            == tree["resources"]["configmaps"] - system_map_count
            < len(written)
        )

        new.holdfast("backup", "restore", str(file), "--data-dir", str(new.data_dir))
        new.up()
        status = new.status()
        assert status["Cluster"] != old_id == tree["clusterID"]
        assert int(status["Revision"].split()[0]) > revision + GAP
        async with new.connect() as client:
            maps = await objects_by_name(client, "configmaps")
            del maps["kube-root-ca.crt"], maps["extension-apiserver-authentication"]
            assert set(maps) == expected
            wanted = {
                name: str(written_rev) for name, written_rev in written if written_rev <= revision
            }
            assert {name: m.metadata.resourceVersion for name, m in maps.items()} == wanted
            restored = await objects_by_name(client, "pods")
            assert {n: p.metadata.uid for n, p in restored.items()} == {
                n: p.metadata.uid for n, p in pods.items()
            }
            restored_services = await objects_by_name(client, "services")
            assert restored_services["web"].spec.clusterIP == services["web"].spec.clusterIP
            for old_revision in (1, revision, written[-1][1]):
                await assert_watch_expired(client, old_revision)
            created = await client.create("configmaps", config_map(99_999))
            assert int(created.metadata.resourceVersion) > revision + GAP
            # An object written after the backup is missing, so it can be created again.
            await client.create("configmaps", config_map(len(written) - 1))
        # The new cluster's controllers manage the Deployment.
        new.holdfast("scale", "deployment/web", "--replicas=6")
        new.holdfast("rollout", "status", "deployment/web", "--timeout=90s")
        # The old administrator's certificate is signed by the same CA.
        credentials = old.data_dir / "admin.kubeconfig"
        text = credentials.read_text().replace(f":{old.port}", f":{new.port}")
        credentials.write_text(text)
        assert old.status()["Cluster"] == status["Cluster"]


def test_a_running_or_stopped_cluster_is_not_overwritten(
    old: BackupCluster, tmp_path: Path
) -> None:
    file = tmp_path / "cluster.backup"
    old.holdfast("backup", "save", str(file))
    restore = (HOLDFAST, "backup", "restore", str(file), "--data-dir", str(old.data_dir))
    for _ in range(2):
        result = old.attempt(*restore)
        assert result.returncode == 1
        assert "control exists already" in result.stderr
        assert len(result.stderr.splitlines()) == 1
        old.holdfast("down")
    old.up()
    assert len(old.holdfast("get", "nodes").splitlines()) == NODES + 1


def test_interrupted_save_keeps_the_previous_backup(old: BackupCluster, tmp_path: Path) -> None:
    file = tmp_path / "cluster.backup"
    old.holdfast("backup", "save", str(file))
    content = file.read_bytes()

    saving = suspend_a_save(old, file)
    saving.kill()
    assert saving.communicate() == ("", "")
    assert file.read_bytes() == content

    saving = suspend_a_save(old, file)
    saving.send_signal(signal.SIGINT)
    saving.send_signal(signal.SIGCONT)
    out, _ = saving.communicate(timeout=90)
    assert (saving.returncode, out) == (130, "")
    assert list(tmp_path.iterdir()) == [file]
    assert file.read_bytes() == content

    saving = suspend_a_save(old, file)
    os.kill(old.pids("holdfast.control")[0], signal.SIGKILL)
    saving.send_signal(signal.SIGCONT)
    out, err = saving.communicate(timeout=90)
    assert (saving.returncode, out) == (1, "")
    address = f"127.0.0.1:{old.port}"
    assert err == f"error: lost the connection to {address}: no backup was saved, try again\n"
    assert file.read_bytes() == content
    assert list(tmp_path.iterdir()) == [file]


def suspend_a_save(old: BackupCluster, file: Path) -> subprocess.Popen[str]:
    """Return a `backup save` over `file` that is stopped within the first quarter of its data.

    A save that got further before the signal arrived is undone, and another one is started.
    """
    content, partial_file = file.read_bytes(), file.with_name(f"{file.name}.part")

    def saved_bytes() -> int:
        try:
            return partial_file.stat().st_size
        except FileNotFoundError:
            return 0

    deadline = time.monotonic() + 90
    while True:
        partial_file.unlink(missing_ok=True)  # Left by the previous save, which was killed.
        saving = subprocess.Popen(
            [*old.home.entering, HOLDFAST, "backup", "save", str(file)],
            env=old.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        while saving.poll() is None and not saved_bytes():
            assert time.monotonic() < deadline
            time.sleep(0.002)
        saving.send_signal(signal.SIGSTOP)
        if saving.returncode is None:
            os.waitid(os.P_PID, saving.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        if 0 < saved_bytes() < len(content) // 4:
            return saving
        saving.kill()
        _, err = saving.communicate()
        assert saving.returncode in (0, -signal.SIGKILL), err
        assert time.monotonic() < deadline
        file.write_bytes(content)


def test_full_disk_gives_a_one_line_error(old: BackupCluster, tmp_path: Path) -> None:
    file = tmp_path / "a"
    old.holdfast("backup", "save", str(file))
    with small_disk(tmp_path / "disk", 1) as disk:
        result = old.attempt(HOLDFAST, "backup", "save", str(disk / "a"))
        assert result.returncode == 1
        text = "No space left on device: no backup was saved"
        assert result.stderr == f"error: {disk / 'a'}: {text}\n"
        assert not list(disk.iterdir())
        new = str(disk / "new")
        result = old.attempt(HOLDFAST, "backup", "restore", str(file), "--data-dir", new)
        assert result.returncode == 1
        assert len(result.stderr.splitlines()) == 1 and "full" in result.stderr
        assert not list(disk.iterdir())
