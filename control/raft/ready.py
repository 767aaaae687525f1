"""The outputs of a Raft node: a batch of work (`Ready`) and the node's status.

Process a `Ready` in this order: persist `hard_state`, `entries` and `snapshot`, send `messages`,
apply `committed_entries`, then call `advance()`.

In asynchronous mode `messages` can be sent immediately, because those that must wait for the disk
are carried as `responses` of the STORAGE_APPEND message. There is no `advance()`, and the fields to
persist and apply only repeat the contents of the STORAGE_APPEND and STORAGE_APPLY messages.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum, auto
from typing import TYPE_CHECKING, NamedTuple

from holdfast.control.raft.messages import HardState, RaftEntry, RaftMessage, RaftSnapshot

if TYPE_CHECKING:
    from holdfast.control.raft.progress import Progress, TrackerConfig


class RaftRole(StrEnum):
    """A node's role in its current term."""

    FOLLOWER = auto()
    CANDIDATE = auto()
    LEADER = auto()
    PRE_CANDIDATE = auto()


class SoftState(NamedTuple):
    """Volatile state: the known leader (NONE if there is none) and this node's role."""

    leader: int
    role: RaftRole


class ReadState(NamedTuple):
    """The result of a ReadIndex request.

    The read identified by `context` can run once `index` is applied.
    """

    index: int  # type: ignore[assignment] # tuple.index is not used
    context: bytes


class Ready(NamedTuple):
    """One batch of work. A field is None or empty if there is no work of its kind."""

    soft_state: SoftState | None
    """The new soft state, if it has changed. It does not need to be stored."""
    hard_state: HardState | None
    """The new hard state, if it has changed. Persist it before sending `messages`."""
    read_states: Sequence[ReadState]
    entries: Sequence[RaftEntry]
    """Entries to persist before sending `messages`."""
    snapshot: RaftSnapshot | None
    """A snapshot to persist, which replaces the log."""
    committed_entries: Sequence[RaftEntry]
    """Entries to apply to the state machine."""
    messages: Sequence[RaftMessage]
    must_sync: bool  # the term, vote or log changed, so the write must be synced


class RaftStatus(NamedTuple):
    """A copy of a node's state. `progress` is filled only on the leader."""

    id: int
    hard_state: HardState
    soft_state: SoftState
    applied: int
    transferee: int  # the target of a leadership transfer, or NONE
    config: "TrackerConfig"
    progress: "Mapping[int, Progress]"
