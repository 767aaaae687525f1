"""The interfaces between the Raft driver and its log writer, state machine, transport and owner.

Production implements them with SQLite and gRPC, and the simulation with its own disk and network.
Both use the same driver.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple, Protocol

from holdfast.control.raft.core.limits import RaftLimits
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.messages import (
    ConfState,
    HardState,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)

if TYPE_CHECKING:
    from holdfast.api.release import Release

Randomness = Callable[[int], int]
"""A function that returns a random number in [0, n)."""


class LogFullError(Exception):
    """The disk is full and none of the batch was written. A later batch may succeed."""


@dataclass(slots=True)
class LogBatch:
    """The data that one transaction persists."""

    hard_state: HardState | None = None
    entries: list[RaftEntry] = field(default_factory=list)
    """Consecutive entries, which overwrite the log from their first index on."""
    snapshot: RaftSnapshot | None = None
    """Replaces the whole log, before `entries` are appended."""
    replies: list[RaftMessage] = field(default_factory=list)
    """Messages to send once the batch is durable."""
    number: int = 0
    """The number of the core's last write in the batch, or 0 if none has a number."""

    @property
    def is_awaited(self) -> bool:
        """Whether anything waits for it, as in `WriteLog`."""
        return bool(self.number or self.replies)


class RaftLogWriter(Protocol):
    """Persists batches and keeps the core's `LogStorage` in sync with them."""

    @property
    def lagging(self) -> bool:
        """Whether the state machine has applied changes that are not on disk yet."""

    async def write(self, batch: LogBatch) -> None:
        """Write a batch, and the state machine's changes that are not on disk yet.

        On return, all of it is durable and visible in `LogStorage`, and any snapshot is installed
        in the state machine. LogFullError means that nothing was written. Any other error is fatal.
        """


class RaftStateMachine(Protocol):
    """The replicated state machine."""

    @property
    def applied(self) -> int:
        """The index of the last applied entry."""

    async def apply(self, entry: RaftEntry) -> None:
        """Apply a committed NORMAL entry. This may yield to the event loop."""

    def configure(self, entry: RaftEntry, conf: ConfState) -> None:
        """Apply a committed configuration change. `conf` is the resulting configuration."""


class LocalMember(Protocol):
    """The local member, as its transport sees it."""

    @property
    def cluster_id(self) -> str: ...

    @property
    def member(self) -> int:
        """The member's Raft ID."""

    def admits(self, member: int) -> bool:
        """Return whether to accept messages from `member`: it is not known to have been removed.

        Unknown members are accepted, because a lagging member must accept leaders that joined after
        the end of its log.
        """

    def check_release(self, member: int, release: Release) -> str:
        """Check the Holdfast release (version and storage format) of a peer that opens a stream.

        Return the reason why that release is incompatible, or an empty string if it is compatible.
        """

    def receive(self, message: RaftMessage) -> None:
        """Deliver a peer's message. The transport has verified its `sender`."""

    def unreachable(self, member: int) -> None:
        """Report that messages to this peer were dropped."""

    def connection_refused(self, member: int) -> None:
        """Report that this peer's streams broke and it refuses connections."""

    def report_removed(self) -> None:
        """Report that, according to a peer, this member was removed from the group.

        The member's own log may never show this, because a removed member receives no more entries.
        """

    def snapshot_sent(self, member: int, done: bool) -> None:
        """Report the end of a snapshot transfer to this peer. `done` is whether it succeeded.

        Call this for every snapshot.
        """

    def read_snapshot(self, message: RaftMessage) -> AsyncIterator[bytes]:
        """Return the data of a SNAP message in chunks. This can raise `SnapshotLostError`."""

    async def receive_snapshot(self, message: RaftMessage, pieces: AsyncIterator[bytes]) -> None:
        """Receive a SNAP message and its data. Raise `SnapshotLostError` if it is not accepted."""


class SnapshotLostError(Exception):
    """A snapshot could not be sent or received. The leader retries."""


class RaftTransport(Protocol):
    """Sends messages to peers without blocking or raising.

    Messages that cannot be sent are dropped, and the peer is reported as unreachable.
    """

    async def attach(self, local_member: LocalMember) -> None:
        """Start sending and receiving messages for this member."""

    async def detach(self) -> None:
        """Stop sending and receiving messages."""

    def peers(self, addresses: Mapping[int, str]) -> None:
        """Set the other members and their addresses. An empty address is not known yet."""

    def send(self, messages: Sequence[RaftMessage]) -> None:
        """Send each message to its `to`. Messages to the same peer stay in order."""

    def send_snapshot(self, message: RaftMessage) -> None:
        """Send a SNAP message with its data, and report the result to the local member."""


class MemberState(NamedTuple):
    """A member's term, leader and role."""

    term: int
    leader: int
    role: RaftRole
    leads: bool
    """Whether the member is the leader and has applied an entry of its own term."""


class RaftObserver(Protocol):
    """Callbacks to the driver's owner. They must not await or raise."""

    def state_changed(self, view: MemberState) -> None:
        """Handle a change of the member's term, leader, role or `leads` flag to those in `view`."""

    def disk_full(self, error: LogFullError) -> None:
        """Handle a full disk. The member has discarded its non-durable state and stepped down."""

    def failed(self, error: BaseException) -> None:
        """Handle a fatal error in the core. The process must exit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftTuning(RaftLimits):
    """The limits of the core, and the timing and limits of its driver."""

    tick_s: float = 0.02
    batch_bytes: int = 4 << 20
    """The size limit of one batch, which always includes at least one `WriteLog`."""
    inbox: int = 4_096
    """The limit on received messages that wait to be stepped. Further messages are dropped."""
    early_election_delay_s: float = 0.15
    """The upper bound of the random delay before campaigning, once the leader's process exits."""


@dataclass(frozen=True, slots=True)
class DriverConfig:
    """The member ID, source of randomness and tuning of one driver."""

    member: int
    randomness: Randomness
    tuning: RaftTuning = RaftTuning()
    timeout_factor: Callable[[], int] = lambda: 1
    """Returns by how much the election timeout and the heartbeat interval are longer at present.

    The factor applies only while the member knows a leader.
    """
