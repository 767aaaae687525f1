"""Checks the Standbys.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass

from holdfast.cli.checks.results import CheckResult, failure, ok


@dataclass(frozen=True, slots=True)
class StandbysFact:
    """What the cluster's standbys hold."""

    states: tuple[tuple[str, str, str], ...]
    """The name, summary and problem of each. The problem may be empty."""


def check_standbys(fact: StandbysFact) -> list[CheckResult]:
    """Check that each standby holds a recent backup."""
    results = [
        failure(f"standby {name}: {problem}", f"`holdfast why standby/{name}`")
        if problem
        else ok(f"{name}: {summary}")
        for name, summary, problem in fact.states
    ]
    return results or [ok("none")]
