"""Test the stage of a backup, which holds only the files that changed during its base snapshot."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from holdfast.node.features.backups.staging import VolumeStage
from holdfast.node.volumedata import changes

NAMES = ("cold", "hot", "later", "moved/file", "stays/file")


@pytest.fixture
def stage(tmp_path: Path) -> VolumeStage:
    source, target = tmp_path / "source", tmp_path / "target"
    target.mkdir()
    for name in NAMES:
        (source / name).parent.mkdir(exist_ok=True)
        (source / name).write_text("old")
    since_ns = changes.now_ns()
    directories = changes.survey(source).directories
    return VolumeStage(source, target, lambda _bytes: None, since_ns, directories)


def test_only_files_that_changed_or_moved_take_space(stage: VolumeStage) -> None:
    (stage.source / "hot").write_text("new")
    stage.sync(changes.now_ns())
    (stage.source / "later").write_text("new")
    (stage.source / "moved").rename(stage.source / "elsewhere")
    assert stage.sync(changes.now_ns(), overlap_ns=10**9)
    copies = {"hot": "new", "later": "new", "elsewhere/file": "old"}
    assert {name: (stage.target / name).read_text() for name in copies} == copies
    assert all(map(stage.has_data, (*copies, "stays/")))
    for name in ("cold", "stays/file"):
        original, placeholder = (stage.source / name).stat(), (stage.target / name).stat()
        assert (placeholder.st_size, placeholder.st_mtime_ns) == (3, original.st_mtime_ns)
        assert placeholder.st_blocks == 0 and not stage.has_data(name)


def test_a_copy_never_looks_like_the_file_in_the_base_snapshot(stage: VolumeStage) -> None:
    saved = (stage.source / "hot").stat()
    (stage.source / "hot").write_text("new")
    os.utime(stage.source / "hot", ns=(saved.st_atime_ns, saved.st_mtime_ns))
    saved_ns = changes.now_ns()
    (stage.source / "later").write_text("new")
    stage.sync(changes.now_ns())
    stage.seal(saved_ns)
    shifts = {
        name: (stage.target / name).stat().st_mtime_ns - (stage.source / name).stat().st_mtime_ns
        for name in ("cold", "hot", "later")
    }
    assert shifts == {"cold": 0, "hot": 1, "later": 0}


def test_marking_a_file_changes_only_its_ctime(tmp_path: Path) -> None:
    (tmp_path / "cold").touch()
    since_ns = changes.now_ns()
    (tmp_path / "hot").touch()
    cold, hot = (tmp_path / "cold").stat(), (tmp_path / "hot").stat()
    marked_ns = changes.now_ns()
    changes.mark_changed_files(tmp_path, since_ns)
    after = (tmp_path / "hot").stat()
    assert (after.st_atime_ns, after.st_mtime_ns) == (hot.st_atime_ns, hot.st_mtime_ns)
    assert after.st_ctime_ns >= marked_ns
    assert (tmp_path / "cold").stat().st_ctime_ns == cold.st_ctime_ns
