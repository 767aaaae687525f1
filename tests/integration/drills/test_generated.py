"""Damage everything that a cluster owns, one item at a time, to find what nobody has listed.

These variables select cases, and `-s` shows their transcripts:

- HOLDFAST_ACCIDENTS is a regular expression for their names.
- HOLDFAST_ACCIDENTS_SHARD=I/N divides them among N runs.
- HOLDFAST_ACCIDENTS_FILE gets each result. The cases that have passed in it are left out.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from holdfast.system.packages import outside_programs
from tests.integration.drills import earlier_copies, inventory, owners_and_mounts, program_faults
from tests.integration.drills.accidents import Accident, NoEffectError, survive
from tests.integration.drills.drill import Drill, say
from tests.integration.drills.labs import REPLICATED, WITH_WORKER, ClusterLayout, DrillLabs
from tests.integration.drills.results import FAILED, NO_EFFECT, CaseResult, CaseResults
from tests.sampling import sample
from tests.support.installed_cluster import FIRST, WAIT_S
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]


class DrillOperator(NamedTuple):
    """A way to generate accidents from a running cluster."""

    generate: Callable[[Drill], Iterable[Accident]]
    layout: ClusterLayout
    cases_min: int
    sample_size: int = 5
    """How many of its accidents the short form causes."""
    leaves_traces: bool = True
    """Whether the next test needs a fresh cluster."""
    ends_with_power_cut: bool = True
    """Whether to check that what was called harmless is still so after a boot."""


OPERATORS = {
    "files": DrillOperator(inventory.files, REPLICATED, 35, leaves_traces=False),
    "units": DrillOperator(inventory.units, REPLICATED, 10, leaves_traces=False),
    "network": DrillOperator(inventory.network, REPLICATED, 10, leaves_traces=False),
    "objects": DrillOperator(inventory.objects, REPLICATED, 45, leaves_traces=False),
    "earlier-files": DrillOperator(earlier_copies.of_files, WITH_WORKER, 12, 2),
    "earlier-member-files": DrillOperator(earlier_copies.of_member_files, REPLICATED, 3, 2),
    "earlier-disks": DrillOperator(
        earlier_copies.of_disks, WITH_WORKER, 4, 1, ends_with_power_cut=False
    ),
    "earlier-member-disks": DrillOperator(
        earlier_copies.of_disks, REPLICATED, 3, 1, ends_with_power_cut=False
    ),
    "owners": DrillOperator(owners_and_mounts.owners, WITH_WORKER, 40, 3),
    "mounts": DrillOperator(owners_and_mounts.mounts, WITH_WORKER, 5, 1, ends_with_power_cut=False),
    "forgetting": DrillOperator(program_faults.forgetting, WITH_WORKER, 16, 2),
    "hanging": DrillOperator(program_faults.hanging, WITH_WORKER, 10, 1),
}


@pytest.fixture
def operated(kind: str, request: pytest.FixtureRequest) -> Drill:
    """Return the cluster of an operator, whose client also needs new routes to work."""
    is_replicated = OPERATORS[kind].layout is REPLICATED
    drill = request.getfixturevalue("drill" if is_replicated else "with_worker")
    gateway = inventory.MACHINE if is_replicated else FIRST
    drill.observer.checks["a new route"] = partial(drill.observer.add_route, gateway)
    drill.observer.checks["the database's pod"] = drill.observer.check_database_pod
    if OPERATORS[kind].generate is earlier_copies.of_disks:
        drill.observer.checks["the later applications"] = drill.observer.check_stateful_sets
    elif is_replicated:
        drill.observer.nodes = [inventory.MACHINE]
    drill.is_reusable = not OPERATORS[kind].leaves_traces
    return drill


@pytest.mark.parametrize("kind", OPERATORS)
def test_each_accident_is_harmless_heals_or_is_cured(
    operated: Drill,
    labs: DrillLabs,
    results: CaseResults,
    kind: str,
    pytestconfig: pytest.Config,
    tmp_path: Path,
) -> None:
    drill, operator, option = operated, OPERATORS[kind], pytestconfig.option
    assert program_faults.PROGRAMS | set(program_faults.NOT_RUN) == set(outside_programs.BY_NAME)
    accidents = {accident.name: accident for accident in operator.generate(drill)}
    due = list(filter(results.is_due, accidents))
    if option.sample:
        due = list(filter(sample(due, operator.sample_size, option.sample_seed).__contains__, due))
    failures, machines = {}, set()
    for name in due:
        result = _run(drill, kind, accidents[name], tmp_path)
        results.record(result)
        machines.add(accidents[name].machine or inventory.MACHINE)
        if result.outcome == FAILED:
            failures[name] = result.error
            if name != due[-1]:
                _start_afresh(drill, labs, operator.layout)
    assert not failures
    assert option.sample or results.is_partial or results.passed(kind) >= operator.cases_min
    if operator.ends_with_power_cut and machines:
        for machine in machines:
            drill.cluster.run(machine, "sync", "--file-system", "/")
        drill.cluster.machines.power_off(*machines)
        drill.cluster.machines.power_on(*machines)
        if kind.startswith("earlier"):
            until(lambda: not drill.observer.symptoms(), "a working cluster", WAIT_S, 2)
            drill.recover(earlier_copies.REWOUND)
        drill.wait_until_well(WAIT_S)


def _run(drill: Drill, kind: str, accident: Accident, folder: Path) -> CaseResult:
    say(f"== {accident.name}")
    began, error = time.monotonic(), ""
    try:
        outcome = str(survive(drill, accident))
    except NoEffectError:
        outcome = NO_EFFECT
    except (AssertionError, OSError) as failure:
        outcome, error = FAILED, str(failure)
        journals = folder / accident.name.replace("/", "_").replace(" ", "-")
        drill.cluster.machines.save_journals(journals)
        say(f"{error}\nThe journals are in {journals}.")
    say(f"=> {outcome}: {accident.name}")
    return CaseResult(kind, accident.name, outcome, round(time.monotonic() - began), error)


def _start_afresh(drill: Drill, labs: DrillLabs, layout: ClusterLayout) -> None:
    labs.power_off()
    labs.boot(layout)
    drill.cluster.refresh()
    drill.observer.rows.clear()
    drill.wait_until_well(WAIT_S)
