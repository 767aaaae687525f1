"""Connect the Raft transport to this member's driver, membership, and snapshot sender and receiver.

The transport calls these methods for the messages, snapshots and failures of peers. Their `member`
argument is the peer's Raft ID.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable

import structlog

from holdfast.api.release import Release
from holdfast.control.raft.messages import RaftMessage
from holdfast.control.raft.shell.driver import RaftDriver
from holdfast.control.store.replicated.loader import OpenStore
from holdfast.control.store.replicated.members import RaftMembership
from holdfast.control.store.replicated.snapshot_receiver import SnapshotReceiver
from holdfast.control.store.replicated.snapshot_sender import SnapshotSender

log = structlog.get_logger()


class StoreMember:
    """The transport's view of an open store. It implements `raft.shell.interfaces.LocalMember`.

    `begin` runs a coroutine as one of the storage engine's tasks, and `failed` reports a fatal
    error. `lost` gets the revision of a diverged state that a snapshot has replaced.
    """

    def __init__(
        self,
        store: OpenStore,
        driver: RaftDriver,
        membership: RaftMembership,
        begin: Callable[..., object],
        failed: Callable[[BaseException], None],
        lost: Callable[[int], None] = lambda _revision: None,
    ) -> None:
        self.sender = SnapshotSender(store, begin)
        self.receiver = SnapshotReceiver(
            store, driver.deliver_snapshot, failed, driver.needs_snapshot, lost
        )
        self.cluster_id = store.write_behind.saved_meta.cluster_id
        self.member = store.member
        self._driver = driver
        self._membership = membership
        self._begin = begin
        self._sent: dict[int, int] = {}  # by peer: the index of the snapshot in flight

    def admits(self, member: int) -> bool:
        """Return whether a peer may connect: it is another member, and it was not removed."""
        return member != self.member and not self._membership.removed(member)

    def check_release(self, member: int, release: Release) -> str:
        """Record the peer's Holdfast release. Return why it is incompatible, or an empty string."""
        return self._membership.check_release(member, release)

    def receive(self, message: RaftMessage) -> None:
        """Pass a peer's message to the Raft driver."""
        self._driver.receive(message)

    def unreachable(self, member: int) -> None:
        """Report that a message to the peer could not be delivered."""
        self._driver.unreachable(member)

    def connection_refused(self, member: int) -> None:
        """Report that the peer refused the connection."""
        self._driver.connection_refused(member)

    def report_removed(self) -> None:
        """Record a peer's report that this member was removed from the Raft group."""
        self._membership.mark_removed()

    def snapshot_sent(self, member: int, done: bool) -> None:
        """Report the end of a snapshot transfer to the peer. `done` is whether it succeeded."""
        self._driver.snapshot_sent(member, done)
        index = self._sent.pop(member, None)
        if index is not None:
            self._begin(lambda: self.sender.release(index))

    def read_snapshot(self, message: RaftMessage) -> AsyncIterator[bytes]:
        """Return the chunks of the snapshot that an outgoing message announces."""
        assert message.snapshot
        self._sent[message.to] = message.snapshot.index
        log.info("sending a snapshot", to=f"{message.to:x}", index=message.snapshot.index)
        return self.sender.read(message)

    async def receive_snapshot(self, message: RaftMessage, pieces: AsyncIterator[bytes]) -> None:
        """Receive, verify and stage a snapshot from its chunks."""
        await self.receiver.take(message, pieces, lambda: self._driver.awaits_snapshot)
