"""Test that the mutants of `bin/sim --mutants` still apply to the current source.

A mutant is a deliberate bug, defined in planted.py as text replacements. It names the invariant
checkers that should detect it, each by its letter.
"""

from __future__ import annotations

import subprocess
import sys
from collections import Counter

from tests.sim.mutants.hunt import ROOT, copy
from tests.sim.mutants.planted import MUTANTS
from tests.sim.violations import Checker


def test_mutant_numbers_are_complete_and_unique() -> None:
    assert Counter(mutant.number for mutant in MUTANTS) == Counter(range(1, 25))


def test_mutated_texts_occur_exactly_once_in_the_source() -> None:
    missing = [
        f"{mutant.number}: {edit.file}: {edit.old!r}"
        for mutant in MUTANTS
        for edit in mutant.edits
        if (ROOT / edit.file).read_text().count(edit.old) != 1
    ]
    assert not missing, f"update these edits in planted.py to match the source: {missing}"


def test_mutants_name_existing_checkers() -> None:
    letters = {str(checker) for checker in Checker}
    assert all(set(mutant.checker) <= letters for mutant in MUTANTS)


def test_the_copied_source_can_be_imported(tmp_path) -> None:
    copy(tmp_path)
    script = "import holdfast, tests.sim; print(holdfast.__file__)"
    output = subprocess.check_output([sys.executable, "-c", script], cwd=tmp_path, text=True)
    assert output.startswith(str(tmp_path))
