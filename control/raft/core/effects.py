"""What the Raft core returns: the things that must happen outside of it, as values.

A role returns `RaftEffects` to `Raft`, which performs those that concern only the member. It
collects the others, and hands them to the shell as `ShellEffect`s. In both, a plain `RaftMessage`
is to be sent at once.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum, auto
from typing import TypeAlias

from holdfast.control.raft.messages import HardState, RaftEntry, RaftMessage, RaftSnapshot


class RoleEvent(StrEnum):
    """A reason why a role ends. `raft.TRANSITIONS` says which role follows."""

    ELECTION_BECAME_DUE = auto()
    LEADERSHIP_OFFERED = auto()
    ELECTION_WON = auto()
    ELECTION_LOST = auto()
    LEADER_APPEARED = auto()
    TERM_ENDED = auto()
    QUORUM_LOST = auto()
    REMOVED_AS_VOTER = auto()


@dataclass(slots=True)
class SendAfterWrite:
    """Send a message once the present term, vote and log are durable (dissertation 3.8).

    Every message that promises something about them goes this way.
    """

    message: RaftMessage


@dataclass(slots=True)
class Redeliver:
    """Give a received message to the role that has just begun."""

    message: RaftMessage


@dataclass(slots=True)
class LogLine:
    """Log a sentence whose subject is this member."""

    predicate: str


@dataclass(slots=True)
class ReadConfirmed:
    """A read of this member may be served once `index` is applied."""

    index: int
    context: bytes
    """What identified the read in `Raft.read_index`."""


@dataclass(slots=True)
class WriteLog:
    """Make all of this durable, then call `Raft.on_written` and send the replies.

    Writes must finish in order, and none may be dropped. Several may share a transaction.
    """

    number: int = 0
    """The number to report, or 0 if the log, the term and the vote are unchanged."""
    hard_state: HardState | None = None
    """The term, vote and commit index, if one of them has changed."""
    snapshot: RaftSnapshot | None = None
    """Replaces the stored log and the state machine, before `entries` are written."""
    entries: Sequence[RaftEntry] = ()
    """Consecutive entries, which overwrite the log from their first index on."""
    replies: Sequence[RaftMessage] = ()
    """Messages that promise something about this write or an earlier one."""

    @property
    def is_awaited(self) -> bool:
        """Whether anything waits for it. If not, it has only a commit index, which may be lost."""
        return bool(self.number or self.replies)


@dataclass(slots=True)
class ApplyEntries:
    """Apply entries to the state machine, then call `Raft.on_applied` with the last index.

    Batches must be applied in order, and none may be dropped. A snapshot may overtake them: see
    `Raft.apply_floor`.
    """

    entries: Sequence[RaftEntry]
    """At least one entry. All are committed, and durable on this member."""


RaftEffect: TypeAlias = (
    RaftMessage | SendAfterWrite | ReadConfirmed | RoleEvent | Redeliver | LogLine
)
RaftEffects: TypeAlias = Sequence[RaftEffect]
ShellEffect: TypeAlias = RaftMessage | WriteLog | ApplyEntries | ReadConfirmed
