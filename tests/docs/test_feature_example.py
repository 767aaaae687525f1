"""Add the feature that CONTRIBUTING.md shows to a copy of the product, and use it in a cluster."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.hollow_cluster import hollow_cluster
from tests.tidy.source import ROOT

PACKAGE = "control/features/notices/"
BLOCK = re.compile(r"^```\w+\n# (\S+)\n(.*?)^```", re.MULTILINE | re.DOTALL)
"""A block of code whose first line is the name of its file."""


def _write(root: Path, name: str, text: str) -> None:
    """Write a file into a tree of symbolic links, without touching what they point to."""
    folder = root
    for part in Path(name).parent.parts:
        folder /= part
        linked = list(folder.resolve().iterdir()) if folder.is_symlink() else []
        if linked:
            folder.unlink()
        folder.mkdir(exist_ok=True)
        for path in linked:
            if path.name != "__pycache__":
                (folder / path.name).symlink_to(path)
    (root / name).unlink(missing_ok=True)
    (root / name).write_text(text)


@pytest.mark.timeout(180)
def test_one_package_and_one_line_add_a_kind_with_its_controller_and_health(tmp_path, monkeypatch):
    files = dict(BLOCK.findall((ROOT / "CONTRIBUTING.md").read_text()))
    notice, line = files.pop("notice.yaml"), files.pop("api/feature_table.py")
    assert all(name.startswith(PACKAGE) for name in files)
    assert line.count("\n") == 1
    table = (ROOT / "api/feature_table.py").read_text()
    files["api/feature_table.py"] = table.replace(",\n)\n", f",\n{line})\n", 1)
    (tmp_path / "holdfast").symlink_to(ROOT / "holdfast")
    for name, text in files.items():
        _write(tmp_path, f"holdfast/{name}", text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))

    with hollow_cluster(tmp_path) as example:
        example.eventually("notices", "api-resources")
        example.run("apply", "-f-", stdin=notice)
        assert "the disks are being replaced" in example.attempt("why", "notice/disks").out
        # The dashboard's list of problems comes from the same call.
        assert "NoticePosted" in example.attempt("why", "-A", "-ojson").out
        assert "the disks are being replaced" in example.attempt("check").out
        waited = example.attempt("apply", "--wait", "--timeout=2s", "-f-", stdin=notice)
        assert waited.code == 1
        assert "the disks are being replaced" in waited.err + waited.out

        example.run("patch", "notice/disks", "--type=merge", '-p{"spec": {"ttlSeconds": 0}}')
        example.run("wait", "--for=delete", "notice/disks", "--timeout=30s")
        assert "NoticePosted" not in example.attempt("why", "-A", "-ojson").out
