"""Tests for restoring a data directory from a backup file.

A restore either completes, or changes nothing and reports a one-line error.

`registry_lab` opens a test cluster on a data directory: a real store, cache and registry. `GAP` is
the amount by which a restore raises the revision.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from holdfast.api.backup.format import BackupEncoder
from holdfast.api.backup.v1.backup_pb2 import Authority, Header, Object
from holdfast.control.restore import RestoreError, restore
from holdfast.control.store import directory
from holdfast.control.store.backup.restore import GAP
from holdfast.control.store.commands import Key, StoreRow
from holdfast.control.store.engine import StoreError
from holdfast.control.store.replicated.loader import InitialState
from tests.support.registry import registry_lab

# The cluster ID that `registry_lab` expects, this member's Raft ID, and the IDs of the voters.
INITIAL_STATE = InitialState("test", 5, (5,))
CA = Authority(certificate_pem=b"certificate\n", key_pem=b"key\n")


def backup_bytes(objects: int = 3, ca: Authority | None = CA) -> bytes:
    encoder = BackupEncoder()
    header = Header(cluster_id="old", revision=90, authority=ca)
    stored = [
        Object(namespace="default", name=f"{n:05}", revision=n + 1, created=1, value=b"v")
        for n in range(objects)
    ]
    return b"".join([encoder.begin(header), *encoder.objects("~pods", stored), encoder.end()])


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "a.backup"
    path.write_bytes(backup_bytes())
    return path


async def test_a_backup_is_restored_into_a_data_directory(file: Path, tmp_path: Path) -> None:
    data_dir = tmp_path / "deep" / "new"
    result = restore(file, data_dir, INITIAL_STATE)
    assert result == (3, "old", 90, 90 + GAP)
    control = data_dir / "control"
    assert [path.name for path in data_dir.iterdir()] == ["control"]
    assert (control / "authority/ca.pem").read_bytes() == b"certificate\n"
    assert (control / "authority/ca.key").read_bytes() == b"key\n"
    for path in (data_dir, control, control / "authority"):
        assert path.stat().st_mode & 0o777 == 0o700, path
    for path in control.rglob("*.*"):
        assert path.stat().st_mode & 0o777 == 0o600, path
    async with registry_lab(control, booted=False) as env:
        assert env.engine.revision == 90 + GAP
        rows = env.engine.rows("~pods")
        assert rows == [
            StoreRow(Key("~pods", "default", f"{n:05}"), b"v", n + 1, 1) for n in range(3)
        ]


def restore_error(file: Path, data_dir: Path) -> str:
    """Return the error message of a failing restore, and assert that it left no files behind."""
    before = sorted(data_dir.rglob("*")) if data_dir.exists() else None
    with pytest.raises((RestoreError, StoreError)) as excinfo:
        restore(file, data_dir, INITIAL_STATE)
    assert (sorted(data_dir.rglob("*")) if data_dir.exists() else None) == before
    return str(excinfo.value)


def test_an_existing_data_directory_is_refused(file: Path, tmp_path: Path) -> None:
    data_dir = tmp_path / "there"
    restore(file, data_dir, INITIAL_STATE)
    assert restore_error(file, data_dir) == (
        f"{data_dir}/control exists already: a backup is restored into a new data directory"
    )


def test_sibling_directories_are_preserved(file: Path, tmp_path: Path) -> None:
    """The control node's data was lost, but the node directories were not."""
    data_dir = tmp_path / "there"
    (data_dir / "control").mkdir(parents=True)
    (data_dir / "nodes").mkdir()
    restore(file, data_dir, INITIAL_STATE)
    assert sorted(path.name for path in data_dir.iterdir()) == ["control", "nodes"]


def test_other_files_are_refused(tmp_path: Path) -> None:
    other = tmp_path / "notes.txt"
    other.write_text("not a backup, by any means")
    data_dir = tmp_path / "new"
    assert restore_error(other, data_dir) == f"{other} is not a Holdfast backup"
    assert "No such file" in restore_error(tmp_path / "none", data_dir)
    assert "Is a directory" in restore_error(tmp_path, data_dir)
    without_ca = tmp_path / "bare"
    without_ca.write_bytes(backup_bytes(ca=None))
    assert "was saved without the key" in restore_error(without_ca, data_dir)


@settings(max_examples=25, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.data())
def test_a_damaged_backup_leaves_nothing(tmp_path: Path, data: st.DataObject) -> None:
    content = backup_bytes(40)
    offset = data.draw(st.integers(0, len(content) - 1))
    flips_byte = data.draw(st.booleans())
    damaged = tmp_path / "damaged"
    byte = bytes([content[offset] ^ data.draw(st.integers(1, 255))])
    damaged.write_bytes(
        content[:offset] + byte + content[offset + 1 :] if flips_byte else content[:offset]
    )
    assert restore_error(damaged, tmp_path / "new").startswith(f"{damaged} is ")


async def test_leftovers_of_a_killed_restore_are_removed(file: Path, tmp_path: Path) -> None:
    data_dir = tmp_path / "new"
    staging_dir = data_dir / "control.restoring"
    (staging_dir / "authority").mkdir(parents=True)
    for name in ("store.db", "store.db.new", "authority/ca.key"):
        (staging_dir / name).write_bytes(b"half")
    restore(file, data_dir, INITIAL_STATE)
    assert [path.name for path in data_dir.iterdir()] == ["control"]
    async with registry_lab(data_dir / "control", booted=False) as env:
        assert len(env.engine.rows("~pods")) == 3


def test_concurrent_restore_into_the_same_directory_is_rejected(file: Path, tmp_path: Path) -> None:
    data_dir = tmp_path / "new"
    lock = directory.acquire_lock(data_dir / "control.restoring")
    try:
        assert "is in use by process" in restore_error(file, data_dir)
    finally:
        directory.release(lock)


def test_command_line(file: Path, tmp_path: Path) -> None:
    argv = [sys.executable, "-m", "holdfast.control.restore", "--cluster-id", "test"]
    result = subprocess.run(
        [*argv, "--member", "5", "--data-dir", tmp_path / "new", file],
        capture_output=True,
        text=True,
        check=True,
    )
    assert result.stdout.splitlines() == [
        f"restored 3 objects at revision 90 from {file}",
        f"cluster old became test, revision {90 + GAP}",
        f"start it: holdfast up --data-dir {tmp_path / 'new'}",
    ]
    second_run = subprocess.run(
        [*argv, "--member", "5", "--data-dir", tmp_path / "new", file],
        capture_output=True,
        text=True,
    )
    assert (second_run.returncode, second_run.stdout) == (1, "")
    assert second_run.stderr.startswith("error: ") and len(second_run.stderr.splitlines()) == 1


@pytest.mark.parametrize("data", ["store.db", "store.json"])
def test_other_control_nodes_of_the_old_cluster_are_refused(
    file: Path, tmp_path: Path, data: str
) -> None:
    other = tmp_path / "up" / "control-3"
    other.mkdir(parents=True)
    (other / data).touch()
    assert f"still have data in {other}: run `holdfast down`" in restore_error(file, other.parent)
