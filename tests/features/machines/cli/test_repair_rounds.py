"""Test when `holdfast repair` acts, waits and gives up."""

from __future__ import annotations

import pytest

from holdfast.cli.features.machines.repair.repairs import Repair
from holdfast.cli.features.machines.repair.rounds import SETTLE_S, is_stuck, next_repairs

DAMAGE = Repair("a unit is missing", "write", list)
SYMPTOM = Repair("the node is not Ready", "restart", list, is_symptom=True)
NEEDS_TOKEN = Repair("the credentials are lost")


@pytest.mark.parametrize(
    ("found", "tried", "since_s", "expected"),
    [
        (DAMAGE, (), 0, "act"),
        (DAMAGE, ("restart",), 0, "act"),
        (DAMAGE, ("write",), 0, "wait"),
        (DAMAGE, ("write",), SETTLE_S, "give up"),
        (SYMPTOM, (), 0, "act"),
        (SYMPTOM, ("write",), 0, "wait"),
        (SYMPTOM, ("write",), SETTLE_S, "act"),
        (SYMPTOM, ("restart",), SETTLE_S, "give up"),
        (NEEDS_TOKEN, ("write",), 0, "give up"),
    ],
)
def test_the_next_round(found, tried, since_s, expected) -> None:
    otherwise = "give up" if is_stuck([found], tried, since_s) else "wait"
    assert ("act" if next_repairs([found], tried, since_s) else otherwise) == expected
