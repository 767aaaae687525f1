"""Plant faults that releases once had in a copy of the source, and require a violation of each.

The text that a fault replaces must occur exactly once, so that one which no longer fits is noticed.
"""

# ruff: noqa: T201

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from tests.sim.mutants.planted import Edit

ROOT = Path(__file__).parents[3]
PACKAGE = "tests.applications.histories"
SEEDS = "0..999"
"""The seeds within which each fault must be found. The unchanged code passes them all."""
_MODEL, _COMPOSE = "applications/model", "applications/compose"
_PLANNER, _CONTROL = "applications/planner", "applications/controller"
_UNTRUE = "the result is untrue"


class ReleaseMutant(NamedTuple):
    """One planted fault."""

    problem: str
    violation: str
    """A part of the message of the check that must find it."""
    edit: Edit


MUTANTS = (
    ReleaseMutant(
        "old and new web pods overlap on a volume",
        "two writers",
        Edit(
            "applications/compiler/workloads.py",
            "pod.name not in compilation.exclusive_volumes",
            "is_web",
        ),
    ),
    ReleaseMutant(
        "a rollback downgrades the database",
        _UNTRUE,
        Edit(f"{_PLANNER}/rollbacks.py", "service.resolvedRole == ServiceRole.DATA", "False"),
    ),
    ReleaseMutant(
        "a failed revert merges from what was never written",
        _UNTRUE,
        Edit(f"{_MODEL}/changes.py", "(change, (change.before,))", "(change, (change.after,))"),
    ),
    ReleaseMutant(
        "waiting releases run out of order",
        "has overtaken",
        Edit(f"{_CONTROL}/controllers.py", "(True, entry.created)", "(True, -entry.created)"),
    ),
    ReleaseMutant(
        "an image's VOLUME gets no volume",
        "data is gone",
        Edit(f"{_MODEL}/image_volumes.py", "return not is_disposable and ", "return False and "),
    ),
    ReleaseMutant(
        "releases do not keep their images",
        "the image of release",
        Edit("control/registry/image_references.py", "_images_of_release(message)", "[]"),
    ),
    ReleaseMutant(
        "the watch ends before a crash",
        _UNTRUE,
        Edit(f"{_CONTROL}/execution.py", " and self._now >= ends_at and ", " and "),
    ),
    ReleaseMutant(
        "a good `set` is lost if the next release fails",
        "variables are gone",
        Edit(f"{_CONTROL}/execution.py", "lost.insert(0, each)", "pass"),
    ),
    ReleaseMutant(
        "a tag that has moved is not pulled",
        _UNTRUE,
        Edit(
            f"{_PLANNER}/transitions.py",
            'service.imagePullPolicy != "Always" and not _may_be_pushed_again(service)',
            "True",
        ),
    ),
    ReleaseMutant(
        "a clone without .env blanks a variable",
        "what must be refused",
        Edit(f"{_PLANNER}/guards.py", "if old.get(unset.variable) and ", "if False and "),
    ),
    ReleaseMutant(
        "a rollback brings the old password back",
        _UNTRUE,
        Edit(f"{_PLANNER}/rollbacks.py", "is None or not passwords:", "is None or True:"),
    ),
    ReleaseMutant(
        "an undo takes back what was stored since",
        "the stored variables are",
        Edit(f"{_PLANNER}/undo.py", "dict(current.values.stored)", "dict(target.values.stored)"),
    ),
    ReleaseMutant(
        "a colleague's .env replaces the secrets",
        "(I23)",
        Edit(f"{_COMPOSE}/value_rule.py", "either(Objection.CHANGES, cluster, local)", "local"),
    ),
    ReleaseMutant(
        "a value of the shell sticks",
        "(I23)",
        Edit(
            f"{_COMPOSE}/value_rule.py",
            "either(Objection.MISSING, ValueChoice(last_shell, ValueOrigin.SHELL), shipped)",
            "ValueChoice(last_shell, ValueOrigin.SHELL)",
        ),
    ),
    ReleaseMutant(
        "a stored value hides that of the shell",
        "(I23)",
        Edit(
            f"{_COMPOSE}/value_rule.py", "either(Objection.CONTRADICTS, cluster, local)", "cluster"
        ),
    ),
)


def _copy_source(directory: Path) -> None:
    """Make a package `holdfast` whose `applications` and `control` can be changed."""
    (directory / "holdfast").mkdir()
    for path in (ROOT / "holdfast").iterdir():
        if path.name in ("applications", "control"):
            shutil.copytree(path, directory / "holdfast" / path.name)
        else:
            (directory / "holdfast" / path.name).symlink_to(path)


def _is_found(mutant: ReleaseMutant, directory: Path) -> bool:
    path = directory / "holdfast" / mutant.edit.file
    source = path.read_text()
    assert source.count(mutant.edit.old) == 1, f"it cannot be planted: {mutant.edit}"
    path.write_text(source.replace(mutant.edit.old, mutant.edit.new))
    output = subprocess.run(
        [sys.executable, "-m", PACKAGE, "--seeds", SEEDS, "--until", mutant.violation],
        cwd=directory,
        env={**os.environ, "PYTHONPATH": f"{directory}:{ROOT}", "PYTHONDONTWRITEBYTECODE": "1"},
        check=False,
        text=True,
        stdout=subprocess.PIPE,
    ).stdout
    path.write_text(source)
    found = [line for line in output.splitlines() if mutant.violation in line]
    print(f"{mutant.problem}: {found[0][:120] if found else 'NOT FOUND'}", flush=True)
    return bool(found)


def main(numbers: list[str]) -> int:
    """Plant the faults at these positions, from 1, or else all, and return the exit status."""
    selected = [MUTANTS[int(number) - 1] for number in numbers] or MUTANTS
    with tempfile.TemporaryDirectory(prefix="holdfast-mutant-") as directory:
        _copy_source(Path(directory))
        found = sum(_is_found(mutant, Path(directory)) for mutant in selected)
    print(f"{found} of {len(selected)} planted faults were detected")
    return 0 if found == len(selected) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
