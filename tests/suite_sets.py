"""Decides which forms of the long suites run, with which seed, and what holds up a release.

There are two sets. The gate has the short forms, and must pass on the commit that is released. The
nightly set has the full forms, and must have no known failure on any commit.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from tests.suite_gate import GATE
from tests.suite_results import SuiteResult
from tests.suites import SUITES, LongSuite

FORMS = (*GATE, *SUITES)


class SuiteUsageError(Exception):
    """The command line is invalid, or this host cannot run a suite. The message is one sentence."""


def select(arguments: Sequence[str]) -> tuple[list[LongSuite], list[str]]:
    """Return the forms that a command line names, and its arguments after `--`."""
    end = arguments.index("--") if "--" in arguments else len(arguments)
    names, extra = list(dict.fromkeys(arguments[:end])), list(arguments[end + 1 :])
    by_name = {form.name: form for form in FORMS}
    for name in names:
        if name.startswith("-"):
            raise SuiteUsageError(f"{name} cannot be used like this; see bin/test --help")
        if name not in by_name:
            raise SuiteUsageError(
                f"there is no long suite {name!r}; choose from {', '.join(by_name)}"
            )
    if extra and len(names) != 1:
        raise SuiteUsageError("arguments after -- need the name of exactly one long suite")
    return [by_name[name] for name in names], extra


def shard(text: str) -> list[LongSuite]:
    """Return a shard of the nightly set, such as "2/6". All shards take about the same time."""
    match = re.fullmatch(r"([0-9]{1,3})/([0-9]{1,3})", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]) <= len(SUITES):
        raise SuiteUsageError(f"--shard takes one of at most {len(SUITES)} shards, such as 2/6")
    shards: list[list[LongSuite]] = [[] for _ in range(int(match[2]))]
    for suite in sorted(SUITES, key=lambda suite: -suite.minutes):
        min(shards, key=minutes_of).append(suite)
    return shards[int(match[1]) - 1]


def minutes_of(forms: Sequence[LongSuite]) -> int:
    """Return how long these forms take, one after the other."""
    return sum(form.minutes for form in forms)


def seed_of(commit: str) -> int:
    """Return the positive number from which a commit's short forms draw their cases."""
    return int(commit[:5] or "0", 16) + 1


def not_passed(
    forms: Sequence[LongSuite], results: Mapping[str, SuiteResult], commit: str
) -> list[LongSuite]:
    """Return the forms that have not passed on this commit."""
    passed = {name for name, last in results.items() if last.passed and last.commit == commit}
    return [form for form in forms if form.name not in passed]


def outstanding(results: Mapping[str, SuiteResult], commit: str) -> dict[str, str]:
    """Return the names of the forms that hold up a release of this commit, each with the reason."""
    reasons = {
        form.name: f"it has not passed on {commit}" for form in not_passed(GATE, results, commit)
    }
    for suite in SUITES:
        if (last := results.get(suite.name)) and not last.passed:
            reasons[suite.name] = f"it failed on {last.commit}"
    return reasons


def listing() -> str:
    """Return the table that `bin/test --long` prints."""
    width = max(len(form.name) for form in FORMS)
    rows = [f"{form.name:{width}}  {form.minutes:3} min  {form.covers}" for form in FORMS]
    header = f"{'NAME':{width}}  {'TAKES':>7}  COVERS"
    footer = (
        "Run them as root: bin/test --long NAME... Times are for two cores.",
        f"--gate runs the short forms ({minutes_of(GATE)} minutes, plus builds the first time), "
        f"and --nightly the others ({minutes_of(SUITES) // 60} hours).",
    )
    return "\n".join((header, *rows, "", *footer))
