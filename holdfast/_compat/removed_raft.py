"""The methods of Raft's `Progress` in earlier releases, whose callers chose each transition."""

from __future__ import annotations

from holdfast.control.raft.progress import Progress, ProgressState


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
