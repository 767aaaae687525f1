"""Check the logs of a simulated Raft group, including entries that are not applied yet.

Entries with the same index and term have the same data and predecessor (Raft 5.3, log matching). A
log never loses an entry that its member knows is committed. A member acknowledges only entries that
match the leader's. The completion of a disk write does not change the log's contents. Violations
are reported as `Checker.SAMENESS`, the invariant that members agree at each index.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from holdfast.control.raft.messages import RaftEntry
from tests.sim.violations import Checker

AddViolation = Callable[[Checker, str], None]
"""A callback that records a violation, given the violated invariant and a message."""


class Logs:
    """Every entry that was written in one run. `add_violation` is called for each violation."""

    def __init__(self, add_violation: AddViolation) -> None:
        self._add_violation = add_violation
        self._written: dict[tuple[int, int], tuple[int, bytes]] = {}  # by (index, term)

    def written(self, member: int, before: int, entries: Sequence[RaftEntry]) -> None:
        """Check entries that a member writes. `before` is the term of the preceding entry."""
        for entry in entries:
            record = before, entry.data
            first = self._written.setdefault((entry.index, entry.term), record)
            if first != record:
                mismatch = "data" if first[0] == before else f"predecessor, of term {before},"
                self._add_violation(
                    Checker.SAMENESS,
                    f"member {member} writes index {entry.index} of term {entry.term} with "
                    f"{mismatch} different from the first writer's",
                )
            before = entry.term

    def ends(self, member: int, last: int, commit: int) -> None:
        """Check that `last`, the last index of a member's log, is not below its commit index."""
        if last < commit:
            self._add_violation(
                Checker.SAMENESS,
                f"member {member} truncated its log at {last}, below commit index {commit}",
            )

    def answered(self, member: int, index: int, before: int | None, after: int | None) -> None:
        """Check that the completion of a disk write left the term at `index` unchanged.

        `before` and `after` are that term before and after the core learned of the write.
        """
        if before != after:
            self._add_violation(
                Checker.SAMENESS,
                f"member {member} had term {before} at index {index}, "
                f"but has term {after} after its disk write completed",
            )

    def acknowledged(self, member: int, index: int, term: int, leader_term: int) -> None:
        """Check that a member has the same term as the leader at an index that it acknowledges.

        `term` is the member's term at that index, or 0 if it has no such entry.
        """
        if term != leader_term:
            self._add_violation(
                Checker.SAMENESS,
                f"member {member} acknowledges index {index} of term {leader_term}, "
                f"but its log has term {term} there",
            )
