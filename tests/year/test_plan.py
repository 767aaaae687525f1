"""Test that the plans cover every pair of operations, and that a failing plan is shrunk."""

from __future__ import annotations

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.year import installed, plan
from tests.year.operations import OPERATIONS


@pytest.mark.parametrize("first", [1, 4, 7])
def test_three_seeds_cover_every_pair_and_every_variant(first):
    runs = [plan.steps_of(seed, OPERATIONS) for seed in range(first, first + 3)]
    covered = {frozenset(pair) for steps in runs for pair in plan.pairs_of(steps)}
    assert covered == set(map(frozenset, itertools.product(OPERATIONS, repeat=2)))
    performed = {(step.operation, step.variant) for steps in runs for step in steps}
    assert performed == {(name, variant) for name in OPERATIONS for variant in OPERATIONS[name]}
    assert all({step.team for step in steps} == set(plan.TEAMS) for steps in runs)


def test_six_seeds_cover_every_pair_in_both_orders():
    runs = [plan.steps_of(seed, OPERATIONS) for seed in range(1, 7)]
    assert set().union(*map(plan.pairs_of, runs)) == set(itertools.product(OPERATIONS, repeat=2))


def test_three_seeds_put_each_operation_of_machines_after_every_other():
    few = installed.MACHINE_OPERATIONS
    runs = [plan.alternating_steps(seed, few, installed.OPERATIONS) for seed in (1, 2, 3)]
    wanted = set(itertools.product(installed.OTHER_OPERATIONS, few))
    assert set().union(*map(plan.pairs_of, runs)) >= wanted


def test_the_seed_determines_the_steps():
    assert plan.steps_of(1, OPERATIONS) == plan.steps_of(1, dict(reversed(OPERATIONS.items())))
    assert plan.steps_of(1, OPERATIONS) != plan.steps_of(4, OPERATIONS)


@given(st.sets(st.integers(0, 80), min_size=1, max_size=4))
def test_shrinking_leaves_only_the_steps_that_cause_the_failure(causes):
    trials = []

    def fails(steps):
        trials.append(steps)
        return causes <= set(steps)

    assert plan.shrink(range(max(causes) + 1), fails) == sorted(causes)
    assert len(trials) == len(set(trials))


def test_a_failure_that_does_not_repeat_keeps_all_its_steps():
    assert plan.shrink(range(9), lambda _: False) == list(range(9))
