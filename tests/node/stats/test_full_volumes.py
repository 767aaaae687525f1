"""Tests for the decision whether a volume's file system is full."""

from __future__ import annotations

import os

import pytest

from holdfast.node.stats import full_volumes

MIB = 1 << 20


@pytest.mark.parametrize(
    ("size_mib", "free_mib", "inodes", "flags", "expected"),
    [
        (2, 0, (9, 9), 0, "no space is left on its file system of 2Mi"),
        (10_240, 15, (9, 9), 0, "no space is left on its file system of 10Gi"),
        (10_240, 50, (9, 9), 0, ""),
        (2, 1, (9, 9), 0, ""),
        (2, 1, (9, 0), 0, "no inodes are left on its file system"),
        (2, 0, (9, 0), os.ST_RDONLY, ""),
        (0, 0, (0, 0), 0, ""),  # Some file systems report no sizes.
    ],
)
def test_describe(
    size_mib: int, free_mib: int, inodes: tuple[int, int], flags: int, expected: str
) -> None:
    blocks = (size_mib, free_mib, free_mib)
    stats = os.statvfs_result((MIB, MIB, *blocks, *inodes, inodes[1], flags, 255))
    assert full_volumes.describe(stats) == expected
