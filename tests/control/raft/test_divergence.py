"""Test how the guard screens messages, for a member that has committed entries 2 to 4 of term 6."""

from __future__ import annotations

import pytest

from holdfast.control.raft.log.log import RaftLog
from holdfast.control.raft.messages import MessageType, RaftEntry, RaftMessage, RaftSnapshot
from holdfast.control.raft.shell.divergence import ABSTAIN_TIMEOUTS, LogGuard, Screening
from holdfast.control.raft.storage import MemoryStorage

LEADER, OTHER, CHECKSUM = 2, 3, 77


class GuardedLog:
    def __init__(self) -> None:
        storage = MemoryStorage()
        storage.apply_snapshot(RaftSnapshot(2, 6))
        storage.append([RaftEntry(index, 6, data=b"own") for index in (3, 4, 5)])
        self.log = RaftLog(storage)
        self.log.committed = 4
        self.reports: list[str] = []
        self.guard = LogGuard(
            1,
            lambda index, term: CHECKSUM if self.log.term(index) == term else None,
            self.reports.append,
        )

    def screen(self, kind: MessageType, leads: bool = False, **fields) -> Screening:
        message = RaftMessage(kind, **{"to": 1, "sender": LEADER, "term": 7, **fields})
        return self.guard.screen(message, self.log, 6, leads=leads)


@pytest.mark.parametrize(
    ("fields", "has_diverged"),
    [
        ({"index": 4, "log_term": 6, "entries": [RaftEntry(5, 7)]}, False),
        ({"index": 9, "log_term": 7}, False),
        ({"index": 1, "log_term": 5}, False),
        ({"index": 4, "log_term": 6, "context": CHECKSUM.to_bytes(4)}, False),
        ({"index": 4, "log_term": 5, "term": 5}, False),
        ({"index": 3, "log_term": 6, "entries": [RaftEntry(4, 7)]}, True),
        ({"index": 4, "log_term": 7}, True),
        ({"index": 1, "log_term": 7}, True),
        ({"index": 4, "log_term": 6, "context": bytes(4)}, True),
        ({"index": 4, "log_term": 6, "entries": [RaftEntry(5, 6, data=b"other")]}, True),
    ],
)
def test_only_an_append_that_contradicts_the_log_is_rejected(fields, has_diverged: bool) -> None:
    member = GuardedLog()
    step, reply = member.screen(MessageType.APP, **fields)
    assert (step is None, bool(reply and reply.reject), bool(member.reports)) == (has_diverged,) * 3


def test_a_diverged_member_serves_no_read_and_takes_an_old_snapshot() -> None:
    member = GuardedLog()
    snapshot = RaftMessage(MessageType.SNAP, term=7, snapshot=RaftSnapshot(3, 6))
    assert not member.guard.needs_snapshot(snapshot, member.log, 6)
    member.screen(MessageType.APP, index=4, log_term=7)
    assert member.screen(MessageType.READ_INDEX_RESP, index=9).step is None
    assert member.guard.needs_snapshot(snapshot, member.log, 6)


def test_a_member_with_forgotten_entries_ends_the_term_and_votes_with_care() -> None:
    member = GuardedLog()
    step, reply = member.screen(MessageType.HEARTBEAT, commit=9)
    assert step and step.commit == 0
    assert reply and (reply.to, reply.term) == (LEADER, 8)
    assert member.screen(MessageType.VOTE, log_term=7).step
    assert member.screen(MessageType.VOTE, sender=OTHER, log_term=8).step
    assert not member.screen(MessageType.VOTE, sender=OTHER, log_term=7).step
    assert not member.screen(MessageType.PRE_VOTE_RESP).step
    for _ in range(ABSTAIN_TIMEOUTS):
        member.guard.tick()
    assert member.screen(MessageType.VOTE, sender=OTHER, log_term=7).step


@pytest.mark.parametrize(("leads", "term"), [(True, 7), (False, 6)])
def test_only_a_leader_objects_to_an_acknowledgement_beyond_its_log(leads: bool, term: int) -> None:
    # A leader that has crashed may have sent entries that its own disk never got.
    step, _ = GuardedLog().screen(MessageType.APP_RESP, leads, term=6, index=9)
    assert step and step.term == term
