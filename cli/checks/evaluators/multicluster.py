"""Evaluate the state of multi-cluster Services.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.cli.checks import facts
from holdfast.cli.checks.results import CheckResult, problems_or, warning


def check_services(fact: facts.SharedServicesFact) -> list[CheckResult]:
    """Check for invalid or conflicting exports, and for failed imports."""
    problems = (
        warning(f"{subject}: {messages[0]}", f"`holdfast why {subject}`")
        for subject, messages in fact.problems.items()
        if messages
    )
    return problems_or("no export or import reports a problem", problems)
