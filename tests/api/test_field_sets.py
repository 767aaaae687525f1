"""Compare `FieldSet` with Python's own sets, and check that depth costs nothing extra."""

from __future__ import annotations

import operator
import tracemalloc
from random import Random

import pytest

from holdfast.api.managedfields import fieldsets
from holdfast.api.managedfields.comparison import fields_of
from holdfast.api.managedfields.fieldsets import FieldSet
from holdfast.api.managedfields.shapes import MergeShape

STEPS = ("f:a", "f:b", 'k:{"name":"a"}')
OPERATORS = (operator.or_, operator.and_, operator.sub, operator.le, operator.eq)


def random_paths(rng: Random) -> frozenset[tuple[str, ...]]:
    lengths = rng.choices((1, 2, 3), k=rng.randrange(8))
    return frozenset(tuple(rng.choices(STEPS, k=length)) for length in lengths)


@pytest.mark.parametrize("seed", range(5))
def test_a_field_set_behaves_like_a_frozenset(seed: int) -> None:
    rng = Random(seed)
    for _ in range(200):
        left, right = random_paths(rng), random_paths(rng)
        ours, theirs = FieldSet(left), FieldSet(right)
        for operation in OPERATORS:
            expected = operation(left, right)
            assert operation(ours, right) == operation(left, theirs) == expected
            canonical = expected if isinstance(expected, bool) else FieldSet(expected)
            assert operation(ours, theirs) == canonical
        assert (sorted(ours), len(ours), hash(ours)) == (sorted(left), len(left), hash(left))
        assert [path in ours for path in right] == [path in left for path in right]
        assert fieldsets.parse(fieldsets.serialize(theirs)) == right


def test_a_deep_field_takes_no_more_memory_than_a_shallow_one() -> None:
    def peak_bytes(depth: int) -> int:
        tree = dict.fromkeys(map(str, range(5000)), 1)
        for _ in range(depth):
            tree = {"a": tree}
        tracemalloc.start()
        try:
            assert len(fields_of(tree, MergeShape({"type": "object"}, dict))) == 5000 + depth
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak_bytes(90) < 1.5 * peak_bytes(1)
