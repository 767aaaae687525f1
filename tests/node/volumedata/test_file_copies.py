"""Test the update of a file's copy in place."""

from __future__ import annotations

import errno
import os
import tempfile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.node.volumedata import file_copies

PAGE_BYTES = 4096
LAYOUTS = st.lists(st.sampled_from([None, b"\0", b"a", b"b"]), max_size=12)
"""The byte that fills each page of a file, or None for a hole."""


def write(descriptor: int, layout: list[bytes | None], tail_bytes: int = 0) -> int:
    size_bytes = len(layout) * PAGE_BYTES + tail_bytes
    os.ftruncate(descriptor, size_bytes)
    for position, byte in enumerate(layout):
        if byte:
            os.pwrite(descriptor, byte * PAGE_BYTES, position * PAGE_BYTES)
    return size_bytes


def holes(descriptor: int) -> list[int]:
    offsets = range(0, os.fstat(descriptor).st_size, PAGE_BYTES)
    return [offset for offset in offsets if os.lseek(descriptor, offset, os.SEEK_HOLE) == offset]


@given(LAYOUTS, LAYOUTS, st.integers(0, 1))
def test_any_old_copy_gets_the_data_and_the_holes(
    new: list[bytes | None], old: list[bytes | None], tail_bytes: int
) -> None:
    with tempfile.TemporaryFile() as source, tempfile.TemporaryFile() as copy:
        size_bytes = write(source.fileno(), new, tail_bytes)
        write(copy.fileno(), old)
        file_copies.update(source.fileno(), copy.fileno(), size_bytes, lambda _bytes: None)
        assert os.pread(copy.fileno(), 1 << 20, 0) == os.pread(source.fileno(), 1 << 20, 0)
        assert holes(copy.fileno()) == holes(source.fileno())


def test_room_for_a_whole_file_is_required_before_any_of_it_is_written() -> None:
    def require_room(count_bytes: int) -> None:
        if count_bytes > PAGE_BYTES:
            raise OSError(errno.ENOSPC, "full")

    with tempfile.TemporaryFile(dir="/dev/shm") as source, tempfile.TemporaryFile() as copy:
        size_bytes = write(source.fileno(), [b"a", None, b"b"])
        with pytest.raises(OSError, match="full"):
            file_copies.update(source.fileno(), copy.fileno(), size_bytes, require_room)
        assert os.fstat(copy.fileno()).st_blocks == 0
