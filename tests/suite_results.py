"""The last result of each form of a long suite, and the report that lists them.

The results are committed, so that a nightly failure holds up a release in every clone. The report
is an artifact: each run writes it to `build/`, and running this module prints it for `bin/release`.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.suite_gate import GATE, PROMISES, SHORT
from tests.suites import ROOT, SUITES, LongSuite

RESULTS, REPORT = "tests/suite-results.json", "build/test-results.md"
_TESTED_FILES = (".", ":!docs", ":!*.md", f":!{RESULTS}")
"""The files whose change calls for another run of the gate, as Git's pathspecs."""
_TEMPLATE = """\
# Results of the long test suites

## Release gate: short forms

The commit determines the seeds and samples.

| Form | Runs | Result | Summary | Commit | Minutes |
|---|---|---|---|---|---|
{gate}
## Nightly set: full forms

| Suite | Short form | Result | Summary | Commit | Minutes |
|---|---|---|---|---|---|
{nightly}"""


class SuiteResult(NamedTuple):
    """One whole run of a form."""

    commit: str
    passed: bool
    summary: str
    minutes: int
    earlier_failures: int = 0
    """How often the form had failed on the same commit before this run."""


def read(file: Path) -> dict[str, SuiteResult]:
    """Return the results in a file by the name of the form."""
    return {name: SuiteResult(**fields) for name, fields in json.loads(file.read_text()).items()}


def record(root: Path, results: Mapping[str, SuiteResult]) -> None:
    """Replace the results of these forms, and write the report."""
    saved = {name: each._asdict() for name, each in (read(root / RESULTS) | results).items()}
    (root / RESULTS).write_text(json.dumps(saved, indent=2, sort_keys=True) + "\n")
    (root / REPORT).parent.mkdir(exist_ok=True)
    (root / REPORT).write_text(report(root))


def merge(root: Path, files: Sequence[Path]) -> None:
    """Record what shards have changed in their copies of this clone's results."""
    own = read(root / RESULTS)
    theirs = [pair for file in files for pair in read(file).items()]
    record(root, {name: result for name, result in theirs if result != own.get(name)})


def report(root: Path) -> str:
    """Return the recorded results as a Markdown page."""
    results, short_forms = read(root / RESULTS), {form.name for form in GATE}
    gate = [_row(form, _coverage(form), results) for form in GATE]
    nightly = [
        _row(suite, "Yes" if suite.name + SHORT in short_forms else "No", results)
        for suite in SUITES
    ]
    return _TEMPLATE.format(gate="".join(gate), nightly="".join(nightly))


def _coverage(form: LongSuite) -> str:
    text = form.covers[0].upper() + form.covers[1:]
    numbers = PROMISES.get(form.name.removesuffix(SHORT), ())
    return f"{text} ({', '.join(f'I{number}' for number in numbers)})" if numbers else text


def _row(form: LongSuite, description: str, results: Mapping[str, SuiteResult]) -> str:
    cells = "Not recorded | | |"
    if run := results.get(form.name):
        outcome = "Passed" if run.passed else "**Failed**"
        if run.earlier_failures:
            outcome += f" (earlier failures: {run.earlier_failures})"
        cells = f"{outcome} | {run.summary} | {run.commit} | {run.minutes}"
    return f"| `{form.name}` | {description} | {cells} |\n"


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
    return sorted(set(listed.split("\0")) - {"", RESULTS})


def is_clean(root: Path) -> bool:
    """Return whether everything but the results is committed."""
    return changes_since(root, "HEAD") == []


def tested_commit(root: Path) -> str:
    """Return the last commit that changed more than the manual and the results, or "" without Git.

    Committing the results, or figures from them, thus neither voids the gate nor changes its seed.
    """
    try:
        return _git(root, "rev-list", "-1", "HEAD", "--", *_TESTED_FILES)[:10]
    except (OSError, subprocess.CalledProcessError):
        return ""


def _git(root: Path, *arguments: str) -> str:
    return subprocess.check_output(
        ["git", *arguments], cwd=root, text=True, stderr=subprocess.DEVNULL
    )


if __name__ == "__main__":
    sys.stdout.write(report(ROOT))
