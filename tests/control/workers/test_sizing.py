"""Test the number of API workers, and the delay before one is restarted."""

from __future__ import annotations

import math
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast.api.local import api_workers
from holdfast.control.workers import pool, sizing


@pytest.mark.parametrize(
    ("cores", "memory_gib", "workers"),
    [(2, 64, 0), (7.5, 64, 0), (8, 2, 0), (8, 7.7, 0), (8, 15.6, 2), (8, 64, 3), (96, 512, 8)],
)
def test_only_large_machines_get_workers(cores: float, memory_gib: float, workers: int) -> None:
    assert sizing.workers_for(cores, memory_gib * 2**30) == workers


@pytest.mark.parametrize(
    ("membership", "files", "limits"),
    [
        ("0::/a/b", {"a/b/cpu.max": "max 100000", "a/b/memory.max": "max"}, (math.inf, math.inf)),
        (
            "0::/a/b",
            {"a/cpu.max": "250000 100000", "a/b/memory.max": "900", "memory.high": "700"},
            (2.5, 700),
        ),
        (
            "4:memory:/a\n1:cpu,cpuacct:/a",
            {
                "memory/a/memory.limit_in_bytes": "500",
                "cpu,cpuacct/cpu.cfs_quota_us": "-1",
                "cpu,cpuacct/cpu.cfs_period_us": "100000",
                "cpu,cpuacct/a/cpu.cfs_quota_us": "400000",
                "cpu,cpuacct/a/cpu.cfs_period_us": "100000",
            },
            (4, 500),
        ),
    ],
)
def test_the_lowest_limit_of_a_cgroup_or_its_ancestors_counts(
    tmp_path: Path, membership: str, files: dict[str, str], limits: tuple[float, float]
) -> None:
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text + "\n")
    assert sizing.cgroup_limits(membership, tmp_path) == limits


@pytest.mark.parametrize("text", ["", "-1", "65", "1.5", "many"])
def test_a_bad_count_names_the_flag(text: str) -> None:
    with pytest.raises(ValueError, match="--api-workers must be auto or a number from 0 to 64"):
        api_workers.parse(text)


def test_restarts_back_off_up_to_a_limit() -> None:
    assert [pool.restart_delay_s(exits) for exits in (1, 2, 3, 10, 10**6)] == [
        0.1,
        0.2,
        0.4,
        30,
        30,
    ]


@pytest.mark.timeout(300)
def test_a_control_node_imports_no_worker_code_unless_it_has_workers() -> None:
    script = (
        "import sys, holdfast.control.__main__, holdfast.control.main\n"
        "print(*(name for name in sys.modules if name.startswith('holdfast.control.workers.')))"
    )
    imported = subprocess.check_output([sys.executable, "-c", script], text=True)
    assert imported.split() == ["holdfast.control.workers.sizing"]
