"""Tests for `ByteWindow`, which limits unfinished batches of entries."""

from __future__ import annotations

import pytest

from holdfast.control.raft.messages import NO_LIMIT
from holdfast.control.raft.window import ByteWindow


def test_the_number_of_batches_is_limited() -> None:
    window = ByteWindow(NO_LIMIT, batches_max=2)
    window.begin(1, 100)
    assert window.has_room
    window.begin(2, 100)
    assert not window.has_room
    window.finish(1)
    assert (window.used_bytes, window.has_room) == (100, True)


@pytest.mark.parametrize(
    ("sizes", "has_room"),
    [([], True), ([9], True), ([10], False), ([99], False), ([5, 4], True), ([5, 5], False)],
)
def test_one_batch_may_exceed_the_byte_limit(sizes: list[int], has_room: bool) -> None:
    window = ByteWindow(10)
    for index, size_bytes in enumerate(sizes):
        assert window.has_room
        window.begin(index, size_bytes)
    assert window.has_room is has_room


@pytest.mark.parametrize(("index", "used_bytes"), [(4, 21), (5, 16), (8, 9), (9, 0), (99, 0)])
def test_a_batch_is_finished_with_its_last_entry(index: int, used_bytes: int) -> None:
    window = ByteWindow(NO_LIMIT)
    for last in (5, 7, 9):
        window.begin(last, last)
    window.finish(index)
    assert window.used_bytes == used_bytes
