"""Tests for the value that a quorum has reached, by table and against its definition."""

from __future__ import annotations

from itertools import product

import pytest

from holdfast.control.raft.core.quorums import agreed
from holdfast.control.raft.messages import ConfState


@pytest.mark.parametrize(
    ("conf", "values", "expected"),
    [
        (ConfState(), (), 0),
        (ConfState((1,)), (7,), 7),
        (ConfState((1, 2)), (7, 5), 5),
        (ConfState((1, 2, 3)), (7, 5, 9), 7),
        (ConfState((1, 2, 3, 4)), (9, 8, 1, 0), 1),
        (ConfState((1, 2, 3), learners=(4, 5)), (9, 0, 0, 9, 9), 0),
        (ConfState((1, 2, 3), voters_outgoing=(3, 4, 5)), (9, 9, 1, 4, 0), 1),
        (ConfState((1, 2, 3), voters_outgoing=(3, 4, 5)), (2, 0, 9, 9, 9), 2),
    ],
)
def test_examples(conf: ConfState, values: tuple[int, ...], expected: int) -> None:
    assert agreed(conf, lambda member: values[member - 1]) == expected


@pytest.mark.parametrize("outgoing", [(), (1,), (4, 5), (3, 4, 5), (2, 3, 4, 5)])
@pytest.mark.parametrize("size", range(1, 6))
def test_it_is_the_highest_value_of_more_than_half_of_each_half(
    size: int, outgoing: tuple[int, ...]
) -> None:
    conf = ConfState(tuple(range(1, size + 1)), voters_outgoing=outgoing)
    halves = [half for half in (conf.voters, outgoing) if half]
    for values in product(range(3), repeat=5):
        by_member = dict(enumerate(values, 1))
        reached = [
            value
            for value in range(3)
            if all(
                2 * sum(by_member[each] >= value for each in half) > len(half) for half in halves
            )
        ]
        assert agreed(conf, by_member.__getitem__) == max(reached)
