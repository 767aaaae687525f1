"""Builds of Holdfast for mixed-version tests: this tree and the latest release.

A release is built from the Git history in about three seconds. In a shallow clone or an archive,
the tests that need it are skipped.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path

from tests.released import commits

ROOT = Path(__file__).parents[3]
RELEASED = commits.RELEASES[-1]
"""The commit of the latest release, whose programs must work with this tree's."""
UNSUPPORTED = "49499a5d"
"""The commit of release 0.4.0, whose programs are refused, and whose data still opens."""
GENERATE = "import hatch_build; hatch_build.generate()"


@dataclass(frozen=True)
class Build:
    """A source tree with the package `holdfast`, run with this interpreter and its packages."""

    name: str
    tree: Path
    prelude: str = ""
    """Python code that runs before each program."""

    @property
    def environment(self) -> dict[str, str]:
        """The environment for a process that imports the package from this tree."""
        # PYTHONSAFEPATH stops Python from searching the working directory first.
        return {**os.environ, "PYTHONPATH": str(self.tree), "PYTHONSAFEPATH": "1"}

    def argv(self, program: str, *flags: str) -> list[str]:
        """Return the command line of a program: "control", "node" or "cli.main"."""
        if not self.prelude:
            return [sys.executable, "-m", f"holdfast.{program}", *flags]
        run = f'import runpy; runpy.run_module("holdfast.{program}", run_name="__main__")'
        return [sys.executable, "-c", f"{self.prelude}\n{run}", *flags]


CURRENT = Build("new", ROOT)
_QUICK_FORMAT_UPGRADE = """from holdfast.control.cluster import format_upgrade
format_upgrade.SETTLED_S, format_upgrade.POLL_S = 0.5, 0.1"""
"""A prelude that shortens the leader's wait before it upgrades the store's data format."""
IMPATIENT = Build("impatient", ROOT, _QUICK_FORMAT_UPGRADE)
"""This tree, with a leader that upgrades the store's data format without the usual delay."""
_NEXT = f"""{_QUICK_FORMAT_UPGRADE}
from holdfast.api import release
from holdfast.control.migrations import schema
release.KNOWN += 1
schema.MIGRATIONS[release.KNOWN] = lambda db: db.execute("CREATE TABLE extra (id INTEGER)")
"""
NEXT = Build("next", ROOT, _NEXT)
"""A simulated next release with a newer data format."""


def released(directory: Path, commit: str = RELEASED) -> Build:
    """Build a released commit in an empty directory."""
    commits.require(commit)
    subprocess.run(["tar", "x", "-C", str(directory)], input=commits.archive(commit), check=True)
    subprocess.run([sys.executable, "-c", GENERATE], cwd=directory, check=True, capture_output=True)
    project = tomllib.loads((directory / "pyproject.toml").read_text())["project"]
    ask = [sys.executable, "-m", "hatchling", "version"]  # From 0.3.0 on, it names the commit.
    version = project.get("version") or subprocess.check_output(ask, cwd=directory).decode().strip()
    # It is found before the installed package's metadata.
    metadata = directory / f"holdfast-{version}.dist-info/METADATA"
    metadata.parent.mkdir()
    metadata.write_text(f"Metadata-Version: 2.1\nName: holdfast\nVersion: {version}\n")
    return Build("old", directory)
