"""The changes that simulated control nodes have applied, and the checks that they agree.

The first member of the Raft group to apply a revision defines it. All others must agree on the
change, its log entry and the resulting state (`Checker.SAMENESS`). Each term may have only one
leader (`Checker.LEADERS`).
"""

from __future__ import annotations

from typing import NamedTuple

from holdfast.control.store.commands import Change
from tests.sim.violations import Checker, Violation


class Applied(NamedTuple):
    """A change, its position in the log, and the state's checksum after its commit."""

    change: Change
    index: int
    term: int
    checksum: int


class AgreedLog:
    """The agreed changes of one run."""

    def __init__(self) -> None:
        self.applied: dict[int, Applied] = {}
        self.violations: list[Violation] = []
        self.leaders: dict[int, int] = {}

    @property
    def revision(self) -> int:
        """Return the highest revision that any member has applied."""
        return len(self.applied)

    def add_violation(self, checker: Checker, message: str) -> None:
        """Record a violation."""
        self.violations.append(Violation(checker, message))

    def led(self, member: int, term: int) -> bool:
        """Record a leader, and return whether it is the only leader of the highest term."""
        other = self.leaders.setdefault(term, member)
        if other != member:
            self.add_violation(
                Checker.LEADERS, f"members {other} and {member} both lead in term {term}"
            )
        return term == max(self.leaders) and other == member

    def contradicted(self, member: int, description: str) -> None:
        """Record that a member would repair its log, which only a restored disk can excuse."""
        self.add_violation(Checker.LIVENESS, f"member {member} found that {description}")

    def record_applied(self, member: int, applied: Applied) -> None:
        """Record and check a change that a member applied."""
        revision = applied.change.revision
        first = self.applied.get(revision)
        if first is None:
            if revision != self.revision + 1:
                self.add_violation(
                    Checker.SAMENESS,
                    f"member {member} applied revision {revision}, a gap after {self.revision}",
                )
                return
            self.applied[revision] = applied
        elif first != applied:
            mismatch = "state" if first.change == applied.change else "change"
            self.add_violation(
                Checker.SAMENESS,
                f"member {member} has a different {mismatch} at revision {revision} (index "
                f"{applied.index}, term {applied.term}) than was applied before (index "
                f"{first.index}, term {first.term})",
            )
