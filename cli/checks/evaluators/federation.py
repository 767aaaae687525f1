"""Evaluate the state of the cluster's federation.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.cli.checks import facts
from holdfast.cli.checks.results import CheckResult, problems_or, warning


def check_federation(fact: facts.FederationFact) -> list[CheckResult]:
    """Check that all members answer, and that one could take over from the coordinator."""
    problems = [
        warning(f"cluster {name}: {problem}", f"`holdfast why federationmember {name}`")
        for name, problem in fact.problems.items()
        if problem
    ]
    if len(fact.problems) > 1 and len(fact.candidates) == 1:
        problems.append(
            warning(
                f"no member could take over if the coordinator {fact.candidates[0]} were lost",
                "in the coordinator, set spec.mayCoordinate of another FederationMember",
            )
        )
    return problems_or(f"members: {', '.join(fact.problems)}", problems)
