"""What a Raft role returns: the things that must happen outside of it, as values.

A plain `RaftMessage` may be sent at once, and a `ReadState` answers one of this member's reads.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum, auto
from typing import TypeAlias

from holdfast.control.raft.messages import RaftMessage
from holdfast.control.raft.ready import ReadState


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


RaftEffect: TypeAlias = RaftMessage | SendAfterWrite | ReadState | RoleEvent | Redeliver | LogLine
RaftEffects: TypeAlias = Sequence[RaftEffect]
