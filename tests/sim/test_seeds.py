"""Rerun the simulation seeds that once failed (seeds.txt), and check that runs are repeatable.

The simulations are called tiers. "rewinds" restores control nodes from old disks,
"core" runs only the Raft core and the store's state
machine, "whole" runs complete control nodes, "nodes" runs workloads on failing nodes, and
"federation" runs Placements in partitioned clusters. A run's `digest` is the hash of its trace.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.sim.core.run import run
from tests.sim.federation.run import run as run_federation
from tests.sim.nodes.run import run as run_nodes

ROOT = Path(__file__).parents[2]
DIGEST_SEEDS = "1..20"


def _seeds(tier: str) -> list[int]:
    lines = (Path(__file__).parent / "seeds.txt").read_text().splitlines()
    words = [line.split() for line in lines if line and not line.startswith("#")]
    return [int(number) for name, number in words if name == tier]


def _sim(*arguments: str, hash_seed: str = "0") -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "tests.sim", *arguments],
        cwd=ROOT,
        env={**os.environ, "PYTHONHASHSEED": hash_seed},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.parametrize("seed", _seeds("core"))
def test_core_regression_seed(seed: int) -> None:
    assert run(seed).violations == []


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_core_seed_is_deterministic(seed: int) -> None:
    assert run(seed).digest == run(seed).digest


@pytest.mark.parametrize("seed", [1, 2])
def test_node_failures_violate_no_invariant(seed: int) -> None:
    report = run_nodes(seed)
    assert report.violations == []
    assert report.digest == run_nodes(seed).digest


@pytest.mark.integration
@pytest.mark.parametrize("seed", [1, 2])
def test_partitions_between_clusters_violate_no_invariant(seed: int) -> None:
    report = run_federation(seed)
    assert report.violations == []
    assert report.digest == run_federation(seed).digest


@pytest.mark.integration
@pytest.mark.parametrize("seed", _seeds("whole"))
@pytest.mark.timeout(600)
def test_whole_regression_seed(seed: int) -> None:
    result = _sim("--seeds", f"{seed}..{seed}", "--quiet")
    assert result.returncode == 0, result.stdout


@pytest.mark.integration
@pytest.mark.timeout(600)
@pytest.mark.parametrize("seeds", ["1..4", *(f"{seed}..{seed}" for seed in _seeds("rewinds"))])
def test_clients_converge_after_members_are_restored_from_old_disks(seeds: str) -> None:
    result = _sim("--rewinds", "--seeds", seeds, "--quiet")
    assert result.returncode == 0, result.stdout


@pytest.mark.integration
@pytest.mark.parametrize("tier", [["--core"], []], ids=["core", "whole"])
@pytest.mark.timeout(600)
def test_twenty_seeds_are_the_same_runs_in_every_process(tier: list[str]) -> None:
    first, second = (_sim(*tier, "--seeds", DIGEST_SEEDS, "--digests", hash_seed=h) for h in "12")
    assert first.returncode == second.returncode == 0
    assert first.stdout == second.stdout
    assert len(first.stdout.splitlines()) == 20
