"""The first generated histories. The long suite `release-histories` runs 10,000 of them."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.applications.histories.mutants import MUTANTS, PACKAGE, ROOT


@pytest.mark.timeout(180)
@pytest.mark.parametrize("seeds", ["0..49", "50..99", "100..149", "150..199"])
def test_generated_histories_agree_with_the_model(seeds: str) -> None:
    command = [sys.executable, "-m", PACKAGE, "--seeds", seeds, "--workers", "1"]
    result = subprocess.run(command, cwd=ROOT, check=False, text=True, capture_output=True)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "50 of 50 seeds pass" in result.stdout


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(235, id="a pod of `compose up` crashes during a later release"),
        pytest.param(293, id="a staged variable beside a database with its image's volume"),
        pytest.param(939, id="the same in a first release"),
        pytest.param(320, id="a revision with a volume returns while its successor stops"),
        pytest.param(1093, id="an old pod crashes before a changed variable is rolled out"),
        pytest.param(1140, id="a database becomes ready just as the next release begins"),
        pytest.param(1309, id="a rollback returns to a revision whose successor never started"),
        pytest.param(2867, id="an undo returns to what a failed first release has stopped"),
        pytest.param(3527, id="a failed first release has not written the variables"),
        pytest.param(5960, id="a release takes over from one that rotates a password"),
        pytest.param(7032, id="a changed variable reaches a new service too"),
        pytest.param(7229, id="a revision that a failed first release has replaced returns"),
        pytest.param(7484, id="a new service resembles both of two that are renamed"),
        pytest.param(9799, id="a rollback returns to the revision of a superseded release"),
    ],
)
def test_a_history_that_has_found_a_fault(seed: int) -> None:
    command = [sys.executable, "-m", PACKAGE, "--seeds", f"{seed}..{seed}"]
    result = subprocess.run(command, cwd=ROOT, check=False, text=True, capture_output=True)
    assert "1 of 1 seeds pass" in result.stdout, result.stdout + result.stderr


def test_each_planted_fault_fits_the_source() -> None:
    edits = (mutant.edit for mutant in MUTANTS)
    unfit = [edit for edit in edits if (ROOT / edit.file).read_text().count(edit.old) != 1]
    assert not unfit, "update these in mutants.py"
