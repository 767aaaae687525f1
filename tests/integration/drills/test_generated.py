"""Damage everything that a cluster owns, one item at a time, to find what nobody has listed.

HOLDFAST_ACCIDENTS is a regular expression that selects accidents by name. `-s` shows the outcomes.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from functools import partial

import pytest

from tests.integration.drills import inventory
from tests.integration.drills.drill import Drill, DrillOutcome, about_machine, say
from tests.integration.drills.inventory import MACHINE, Accident
from tests.integration.drills.labs import REPLICATED, DrillLabs
from tests.integration.lifecycle.clusters import WAIT_S
from tests.sampling import sample

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

CASES_MIN = {"files": 35, "units": 10, "network": 10, "objects": 45}
SAMPLE_SIZE = 5
"""How many accidents of a kind the short form causes."""


def _run(drill: Drill, accident: Accident, kind: str) -> DrillOutcome:
    is_refused = accident.cause() is False
    outcome = drill.recover(
        ("cluster/*", "*builtin*") if kind == "objects" else about_machine(MACHINE)
    )
    if outcome is DrillOutcome.CURED or is_refused:
        return outcome
    if accident.is_back():
        return DrillOutcome.HEALED
    if kind == "objects":
        return outcome
    # Everything works, but it might not after a reboot.
    later = drill.recover(ask=partial(drill.local_reports, MACHINE))
    if later is DrillOutcome.HARMLESS:
        return DrillOutcome.HEALED if accident.is_back() else outcome
    return later


@pytest.mark.parametrize("kind", CASES_MIN)
def test_each_accident_is_harmless_heals_or_is_cured(
    drill: Drill, labs: DrillLabs, kind: str, pytestconfig: pytest.Config
) -> None:
    accidents = inventory.files(drill) if kind == "files" else list(getattr(inventory, kind)(drill))
    selected = os.environ.get("HOLDFAST_ACCIDENTS", "")
    if pytestconfig.option.sample:
        names = [accident.name for accident in getattr(inventory, kind)(drill)]
        chosen = sample(names, SAMPLE_SIZE, pytestconfig.option.sample_seed)
        selected = "|".join(f"^{re.escape(name)}$" for name in chosen)
    outcomes, failures = Counter(), {}
    drill.observer.nodes = [MACHINE]
    drill.observer.checks["a new route"] = partial(drill.observer.add_route, MACHINE)
    for accident in filter(lambda accident: re.search(selected, accident.name), accidents):
        say(f"== {accident.name}")
        try:
            outcome = _run(drill, accident, kind)
        except AssertionError as error:
            outcome, failures[accident.name] = "FAILED", str(error)
            journal = drill.cluster.attempt(
                MACHINE, "journalctl", "-n30", "-ocat", "-u", "holdfast-*"
            )
            say(f"{error}\n{journal.stdout}")
            labs.power_off()
            labs.boot(REPLICATED)
            drill.cluster.refresh()
            drill.observer.rows.clear()
            drill.wait_until_well(WAIT_S)
        outcomes[str(outcome)] += 1
        say(f"=> {outcome}: {accident.name}")
    say(f"=> {kind}: {dict(outcomes)}")
    assert not failures
    assert outcomes or not pytestconfig.option.sample
    assert selected or outcomes.total() >= CASES_MIN[kind]
    # What was called harmless must still be so after a boot.
    drill.cluster.run(MACHINE, "sync", "--file-system", "/")
    drill.cluster.machines.power_off(MACHINE)
    drill.cluster.machines.power_on(MACHINE)
    drill.wait_until_well(WAIT_S)
