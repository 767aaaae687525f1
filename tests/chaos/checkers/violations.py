"""Read the violations that a checker reports."""

from __future__ import annotations

from tests.chaos.checkers.check_results import State
from tests.chaos.checkers.sample import SERVICE
from tests.chaos.evaluation import check_promises
from tests.chaos.evidence import Evidence


def broken(evidence: Evidence) -> dict[str, list[str]]:
    """Return the violation messages, by promise."""
    return {
        result.promise: [violation.sentence for violation in result.violations]
        for result in check_promises(evidence, SERVICE)
        if result.state == State.BROKEN
    }
