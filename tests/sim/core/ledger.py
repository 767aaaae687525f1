"""The safety checks that run during the simulation of the Raft core, against one agreed log.

The first member to apply an index defines its entry and the resulting state, and all others must
agree. The ledger also checks that each term has one leader, that acknowledged entries are on a
majority of disks and on every later leader, that results match a reference model of the store, and
that a commit (a store transaction) takes effect at most once, and only in the term in which it was
decided.

Checks append to `violations`, and a run ends at the first one.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Sequence
from typing import NamedTuple

from holdfast.control.raft.log.log import RaftLog
from holdfast.control.raft.messages import ConfState, RaftEntry
from holdfast.control.store.commands import Commit, WriteRejection
from holdfast.control.store.records import Command
from holdfast.control.store.state import AppliedCommit, StoreState
from tests.sim.checkers.model import Model
from tests.sim.core import partitions
from tests.sim.core.elections import Elections
from tests.sim.core.logs import Logs
from tests.sim.violations import Checker, Violation


class AgreedEntry(NamedTuple):
    """One position of the agreed log: the applied entry, and the store's state after it."""

    entry: RaftEntry
    revision: int
    checksum: int
    last_retry: int
    """The sequence number of the newest result that the store keeps for retries."""
    conf: ConfState


class Ledger:
    """The agreed log of one run."""

    def __init__(self, base: int, conf: ConfState) -> None:
        """Start after index `base`, with configuration `conf`."""
        self.base = base
        self.places: list[AgreedEntry] = []  # the agreed log, starting at index `base` + 1
        self.first_conf = conf
        self.confs = [conf]  # every configuration so far, in order
        self.acknowledged = base  # the highest index that was acknowledged to a client
        self.violations: list[Violation] = []
        self.elections = Elections(self.add_violation)
        self.logs = Logs(self.add_violation)
        self._applied_terms: list[int] = []  # per entry, the term of the first member to apply it
        self._confs_from = [base]  # the index at which each of `confs` took effect
        self._model = Model()
        self._effect_index_by_id: dict[bytes, int] = {}

    @property
    def end(self) -> int:
        """Return the highest index that any member has applied."""
        return self.base + len(self.places)

    @property
    def conf(self) -> ConfState:
        """Return the configuration at `end`."""
        return self.places[-1].conf if self.places else self.first_conf

    def conf_at(self, index: int) -> ConfState:
        """Return the configuration after an applied index."""
        return self.places[index - self.base - 1].conf if index > self.base else self.first_conf

    def revision_at(self, index: int) -> int:
        """Return the store's revision after an applied index."""
        return self.places[index - self.base - 1].revision if index > self.base else 0

    def add_violation(self, checker: Checker, message: str) -> None:
        """Record a violation."""
        self.violations.append(Violation(checker, message))

    def led(self, member: int, term: int, log: RaftLog, conf: ConfState, applied: int) -> None:
        """Check a new leader that was elected by `conf` and has applied up to `applied`."""
        self.elections.led(member, term, conf, self.conf_at(applied))
        self._check_completeness(member, term, log)

    def _check_completeness(self, member: int, term: int, log: RaftLog) -> None:
        """Check that a later leader has all acknowledged entries (Raft 5.4, completeness)."""
        index = self.acknowledged
        offset = index - self.base - 1
        if offset < 0 or term <= self._applied_terms[offset] or index < log.first_index():
            return
        if log.term(index) != self.places[offset].entry.term:
            self.add_violation(
                Checker.ACKNOWLEDGED,
                f"member {member} leads in term {term} without the acknowledged index {index}",
            )

    def applied(
        self,
        member: int,
        term: int,
        entry: RaftEntry,
        commands: Sequence[Command],
        state: StoreState,
        conf: ConfState,
        results: list[AppliedCommit],
    ) -> None:
        """Check a member's state after it applied an entry. `term` is the member's term."""
        position = state.position
        record = AgreedEntry(entry, position.revision, position.checksum, state.retries.last, conf)
        if entry.index > self.end + 1:
            self.add_violation(
                Checker.SAMENESS,
                f"member {member} applied {entry.index}, leaving a gap after {self.end}",
            )
        elif entry.index == self.end + 1:
            self.places.append(record)
            self._applied_terms.append(term)
            if conf != self.confs[-1]:
                self.confs.append(conf)
                self._confs_from.append(entry.index)
            self._compare_with_model(entry, commands, results)
        else:
            self._compare(member, record, self.places[entry.index - self.base - 1])

    def _compare(self, member: int, record: AgreedEntry, first: AgreedEntry) -> None:
        if record == first:
            return
        index = record.entry.index
        mismatch = "state" if record.entry == first.entry else "entry"
        self.add_violation(
            Checker.SAMENESS,
            f"member {member} has a different {mismatch} at index {index} than was applied before: "
            f"term {record.entry.term} revision {record.revision}, not term {first.entry.term} "
            f"revision {first.revision}",
        )
        if index <= self.acknowledged:
            self.add_violation(
                Checker.ACKNOWLEDGED,
                f"index {index} was overwritten although {self.acknowledged} was acknowledged",
            )

    def _compare_with_model(
        self, entry: RaftEntry, commands: Sequence[Command], results: list[AppliedCommit]
    ) -> None:
        """Compare the results of an entry's first application with the model."""
        commits = [command for command in commands if isinstance(command, Commit)]
        for commit, applied in zip(commits, results, strict=True):
            expected = self._model.apply(entry.term, commit)
            result = applied.result
            if result is None or (result.outcomes, result.revision) != expected[:2]:
                self.add_violation(
                    Checker.REPLAY,
                    f"commit {commit.id.hex()} at index {entry.index} returned {result}, "
                    f"but its log position implies {expected}",
                )
            if applied.changes:
                self._check_effect(entry, commit)

    def _check_effect(self, entry: RaftEntry, commit: Commit) -> None:
        if commit.term not in (0, entry.term):
            self.add_violation(
                Checker.FENCE,
                f"a commit decided in term {commit.term} took effect in term {entry.term}",
            )
        first = self._effect_index_by_id.setdefault(commit.id, entry.index)
        if commit.id and first != entry.index:
            self.add_violation(
                Checker.ONCE,
                f"commit {commit.id.hex()} took effect at index {first} and at {entry.index}",
            )

    def answered(
        self, entry: RaftEntry, min_index: int, applied: AppliedCommit, holders: Collection[int]
    ) -> None:
        """Check a commit that was acknowledged to a client.

        `min_index` is the highest acknowledged index when the client sent it, and `applied` is the
        response. `holders` are the members that have the entry, or its result, on disk.
        """
        index = entry.index
        self.acknowledged = max(self.acknowledged, index)
        rejected_for_old_term = applied.result and WriteRejection.TERM in {
            o.rejection for o in applied.result.outcomes
        }
        if index <= min_index and not rejected_for_old_term:
            self.add_violation(
                Checker.REPLAY,
                f"a commit begun after {min_index} was acknowledged got the older index {index}",
            )
        # The leader that committed it may not have applied the latest configuration change. At most
        # one change is pending.
        position = bisect_right(self._confs_from, index) - 1
        confs = self.confs[max(0, position - 1) : position + 1]
        if not any(partitions.has_quorum(conf, holders) for conf in confs):
            self.add_violation(
                Checker.ACKNOWLEDGED,
                f"index {index} was acknowledged, but is on disk only at a minority: {[*holders]}",
            )

    def read(self, member: int, min_index: int, revision: int) -> None:
        """Check that a linearizable read includes everything up to index `min_index`."""
        min_revision = self.revision_at(min_index)
        if revision < min_revision:
            self.add_violation(
                Checker.REPLAY,
                f"member {member} answered a read at revision {revision}, "
                f"but revision {min_revision} was acknowledged before the read began",
            )
