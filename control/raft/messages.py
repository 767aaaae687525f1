"""Data types of the Raft core: entries, states, snapshots and messages.

Immutable values are NamedTuples, which are cheap and compare by content. `RaftMessage` is a slotted
dataclass, which is faster to create. A message is never modified after it leaves the core;
forwarding creates a new one. Entries are never copied: the log, messages and the state machine
share the same tuple.

An entry's size is that of a protobuf message with its four fields, however the transport or disk
encodes it. The configuration change types of the `changes` module are re-exported here.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum, StrEnum, auto
from typing import Final, NamedTuple

from holdfast.control.raft.changes import (
    ConfChange,
    ConfChangeSingle,
    ConfChangeTransition,
    ConfChangeType,
    ConfChangeV2,
)

__all__ = [
    "NONE",
    "NO_LIMIT",
    "ConfChange",
    "ConfChangeSingle",
    "ConfChangeTransition",
    "ConfChangeType",
    "ConfChangeV2",
    "ConfState",
    "EntryType",
    "HardState",
    "MessageType",
    "RaftEntry",
    "RaftMessage",
    "RaftSnapshot",
    "decode_conf_change",
    "encode_conf_change",
    "entries_size",
    "limit_size",
    "payload_size",
]

NONE: Final = 0  # the ID that means "no leader" or "no vote"
NO_LIMIT: Final = 2**64 - 1
"""The value of a byte limit that never applies."""


class EntryType(IntEnum):
    """The type of an entry's data. The numeric values are stored in the log."""

    NORMAL = 0
    CONF_CHANGE = 1  # data: ConfChange
    CONF_CHANGE_V2 = 2  # data is a ConfChangeV2; empty data leaves the joint configuration


def _varint_size(number: int) -> int:
    return (number.bit_length() + 6) // 7 or 1


class RaftEntry(NamedTuple):
    """One log entry. The leader that appends it sets `index` and `term`."""

    index: int = 0  # type: ignore[assignment] # tuple.index is not used
    term: int = 0
    type: EntryType = EntryType.NORMAL
    data: bytes = b""

    @property
    def size(self) -> int:
        """The encoded size in bytes.

        The limits on message size and on entries being applied use it. Those on uncommitted and
        inflight data use `payload_size`.
        """
        size = 2 + _varint_size(self.index) + _varint_size(self.term)
        if self.type:
            size += 2
        if self.data:
            size += 1 + _varint_size(len(self.data)) + len(self.data)
        return size


def entries_size(entries: Iterable[RaftEntry]) -> int:
    """Return the total encoded size of `entries` in bytes."""
    return sum([entry.size for entry in entries])


def payload_size(entries: Iterable[RaftEntry]) -> int:
    """Return the total data size of `entries` in bytes. An empty entry counts as zero."""
    return sum([len(entry.data) for entry in entries])


def limit_size(entries: Iterable[RaftEntry], max_bytes: int) -> Sequence[RaftEntry]:
    """Return the longest prefix whose encoded size fits in `max_bytes`, but at least one entry."""
    if max_bytes >= NO_LIMIT:
        return list(entries)
    taken: list[RaftEntry] = []
    for entry in entries:
        max_bytes -= entry.size
        if max_bytes < 0 and taken:
            break
        taken.append(entry)
    return taken


class HardState(NamedTuple):
    """The state besides the log that must survive a restart. All zeros means never written."""

    term: int = 0
    vote: int = NONE
    commit: int = 0


class ConfState(NamedTuple):
    """A configuration as stored with a snapshot. Every tuple of IDs is sorted."""

    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    voters_outgoing: tuple[int, ...] = ()
    """Non-empty only in a joint configuration."""
    learners_next: tuple[int, ...] = ()
    """Outgoing voters that become learners when the joint configuration is left."""
    auto_leave: bool = False


class RaftSnapshot(NamedTuple):
    """The state machine's state after `index`. An index of 0 means no snapshot."""

    index: int = 0  # type: ignore[assignment] # tuple.index is not used
    term: int = 0
    conf_state: ConfState = ConfState()
    data: bytes = b""


class MessageType(StrEnum):
    """The type of a message between members."""

    APP = auto()
    """Append entries to a follower's log (AppendEntries)."""
    APP_RESP = auto()
    VOTE = auto()
    VOTE_RESP = auto()
    PRE_VOTE = auto()
    PRE_VOTE_RESP = auto()
    SNAP = auto()
    """Install a snapshot on a follower."""
    HEARTBEAT = auto()
    HEARTBEAT_RESP = auto()
    TRANSFER_LEADER = auto()
    TIMEOUT_NOW = auto()
    """Tell the target of a leadership transfer to campaign immediately."""
    READ_INDEX = auto()
    READ_INDEX_RESP = auto()


@dataclass(slots=True)
class RaftMessage:
    """A Raft message. Fields that a type does not use keep their defaults.

    - APP: `entries` follow the entry identified by (`log_term`, `index`).
    - APP_RESP with `reject`: `index` is the rejected index, and (`log_term`, `reject_hint`) is a
      guess at where the logs match.
    """

    type: MessageType
    to: int = NONE
    sender: int = NONE
    term: int = 0
    log_term: int = 0
    index: int = 0
    entries: Sequence[RaftEntry] = ()
    commit: int = 0
    snapshot: RaftSnapshot | None = None
    reject: bool = False
    reject_hint: int = 0
    context: bytes = b""


def encode_conf_change(change: ConfChange | ConfChangeV2) -> RaftEntry:
    """Return the entry that proposes `change`, with index and term unset."""
    if isinstance(change, ConfChange):
        return RaftEntry(type=EntryType.CONF_CHANGE, data=change.encode())
    return RaftEntry(type=EntryType.CONF_CHANGE_V2, data=change.encode())


def decode_conf_change(entry: RaftEntry) -> ConfChange | ConfChangeV2 | None:
    """Return the configuration change in `entry`, or None for a normal entry.

    Raises:
        ValueError: The entry's data is malformed.
    """
    if entry.type == EntryType.CONF_CHANGE:
        return ConfChange.decode(entry.data)
    if entry.type == EntryType.CONF_CHANGE_V2:
        return ConfChangeV2.decode(entry.data)
    return None
