"""A saved revision counts only if it is intact, and only in its own cluster."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.node.uplink._seen_revision import FILE, SeenRevision


@pytest.mark.parametrize(
    ("saved", "expected"),
    [
        (b'["ours", 1234]', 1234),
        (b'["theirs", 1234]', 0),
        (b'["ours", 12', 0),
        (b'["ours", "1234"]', 0),
        (b'["ours", 99999999999999999999]', 0),
        (b"\0\xff\0", 0),
        (b"", 0),
    ],
)
def test_load(tmp_path: Path, saved: bytes, expected: int) -> None:
    (tmp_path / FILE).write_bytes(saved)
    assert SeenRevision.load(tmp_path).get("ours") == expected
