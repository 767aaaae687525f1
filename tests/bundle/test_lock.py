"""Test reading a lock file, and selecting its entries for a target."""

from __future__ import annotations

from pathlib import Path

from bundle import lock
from bundle.target import Target

LOCKED = """\
# A comment
backport==1.0 ; python_full_version < '3.12' \\
    --hash=sha256:aa
library==2.0 ; python_full_version >= '3.12' \\
    --hash=sha256:bb \\
    --hash=sha256:cc
"""


def test_markers_are_evaluated_for_the_target(tmp_path: Path) -> None:
    (tmp_path / "run.txt").write_text(LOCKED)
    (tmp_path / "dev.txt").write_text("-r run.txt\ntool==3 --hash=sha256:dd\n")
    markers = Target("trixie", "arm64", (3, 13), 41).markers
    assert lock.text(lock.select(lock.read(tmp_path / "dev.txt"), markers)) == (
        "library==2.0 --hash=sha256:bb --hash=sha256:cc\ntool==3 --hash=sha256:dd\n"
    )


def test_writing_keeps_markers_and_hashes(tmp_path: Path) -> None:
    path = tmp_path / "run.txt"
    path.write_text(LOCKED)
    packages = lock.read(path)
    path.write_text(lock.text(packages))
    assert lock.read(path) == packages
