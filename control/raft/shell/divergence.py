"""Notice that a member's log contradicts its leader's, which happens after disks were restored.

Raft assumes that no member forgets what it has confirmed. The guard screens each message before the
core sees it, and finds two cases that a correct group never produces:

- **The member has forgotten entries** that the leader counts on. A leader never lowers its count,
  so the member ends the leader's term. The next leader sends the entries again. Until then, the
  member supports no candidate that may lack them.
- **The member has diverged**: the leader lacks entries that it has committed. The member then
  rejects every append, until the leader sends a snapshot, which replaces its state. It keeps its ID
  and its vote, so this needs no quorum, and works with a leader of any release.

A restored group can use a term for a second time, so that different entries have the same index and
term. Each append therefore carries the chained checksum of the entry that it follows.

A diverged member keeps its log until the snapshot has arrived, because with an empty one it would
vote for any candidate.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from holdfast.control.raft.log.log import RaftLog
from holdfast.control.raft.messages import MessageType, RaftEntry, RaftMessage

ABSTAIN_TIMEOUTS = 20
"""For how many election timeouts a member with forgotten entries waits for a safe candidate."""
_CHECKSUM_BYTES = 4

ChecksumLookup = Callable[[int, int], int | None]
"""Returns the chained checksum of the stored entry with this index and term, or None."""


class Screening(NamedTuple):
    """What to do with a received message."""

    step: RaftMessage | None
    """The message to give to the core, if any."""
    reply: RaftMessage | None = None
    """A message to send to the peer, without the core."""


@dataclass(slots=True)
class _Abstention:
    leader: int
    """The leader that has the forgotten entries."""
    term: int
    ticks_left: int


class LogGuard:
    """The guard of one member. `report` is called with a sentence for each contradiction."""

    def __init__(
        self, election_ticks: int, checksum: ChecksumLookup, report: Callable[[str], None]
    ) -> None:
        self._election_ticks = election_ticks
        self._checksum = checksum
        self._report = report
        self._diverged_term = 0  # the term of the leader from whose log this one has diverged
        self._abstention: _Abstention | None = None

    def stamp(self, messages: Sequence[RaftMessage]) -> list[RaftMessage]:
        """Return the core's outgoing messages, with a checksum in the appends."""
        return [
            replace(message, context=self._context(message))
            if message.type is MessageType.APP
            else message
            for message in messages
        ]

    def _context(self, append: RaftMessage) -> bytes:
        checksum = self._checksum(append.index, append.log_term)
        return b"" if checksum is None else checksum.to_bytes(_CHECKSUM_BYTES)

    def tick(self) -> None:
        """Advance the time by one of the core's ticks."""
        if self._abstention is not None:
            self._abstention.ticks_left -= 1
            if not self._abstention.ticks_left:
                self._abstention = None

    def refilled(self) -> None:
        """Record that a snapshot has replaced the diverged log."""
        self._diverged_term = 0

    def needs_snapshot(self, message: RaftMessage, log: RaftLog, term: int) -> bool:
        """Return whether the snapshot in a message must replace the log, whatever its index."""
        snapshot = message.snapshot
        if snapshot is None or message.term < term:
            return False
        if _contradicts(log, snapshot.index, snapshot.term):
            self._diverge(message, log)
        return self._diverged_term == message.term

    def screen(self, message: RaftMessage, log: RaftLog, term: int, *, leads: bool) -> Screening:
        """Decide about a peer's message, given this member's log, term and role."""
        if message.term < term:
            return Screening(message)
        match message.type:
            case MessageType.APP:
                return self._screen_append(message, log)
            case MessageType.HEARTBEAT:
                return self._screen_heartbeat(message, log)
            case MessageType.APP_RESP if leads and _confirms_too_much(message, log):
                # The peer has committed more than this leader has. It notices that in a new term.
                self._report(f"member {message.sender:x} confirms entries that this one lacks")
                return Screening(_end_of_term(message.to, message.sender, message.term))
            case MessageType.READ_INDEX_RESP if not self._may_read(message, log):
                return Screening(None)
            case _ if self._abstains(message, log):
                return Screening(None)
        return Screening(message)

    def _screen_append(self, message: RaftMessage, log: RaftLog) -> Screening:
        if self._differs(message, log):
            self._diverge(message, log)
        if self._diverged_term != message.term:
            return Screening(message)
        # Without a hint, the leader goes back to the start of the log, which it has compacted.
        rejection = RaftMessage(
            MessageType.APP_RESP,
            to=message.sender,
            sender=message.to,
            term=message.term,
            index=message.index,
            reject=True,
        )
        return Screening(None, rejection)

    def _differs(self, append: RaftMessage, log: RaftLog) -> bool:
        if append.context and self._context(append) not in (b"", append.context):
            return True
        if _contradicts(log, append.index, append.log_term):
            return True
        known = append.entries[: max(0, log.last_index() - append.index)]
        return any(
            _contradicts(log, entry.index, entry.term) or _has_other_data(log, entry)
            for entry in known
        )

    def _diverge(self, message: RaftMessage, log: RaftLog) -> None:
        if self._diverged_term != message.term:
            self._diverged_term = message.term
            self._report(
                f"the log up to entry {log.committed} has diverged from that of the leader "
                f"{message.sender:x} in term {message.term}"
            )

    def _screen_heartbeat(self, message: RaftMessage, log: RaftLog) -> Screening:
        """A heartbeat's commit index is at most what this member has confirmed to the leader."""
        has_forgotten = message.commit > log.last_index()
        if has_forgotten:
            self._abstain(message, log)
        if has_forgotten or (message.commit and self._diverged_term == message.term):
            reply = _end_of_term(message.sender, message.to, message.term)
            return Screening(replace(message, commit=0), reply)
        if message.commit > log.committed and log.term(message.commit) != message.term:
            # A restored disk may have other entries there. Appends verify them, and commit too.
            return Screening(replace(message, commit=0))
        return Screening(message)

    def _abstain(self, heartbeat: RaftMessage, log: RaftLog) -> None:
        if self._abstention is None or self._abstention.term != heartbeat.term:
            self._report(
                f"the log ends at entry {log.last_index()}, although this member has confirmed "
                f"entry {heartbeat.commit}"
            )
        ticks = ABSTAIN_TIMEOUTS * self._election_ticks
        self._abstention = _Abstention(heartbeat.sender, heartbeat.term, ticks)

    def _abstains(self, message: RaftMessage, log: RaftLog) -> bool:
        """Return whether a message could elect a leader that lacks the forgotten entries."""
        abstention = self._abstention
        if abstention is None or log.last_id()[1] > abstention.term:
            return False
        if message.type in (MessageType.VOTE, MessageType.PRE_VOTE):
            return message.sender != abstention.leader and message.log_term <= abstention.term
        return message.type in (MessageType.PRE_VOTE_RESP, MessageType.TIMEOUT_NOW)

    def _may_read(self, response: RaftMessage, log: RaftLog) -> bool:
        """Return whether applying this log up to a read index gives the leader's state."""
        is_diverged = self._diverged_term == response.term
        return not is_diverged and not _contradicts(log, response.index, response.term)


def _confirms_too_much(response: RaftMessage, log: RaftLog) -> bool:
    return not response.reject and response.index > log.last_index()


def _contradicts(log: RaftLog, index: int, term: int) -> bool:
    """Return whether the log has committed an entry at `index` that is not of `term`."""
    if index > log.committed:
        return False
    own_term = log.term(index)
    if own_term is None:  # It is compacted, but terms never fall.
        return term > (log.term(log.first_index() - 1) or 0)
    return own_term != term


def _has_other_data(log: RaftLog, entry: RaftEntry) -> bool:
    if entry.index < log.first_index() or log.term(entry.index) != entry.term:
        return False
    return log.slice(entry.index, entry.index + 1, 0)[0].data != entry.data


def _end_of_term(leader: int, sender: int, term: int) -> RaftMessage:
    """Return a message that makes the leader of `term` step down."""
    return RaftMessage(MessageType.APP_RESP, to=leader, sender=sender, term=term + 1)
