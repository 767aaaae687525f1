"""The methods that Raft's progress, tracker and log had in earlier releases."""

from __future__ import annotations

import copy
from collections.abc import ItemsView, Sequence
from typing import TYPE_CHECKING

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.progress import Progress, ProgressState

if TYPE_CHECKING:
    from holdfast.control.raft.log.log import RaftLog
    from holdfast.control.raft.log.unstable import Unstable
    from holdfast.control.raft.log.view import RaftLogView
    from holdfast.control.raft.messages import RaftEntry, RaftSnapshot
    from holdfast.control.raft.quorum import VoteResult
    from holdfast.control.raft.tracker import ProgressTracker


def become_probe(self: Progress) -> None:
    """Enter PROBE, after the pending snapshot if there is one."""
    self.restart(ProgressState.PROBE, after=self.pending_snapshot)


def become_replicate(self: Progress) -> None:
    """Enter REPLICATE."""
    self.restart(ProgressState.REPLICATE)


def sent_entries(self: Progress, count: int, size_bytes: int) -> None:
    """Record an append, without its commit index."""
    self.append_sent(count, size_bytes, self.sent_commit)


def can_bump_commit(self: Progress, index: int) -> bool:
    """See `Progress.could_commit_more`."""
    return self.could_commit_more(index)


def maybe_update(self: Progress, index: int) -> bool:
    """Raise `match` without changing the state, and return whether it was lower."""
    if is_higher := index > self.match:
        self.match, self.next, self.is_waiting = index, max(self.next, index + 1), False
    return is_higher


def maybe_decr_to(self: Progress, rejected: int, match_hint: int) -> bool:
    """Lower `next` after a rejection without changing the state, and return whether it did."""
    probe, is_streaming = self.clone(), self.state is ProgressState.REPLICATE
    probe.state = self.state if is_streaming else ProgressState.PROBE
    if is_lowered := probe.append_rejected(rejected, match_hint):
        self.next, self.sent_commit = probe.next, probe.sent_commit
        self.is_waiting &= is_streaming
    return is_lowered


def committed(self: ProgressTracker) -> int:
    """Return the highest index that a quorum has."""
    matches = {member: progress.match for member, progress in self.progress.items()}
    return self.config.voters.committed_index(matches.get)


def visit(self: ProgressTracker) -> ItemsView[int, Progress]:
    """Return the members' IDs and progress."""
    return self.progress.items()


def quorum_active(self: ProgressTracker) -> bool:
    """Return whether a quorum has responded since the last quorum check."""
    return bool(self.reached_by_quorum(lambda member: member.recent_active))


def voter_nodes(self: ProgressTracker) -> tuple[int, ...]:
    """Return the voters of either half."""
    return self.config.voters.ids()


def learner_nodes(self: ProgressTracker) -> tuple[int, ...]:
    """Return the learners."""
    return self.config.learners


def reset_votes(self: ProgressTracker) -> None:
    """Forget the votes."""
    self.votes = {}


def record_vote(self: ProgressTracker, member: int, granted: bool) -> None:
    """Record a member's first vote."""
    self.votes.setdefault(member, granted)


def tally_votes(self: ProgressTracker) -> tuple[int, int, VoteResult]:
    """Return the numbers of granted and rejected votes, and the result."""
    answers = [self.votes.get(voter) for voter in self.config.voters.ids()]
    return answers.count(True), answers.count(False), self.config.voters.vote_result(self.votes)


def _terms(tail: Unstable) -> dict[int, int]:
    terms = {tail.snapshot.index: tail.snapshot.term} if tail.snapshot else {}
    return terms | {entry.index: entry.term for entry in tail.entries}


def last_index(self: Unstable) -> int | None:
    """Return the last unstable index, or None."""
    return max(_terms(self), default=None)


def term(self: Unstable, index: int) -> int | None:
    """Return the term at an unstable index, or None."""
    return _terms(self).get(index)


def next_entries(self: Unstable) -> Sequence[RaftEntry]:
    """Return the queued entries."""
    return list(self.queued) or ()


def has_next_entries(self: Unstable) -> bool:
    """Return whether entries are queued."""
    return bool(self.queued)


def next_snapshot(self: Unstable) -> RaftSnapshot | None:
    """Return the queued snapshot."""
    return self.queued_snapshot


def stable_to(self: Unstable, index: int, term: int) -> None:
    """Release entries, even if they are still queued."""
    self.entries_written(index, term)
    self.queued = [entry for entry in self.queued if entry.index >= self.offset]


def unstable_slice(self: Unstable, lo: int, hi: int) -> Sequence[RaftEntry]:
    """Return the entries in [lo, hi)."""
    if not 0 <= lo - self.offset <= hi - self.offset <= len(self.entries):
        raise RaftPanic(f"the entries [{lo}, {hi}) are not all unstable")
    return self.entries[lo - self.offset : hi - self.offset]


in_progress = property(
    lambda self: self.offset + len(self.entries) - len(self.queued),
    lambda self, index: setattr(self, "queued", self.entries[index - self.offset :]),
)
snapshot_in_progress = property(
    lambda self: self.snapshot is not self.queued_snapshot,
    lambda self, is_taken: setattr(self, "queued_snapshot", None if is_taken else self.snapshot),
)


def is_up_to_date(self: RaftLogView, index: int, term: int) -> bool:
    """Return whether a log that ends at (`index`, `term`) is at least as up to date."""
    return (term, index) >= self.last_id()[::-1]


def matches(self: RaftLogView, index: int, term: int) -> bool:
    """Return whether the entry at `index` has `term`."""
    return self.term(index) == term


def maybe_append(
    self: RaftLog, prev_index: int, prev_term: int, entries: Sequence[RaftEntry], commit: int
) -> int | None:
    """Merge entries if their predecessor matches, and return the index of the last."""
    if self.term(prev_index) != prev_term:
        return None
    self.merge(entries)
    self.commit_to(min(commit, last := prev_index + len(entries)))
    return last


def maybe_commit(self: RaftLog, index: int, term: int) -> bool:
    """Commit up to `index` if its entry has `term`, and return whether that is new."""
    if is_new := index > self.committed and self.term(index) == term != 0:
        self.commit_to(index)
    return is_new


def max_appliable(self: RaftLog, allow_unstable: bool) -> int:
    """Return the last index that can be handed to the state machine."""
    return self.committed if allow_unstable else min(self.committed, self.unstable.offset - 1)


def has_next_committed(self: RaftLog, allow_unstable: bool) -> bool:
    """Return whether any entries are appliable."""
    return bool(self.appliable(allow_unstable))


def next_committed(self: RaftLog, allow_unstable: bool) -> Sequence[RaftEntry]:
    """Return what `take_committed` would."""
    return copy.copy(self).take_committed(allow_unstable)


def accept_applying(self: RaftLog, index: int, size: int, allow_unstable: bool) -> None:
    """Record that the result of `next_committed` was handed out."""
    if index > self.committed:
        raise RaftPanic(f"applying {index} beyond the committed {self.committed}")
    self.applying, self.applying_bytes = index, self.applying_bytes + size
    _set_paused(self, index < max_appliable(self, allow_unstable))


def _set_paused(log: RaftLog, is_paused: bool) -> None:
    log.budget_bytes = 0 if is_paused else log.max_applying_bytes - log.applying_bytes


applying_paused = property(lambda self: self.budget_bytes <= 0, _set_paused)
