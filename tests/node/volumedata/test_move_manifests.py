"""Test which files a move removes from a copy that has little room."""

import time
from pathlib import Path

from holdfast.node.features.volumes import move_manifests


def test_only_large_changed_files_are_sent_again(tmp_path: Path) -> None:
    later_ns = time.time_ns() + 1000 * move_manifests.RECENT_NS
    (tmp_path / "unchanged").write_bytes(b"x" * 100_000)
    previous = move_manifests.scan(tmp_path, later_ns).manifest
    (tmp_path / "large").write_bytes(b"x" * 100_000)
    (tmp_path / "small").write_bytes(b"x")
    current = move_manifests.scan(tmp_path, later_ns).manifest
    move_manifests.remove_large_outdated(tmp_path, previous, current, 50_000)
    assert {path.name for path in tmp_path.iterdir()} == {"unchanged", "small"}
