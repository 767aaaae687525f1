"""Test the current Raft core beside the released one: in the same group, and for its speed."""

from __future__ import annotations

import pytest

from tests.released import commits
from tests.sim.core import speed
from tests.sim.core.cores import RELEASE
from tests.sim.core.run import run


@pytest.fixture(autouse=True)
def history() -> None:
    commits.require(RELEASE)


@pytest.mark.parametrize("seed", [1, 2])
def test_a_mixed_group_violates_no_invariant(seed: int) -> None:
    report = run(seed, is_mixed=True)
    assert report.violations == []
    assert any(event.startswith("write held by both cores") for event in report.counts)


@pytest.mark.parametrize("fault", speed.FAULTS)
def test_failovers_take_no_more_simulated_time(fault: str) -> None:
    current, released = (
        sum(speed.failover_s(core, fault, seed) for seed in range(100))
        for core in speed.CORES.values()
    )
    assert round(current, 6) <= round(released, 6)
