"""Mutation testing: plant each known bug in a copy of the source and run the simulation on it.

Each bug (`Mutant`) names the simulation to run (its tier) and the letters of the invariant checkers
that must find it. Violations from other checkers are printed but do not count.

As a control, the unchanged code must pass. When all bugs are tested, it runs once on all seeds.
When only some are, it runs on each seed that found a bug.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.sim.mutants.planted import MUTANTS, SEEDS, Mutant

ROOT = Path(__file__).parents[3]
COPIED = (
    "api",
    "applications",
    "control",
    "node",
    "system",
    "tests/control/controllers",
    "tests/sim",
)
"""The directories that the simulation needs, which are copied before a bug is planted."""


class NotPlantedError(Exception):
    """The text to replace does not occur exactly once."""


def hunt(numbers: Sequence[str], workers: int) -> int:
    """Test the bugs with these numbers, or all bugs, and return the exit status."""
    selected = [mutant for mutant in MUTANTS if not numbers or str(mutant.number) in numbers]
    missed = 0
    if not numbers:
        for tier in sorted({mutant.tier for mutant in selected}):
            if not unchanged(tier, f"1..{SEEDS}", workers):
                return 1
    for mutant in selected:
        seed = find(mutant, workers)
        missed += not (seed and (not numbers or unchanged(mutant.tier, seed, workers)))
    _say(f"{len(selected) - missed} of {len(selected)} planted bugs were detected")
    return 1 if missed else 0


def unchanged(tier: str, seeds: str, workers: int) -> bool:
    """Return whether the unchanged code passes these seeds."""
    result = _run(ROOT, tier, seeds, ("--quiet",), workers)
    passes = "does not pass" if result.returncode else "passes"
    _say(f"{result.stdout}the unchanged code {passes} seeds {seeds} of tier {tier}")
    return not result.returncode


def find(mutant: Mutant, workers: int) -> str:
    """Plant one bug and return the seed that finds it, or "" if none does."""
    _say(f"{mutant.number} {mutant.problem} → {'/'.join(mutant.checker)}")
    with tempfile.TemporaryDirectory(prefix="holdfast-mutant-") as directory:
        copy(Path(directory))
        plant(mutant, Path(directory))
        options = ("--expect", mutant.checker)
        result = _run(Path(directory), mutant.tier, f"1..{SEEDS}", options, workers)
    _say(result.stdout.rstrip())
    match = re.search(r"^seed (\d+):", result.stdout, re.MULTILINE)
    return match[1] if match and not result.returncode else ""


def copy(directory: Path) -> None:
    """Copy the source that the simulation needs to `directory`."""
    ignore = shutil.ignore_patterns("__pycache__")
    for name in COPIED:
        shutil.copytree(ROOT / name, directory / name, ignore=ignore)
    (directory / "holdfast").mkdir()
    for path in sorted((ROOT / "holdfast").iterdir()):
        if path.is_symlink() and (directory / path.name).exists():
            (directory / "holdfast" / path.name).symlink_to(path.readlink())
        elif path.is_file():
            shutil.copy(path, directory / "holdfast" / path.name)


def plant(mutant: Mutant, directory: Path) -> None:
    """Apply a bug's edits, or raise NotPlantedError."""
    for file, old, new in mutant.edits:
        path = directory / file
        text = path.read_text() if path.exists() else ""
        if text.count(old) != 1:
            raise NotPlantedError(
                f"bug {mutant.number} cannot be planted: {file} has this text "
                f"{text.count(old)} times, not once: {old!r}"
            )
        path.write_text(text.replace(old, new))


def _run(
    directory: Path, tier: str, seeds: str, options: Sequence[str], workers: int
) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "tests.sim", "--seeds", seeds, *options]
    command += ["--workers", str(workers)] + ([f"--{tier}"] if tier != "whole" else [])
    environment = {**os.environ, "PYTHONPATH": str(directory), "PYTHONDONTWRITEBYTECODE": "1"}
    return subprocess.run(
        command, cwd=directory, env=environment, check=False, text=True, stdout=subprocess.PIPE
    )


def _say(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()
