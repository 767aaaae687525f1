"""The last result of each long suite, and the page of the manual that lists them."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

RESULTS, PAGE = "tests/suite-results.json", "docs/reference/test-results.md"
_INTRODUCTION = """\
# Results of the long test suites

`bin/test --long` writes this page. Each row is the last whole run of a
[suite](../internals/testing.md) on a commit without local changes. No suite has ever run on Ubuntu,
on macOS, on a cluster of arm64 machines, or against a real cloud, DNS or alerting provider.

| Suite | Result | Summary | Commit | Minutes |
|---|---|---|---|---|
"""


class SuiteResult(NamedTuple):
    """One whole run of a suite."""

    commit: str
    passed: bool
    summary: str
    minutes: int


def read(root: Path) -> dict[str, SuiteResult]:
    """Return the results by suite."""
    saved = json.loads((root / RESULTS).read_text())
    return {name: SuiteResult(**fields) for name, fields in saved.items()}


def record(root: Path, name: str, result: SuiteResult, names: Iterable[str]) -> None:
    """Replace a suite's result. `names` are the suites on the page."""
    saved = {key: each._asdict() for key, each in (read(root) | {name: result}).items()}
    (root / RESULTS).write_text(json.dumps(saved, indent=2, sort_keys=True) + "\n")
    (root / PAGE).write_text(page(root, names))


def page(root: Path, names: Iterable[str]) -> str:
    """Return the page of the manual."""
    results, text = read(root), _INTRODUCTION
    for name in names:
        cells = "Not recorded | | |"
        if run := results.get(name):
            outcome = "Passed" if run.passed else "**Failed**"
            cells = f"{outcome} | {run.summary} | {run.commit} | {run.minutes}"
        text += f"| `{name}` | {cells} |\n"
    return text


def summary_of(output: str) -> str:
    """Return the last line of a command's output that has a number, and no path or markup."""
    unframed = re.sub(r"(?m)^=+ (.*) =+$", r"\1", output)  # as pytest prints it with --verbose
    lines = re.findall(r"(?m)^(?=.*\d)[\w ,.:;()%-]{1,200}$", unframed)
    return re.sub(r" in [\d.]+s\b.*", "", lines[-1]).strip() if lines else ""


def changes_since(root: Path, commit: str) -> list[str] | None:
    """Return the paths that differ from a commit, or None if there is no such commit."""
    try:
        listed = _git(
            root, "diff", "-z", "--name-only", "--no-renames", f"{commit}^{{commit}}", "--"
        )
        listed += _git(root, "ls-files", "-z", "--others", "--exclude-standard")
    except (OSError, subprocess.CalledProcessError):
        return None
    return sorted(set(listed.split("\0")) - {"", RESULTS, PAGE})


def clean_commit(root: Path) -> str:
    """Return the commit that is checked out, or "" if more than the results has changed."""
    return _git(root, "rev-parse", "HEAD")[:10] if changes_since(root, "HEAD") == [] else ""


def _git(root: Path, *arguments: str) -> str:
    return subprocess.check_output(
        ["git", *arguments], cwd=root, text=True, stderr=subprocess.DEVNULL
    )
