"""Test `backup save`, `backup inspect` and `backup restore` from the command line.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `files` is an empty working directory. A cluster's `refused` runs a
command that must fail, and returns the error message.
"""

from __future__ import annotations

import dataclasses
import hashlib
import json
import subprocess
from pathlib import Path

import pytest

from holdfast.cli.features.backups import download
from tests.support.hollow_cluster import HollowCluster


@pytest.fixture(scope="module")
def saved(local_cluster: HollowCluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Save a backup of the cluster, check the command's output, and return the backup's path."""
    local_cluster.run("create", "configmap", "kept", "--from-literal=a=b")
    path = tmp_path_factory.mktemp("backup") / "cluster.backup"
    lines = local_cluster.run("backup", "save", str(path)).splitlines()
    assert lines[0].startswith("saved ") and lines[0].endswith(f" to {path}")
    assert lines[1].endswith(hashlib.sha256(path.read_bytes()).hexdigest())
    return path


def test_only_its_owner_may_read_a_backup(saved: Path) -> None:
    assert saved.stat().st_mode & 0o777 == 0o600
    assert list(saved.parent.iterdir()) == [saved]


def test_inspect_summarizes_the_backup(local_cluster: HollowCluster, saved: Path) -> None:
    lines = local_cluster.run("backup", "inspect", str(saved)).splitlines()
    fields = dict(line.split(maxsplit=1) for line in lines if line)
    assert fields["File"] == str(saved)
    assert fields["SHA-256"].endswith("(verified)")
    assert int(fields["configmaps"]) >= 1
    assert "PRIVATE" not in "".join(lines)


def test_inspect_json_output(local_cluster: HollowCluster, saved: Path) -> None:
    text = local_cluster.run("backup", "inspect", str(saved), "-o", "json")
    tree = json.loads(text)
    assert tree["verified"] is True and tree["bytes"] == saved.stat().st_size
    assert tree["objects"] == sum(tree["resources"].values())
    assert tree["sha256"] == hashlib.sha256(saved.read_bytes()).hexdigest()
    status = local_cluster.run("cluster", "status")
    assert tree["clusterID"] in status and tree["version"] in status
    assert "PRIVATE" not in text


def test_a_newer_backup_replaces_an_older_one(
    local_cluster: HollowCluster, saved: Path, files: Path
) -> None:
    path = files / "mine"
    path.write_bytes(saved.read_bytes())
    path.chmod(0o644)
    local_cluster.run("backup", "save", "mine")
    assert path.read_bytes() != saved.read_bytes()
    assert path.stat().st_mode & 0o777 == 0o600
    (files / "mine.part").write_bytes(b"left by a killed save, and longer than a backup" * 9999)
    local_cluster.run("backup", "save", "mine")
    local_cluster.run("backup", "inspect", "mine")
    assert list(files.iterdir()) == [path]


def test_save_does_not_overwrite_other_files(local_cluster: HollowCluster, files: Path) -> None:
    (files / "notes").write_text("mine")
    text = local_cluster.refused("backup", "save", "notes")
    assert text == "notes exists and is not a backup: choose another name"
    assert (files / "notes").read_text() == "mine"
    assert local_cluster.refused("backup", "save", ".") == ". is a directory: name a file"
    text = local_cluster.refused("backup", "save", "none/there")
    assert text == "none/there.part: No such file or directory: no backup was saved"
    assert [path.name for path in files.iterdir()] == ["notes"]


def test_concurrent_save_to_the_same_file_is_rejected(
    local_cluster: HollowCluster, files: Path
) -> None:
    import fcntl

    with (files / "mine.part").open("w") as other:
        fcntl.flock(other, fcntl.LOCK_EX)
        text = local_cluster.refused("backup", "save", "mine")
    assert text == "another `holdfast backup save` writes mine.part: wait until it has finished"
    assert (files / "mine.part").exists()


def test_a_finished_save_leaves_the_next_save_its_temporary_file(tmp_path: Path) -> None:
    path = tmp_path / "mine"
    with download._temporary_file(path) as (_, partial_path):
        partial_path.replace(path)
        partial_path.write_text("the next save")
    assert partial_path.read_text() == "the next save"


def test_without_a_cluster_nothing_is_written(files: Path) -> None:
    tree = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "x",
        "contexts": [{"name": "x", "context": {"cluster": "x", "user": "x"}}],
        "clusters": [{"name": "x", "cluster": {"server": "https://127.0.0.1:1"}}],
        "users": [{"name": "x", "user": {}}],
    }
    (files / "config").write_text(json.dumps(tree))
    unreachable = HollowCluster(files / "config", 1)
    assert unreachable.refused("backup", "save", "mine")
    assert [path.name for path in files.iterdir()] == ["config"]


def test_corrupt_backups_are_reported(
    local_cluster: HollowCluster, saved: Path, files: Path
) -> None:
    content = saved.read_bytes()
    corrupt_data_by_error = {
        "is not a Holdfast backup": b"something else",
        "is empty": b"",
        f"is cut off after {len(content) - 1} bytes: its end is missing": content[:-1],
        "is damaged: its SHA-256 does not match the one at its end": content[:-1]
        + bytes([content[-1] ^ 1]),
    }
    for text, data in corrupt_data_by_error.items():
        (files / "a").write_bytes(data)
        assert local_cluster.refused("backup", "inspect", "a") == f"a {text}"
    assert local_cluster.refused("backup", "inspect", "none") == "none: No such file or directory"
    child = local_cluster.process("backup", "restore", "--data-dir", "new", "a")
    out, err = child.communicate(timeout=20)
    assert (child.returncode, out, err) == (1, "", f"error: a {text}\n")
    assert [path.name for path in files.iterdir()] == ["a"]


def test_restore_creates_a_private_data_directory(
    local_cluster: HollowCluster, saved: Path, files: Path
) -> None:
    child = local_cluster.process("backup", "restore", str(saved), "--data-dir", "new")
    out, err = child.communicate(timeout=20)
    assert (child.returncode, err) == (0, "")
    assert out.splitlines()[-1] == f"start it: holdfast up --data-dir {files}/new"
    assert [path.name for path in Path("new").iterdir()] == ["control"]
    result = subprocess.run(["find", "new", "-perm", "/077"], capture_output=True, text=True)
    assert result.stdout == ""
    child = local_cluster.process("backup", "restore", str(saved), "--data-dir", "new")
    _, err = child.communicate(timeout=20)
    assert child.returncode == 1
    assert err.startswith(f"error: {files}/new/control exists already:")


def test_missing_arguments(local_cluster: HollowCluster) -> None:
    assert "Missing argument" in local_cluster.refused("backup", "save", code=2)
    assert "--data-dir" in local_cluster.refused("backup", "restore", "a", code=2)


def test_a_team_is_told_that_it_cannot_name_a_backup(
    local_cluster: HollowCluster, tmp_path: Path
) -> None:
    file = tmp_path / "kubeconfig"
    local_cluster.run("user", "add", "backs-up", "-n", local_cluster.namespace, f"--file={file}")
    member = dataclasses.replace(local_cluster, kubeconfig=file)
    assert "leave out NAME" in member.refused("backup", "create", "mine", "-n", member.namespace)
    local_cluster.run("user", "remove", "backs-up")
