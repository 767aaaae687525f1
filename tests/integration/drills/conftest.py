"""The clusters of the drills. A test gets one that works, and after a failure a fresh one.

The journals of a failed test's machines are saved in its temporary directory.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator

import pytest

from tests.integration.drills.drill import Drill
from tests.integration.drills.labs import (
    POOL,
    REPLICATED,
    SINGLE,
    TWO_MEMBERS,
    WITH_WORKER,
    ClusterLayout,
    DrillLabs,
)
from tests.integration.drills.results import CaseResults
from tests.support.installed_cluster import WAIT_S

_RESULTS = pytest.StashKey[CaseResults]()


@pytest.fixture(scope="session")
def results(pytestconfig: pytest.Config) -> CaseResults:
    return pytestconfig.stash.setdefault(_RESULTS, CaseResults(os.environ))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if results := terminalreporter.config.stash.get(_RESULTS, None):
        for line in results.table():
            terminalreporter.write_line(line)


@pytest.fixture(scope="session")
def labs() -> Iterator[DrillLabs]:
    with contextlib.ExitStack() as cleanup:
        labs = DrillLabs(cleanup)
        yield labs
        labs.power_off()


@pytest.fixture
def single(labs: DrillLabs, request: pytest.FixtureRequest) -> Iterator[Drill]:
    """Yield a cluster of the machine control-1."""
    yield from _drill(labs, SINGLE, request)


@pytest.fixture
def with_worker(labs: DrillLabs, request: pytest.FixtureRequest) -> Iterator[Drill]:
    """Yield a cluster of control-1 and the worker node-1, which has the database."""
    yield from _drill(labs, WITH_WORKER, request)


@pytest.fixture
def two_members(labs: DrillLabs, request: pytest.FixtureRequest) -> Iterator[Drill]:
    """Yield a cluster of control-1, which has the database, and control-2."""
    yield from _drill(labs, TWO_MEMBERS, request)


@pytest.fixture
def drill(labs: DrillLabs, request: pytest.FixtureRequest) -> Iterator[Drill]:
    """Yield a cluster of control-1 to control-3 and the worker node-1, which has the database."""
    yield from _drill(labs, REPLICATED, request)


@pytest.fixture
def pool(labs: DrillLabs, request: pytest.FixtureRequest) -> Iterator[Drill]:
    """Yield a cluster of control-1, node-1 and node-2, with the database on a replicated volume."""
    yield from _drill(labs, POOL, request)


def _drill(
    labs: DrillLabs, layout: ClusterLayout, request: pytest.FixtureRequest
) -> Iterator[Drill]:
    folder, failures = request.getfixturevalue("tmp_path"), request.session.testsfailed
    drill, has_passed = Drill(labs.boot(layout)), False
    try:
        drill.wait_until_well(WAIT_S)
        yield drill
        has_passed = request.session.testsfailed == failures
    finally:
        if not has_passed:
            for name in filter(drill.cluster.machines.on, drill.cluster.names):
                journal = drill.cluster.attempt(name, "journalctl", "--no-pager").stdout
                (folder / f"{name}.journal").write_text(journal)
            print(f"The journals are in {folder}.")  # noqa: T201
        if not (has_passed and drill.is_reusable):
            labs.power_off()
