"""Parse a Ginkgo report, and compare it with the tests that passed before.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, NamedTuple

SKIPPED = ("skipped", "pending")


class Comparison(NamedTuple):
    """The differences between a run and the list of passing tests."""

    lost: dict[str, str]
    """The listed tests that failed, with the reason."""
    new: list[str]
    """The tests that passed for the first time."""
    failed: dict[str, str]
    """The unlisted tests that failed, with the reason."""


def outcomes(report: Any) -> dict[str, str]:
    """Map each test of a `--ginkgo.json-report` to its failure message, or "" if it passed."""
    by_name: dict[str, str] = {}
    for suite in report:
        for spec in suite["SpecReports"] or ():
            if spec["LeafNodeType"] == "It" and spec["State"] not in SKIPPED:
                failure = spec.get("Failure", {}).get("Message", spec["State"])
                by_name[_name(spec)] = "" if spec["State"] == "passed" else failure
    return by_name


def skips(report: Any) -> dict[str, str]:
    """Map each skipped test of a report to its message, or to "" if it was not selected."""
    specs = (spec for suite in report for spec in suite["SpecReports"] or ())
    return {
        _name(spec): spec.get("Failure", {}).get("Message", "")
        for spec in specs
        if spec["LeafNodeType"] == "It" and spec["State"] in SKIPPED
    }


def names(report: Any) -> list[str]:
    """Return the names of all tests in a report, including those that were skipped."""
    specs = (spec for suite in report for spec in suite["SpecReports"] or ())
    return sorted({_name(spec) for spec in specs if spec["LeafNodeType"] == "It"})


def _name(spec: Any) -> str:
    return " ".join([*(spec["ContainerHierarchyTexts"] or ()), spec["LeafNodeText"]])


def compare(passing: Collection[str], results: dict[str, str]) -> Comparison:
    """Compare outcomes with `passing`, the names of the tests that passed before."""
    failed = {name: failure for name, failure in results.items() if failure}
    return Comparison(
        {name: failure for name, failure in failed.items() if name in passing},
        sorted(name for name, failure in results.items() if not failure and name not in passing),
        {name: failure for name, failure in failed.items() if name not in passing},
    )
