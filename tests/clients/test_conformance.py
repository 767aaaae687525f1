"""Test the conformance runner: its list of passing tests, its batches and its result comparison."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.clients.conformance.batches import SERIAL_PER_CLUSTER, distribute
from tests.clients.conformance.classes import RACY, needs_machines
from tests.clients.conformance.groups import (
    CONFORMANCE,
    FOLDER,
    WIDER,
    add_passing,
    by_cluster,
    exceptions,
    group_of,
    passing,
    passing_path,
    passing_paths,
)
from tests.clients.conformance.results import compare, outcomes


def spec(name: str, state: str, **extra: Any) -> dict[str, Any]:
    """Return one test's entry in a Ginkgo JSON report."""
    texts = {"ContainerHierarchyTexts": ["[sig-a] Things"], "LeafNodeText": name}
    return {"LeafNodeType": "It", "State": state, **texts, **extra}


@pytest.mark.parametrize("path", passing_paths(), ids=lambda path: path.name)
def test_the_passing_list_is_sorted_and_valid(path: Path) -> None:
    names = path.read_text().splitlines()
    assert names == sorted(set(names))
    assert all(passing_path(name) == path for name in names)
    assert not set(names) & {*RACY, *dict(exceptions())}


def test_each_exception_is_outside_conformance_and_has_one_reason() -> None:
    reasons = dict(exceptions())
    assert len(reasons) == len(exceptions())
    assert all(group_of(name) not in (None, CONFORMANCE) for name in reasons)
    assert all(reason.endswith(".") for reason in reasons.values())


def test_only_the_tests_that_need_six_nodes_get_them() -> None:
    small = "[sig-network] Services should prevent NodePort collisions"
    large = "[sig-network] Traffic Distribution between pods on multiple nodes when using X"
    group = group_of(small)
    assert group
    assert by_cluster([small, large], None) == {
        (group, 3, False): [small],
        (group, 6, False): [large],
    }
    assert by_cluster([small, large], 2) == {(group, 2, False): [small, large]}


@pytest.mark.parametrize(
    ("name", "file"),
    [
        ("[sig-apps] Job runs [FeatureGate:Jobs] [Beta]", "wider/passing-sig-apps.txt"),
        ("[sig-node] Pods run [NodeConformance]", "wider/passing-sig-node.txt"),
        ("[sig-network] Services work", "passing-network.txt"),
        ("[sig-apps] Job runs [Conformance]", None),
        ("[sig-apps] Job runs [Feature:Jobs]", None),
        ("[sig-apps] Job [Slow] runs", None),
        ("[sig-storage] In-tree Volumes [Driver: nfs] work", None),
    ],
)
def test_the_wider_group_selects_what_kubernetes_runs(name: str, file: str | None) -> None:
    assert WIDER.selects(name) == bool(file)
    assert not file or passing_path(name) == FOLDER / file


def test_tests_that_enter_the_host_always_run_on_test_machines() -> None:
    entering = [
        "[sig-node] Mount propagation should propagate mounts within defined scopes",
        "[sig-storage] PersistentVolumes-local [Volume type: dir] Two pods",
    ]
    other = "[sig-storage] PersistentVolumes CSI should run"
    names = [*entering, other]
    assert by_cluster(names, None) == {(WIDER, 2, True): entering, (WIDER, 2, False): [other]}
    assert by_cluster(names, None, installed=True) == {(WIDER, 2, True): names}


def test_only_the_wider_group_needs_test_machines() -> None:
    """Ansible does not configure a cluster for the other groups."""
    assert all(group_of(name) is WIDER for name in passing() if needs_machines(name))


def test_concurrent_runs_lose_no_passing_test(tmp_path: Path) -> None:
    path, names = tmp_path / "passing.txt", [f"test {number:02}" for number in range(40)]
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(add_passing, [path] * len(names), reversed(names)))
    assert path.read_text().splitlines() == names


def test_each_test_runs_once_and_serial_ones_alone() -> None:
    names = (FOLDER / CONFORMANCE.passing_file).read_text().splitlines()
    clusters = [cluster for stage in distribute(names, 12) for cluster in stage.clusters]
    assert (
        sorted(name for cluster in clusters for batch in cluster for name in batch.names) == names
    )
    for batches in clusters:
        if any("[Serial]" in name for batch in batches for name in batch.names):
            assert [batch.processes for batch in batches] == [1]


def test_the_shared_cluster_has_the_machine_to_itself() -> None:
    serial = [f"test {number} [Serial]" for number in range(SERIAL_PER_CLUSTER + 1)]
    stages = distribute([*serial, "a fast one"], 12)
    assert [(stage.name, len(stage.clusters)) for stage in stages] == [("shared", 1), ("serial", 2)]
    assert distribute(serial, 12) == stages[1:]


def shared_batches(names):
    (stage,) = distribute(names, 12)
    (batches,) = stage.clusters
    return batches


def test_only_load_balancer_tests_run_outside_the_cluster() -> None:
    inside = "[sig-network] Services should prevent NodePort collisions"
    outside = "[sig-network] LoadBalancers should work [Slow]"
    batches = shared_batches([inside, outside])
    assert [(batch.names, batch.outside) for batch in batches] == [
        ([outside], True),
        ([inside], False),
    ]


def test_fast_tests_wait_for_slow_ones_only_beside_load_balancer_tests() -> None:
    names = ["[sig-network] LoadBalancers should work", "one [Slow]", "a fast one"]
    assert [batch.waits for batch in shared_batches(names)] == [False, False, True]
    assert [batch.waits for batch in shared_batches(names[1:])] == [False, False]


def test_a_run_is_compared_with_what_passed_before() -> None:
    specs = [
        spec("one", "passed"),
        spec("two", "failed", Failure={"Message": "it is red"}),
        spec("three", "timedout"),
        spec("four", "skipped"),
        {**spec("", "passed"), "LeafNodeType": "SynchronizedBeforeSuite"},
    ]
    results = outcomes([{"SpecReports": specs}])
    failures = {"one": "", "two": "it is red", "three": "timedout"}
    assert results == {f"[sig-a] Things {name}": failure for name, failure in failures.items()}
    regressions, newly_passing, other_failures = compare(
        ["[sig-a] Things two", "[sig-a] Things four"], results
    )
    assert (regressions, newly_passing) == (
        {"[sig-a] Things two": "it is red"},
        ["[sig-a] Things one"],
    )
    assert list(other_failures) == ["[sig-a] Things three"]
