"""The default storage engine: one member of a Raft group, which may be the only member.

It connects the components in `replicated`: `loader` opens the store, `proposals` queues commits,
the Raft driver replicates them, `machine` applies them and `maintenance` keeps the files small.

A failure that leaves the disk or the replicated state unknown is fatal and is never retried.
`until_failed` reports it to the owner, which must exit the process. A full disk is not fatal: the
member discards what is not durable, as after a crash, so Raft needs no special case for it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import structlog

from holdfast.control.migrations import old_stores
from holdfast.control.raft.errors import ProposalDroppedError, RaftPanic
from holdfast.control.raft.messages import HardState, RaftSnapshot
from holdfast.control.raft.shell.interfaces import (
    DriverConfig,
    LogFullError,
    MemberState,
    RaftTransport,
    RaftTuning,
    Randomness,
)
from holdfast.control.raft.shell.null_transport import NullTransport
from holdfast.control.store import epochs, formats, records
from holdfast.control.store.commands import (
    ANY,
    Change,
    Commit,
    CommitResult,
    Compact,
    Epoch,
    Key,
    StoreRow,
    StoreWrite,
    WriteRejection,
    limit_violation,
)
from holdfast.control.store.disk import Disk, FileDisk
from holdfast.control.store.engine import (
    CorruptStoreError,
    DiskFullError,
    EngineStatus,
    FatalStoreError,
    Listener,
    NotLeaderError,
    Reset,
    StoreError,
)
from holdfast.control.store.group_commit import add_all, join, split
from holdfast.control.store.replicated import queries, snapshot_tables
from holdfast.control.store.replicated.components import EngineComponents, RaftStats
from holdfast.control.store.replicated.loader import InitialState, OpenStore, open_store
from holdfast.control.store.replicated.members import MemberStatus, RaftMember
from holdfast.control.store.replicated.writer import LogRetention
from holdfast.control.store.state import reject_all
from holdfast.system.process import concurrency

MEMBER_BITS = 62
"""The size in bits of a randomly chosen Raft member ID."""
BARRIER_S = 5.0
"""How long a linearizable read waits for a leader to confirm its leadership."""
STOP_S = 2.0
"""How long shutdown waits for proposals in flight."""

log = structlog.get_logger()

LeadershipCallback = Callable[[MemberState], None]
"""A callback for changes of leader, role or term. It must not await or raise.

It is also called when this member has applied an entry of its own term and can act as leader
(`MemberState.leads`), and when this member is removed from the Raft group.
"""


@dataclass(frozen=True, slots=True)
class RaftEngineOptions:
    """The settings of a member, and the initial state of a new store."""

    member: int = 0
    """The member's Raft ID, or 0 for a random one."""
    voters: tuple[int, ...] | None = None
    """The initial voters. None means only this member; empty means joining an existing group."""
    tuning: RaftTuning = field(default_factory=RaftTuning)
    retention: LogRetention = field(default_factory=LogRetention)
    clock: Callable[[], float] | None = None
    """Returns Unix seconds. Without it, the member begins no `epochs`."""


class RaftEngine:
    """An `Engine` on a data directory. Call `start` first and `stop` last."""

    def __init__(
        self,
        location: Path | Disk,
        randomness: Randomness,
        *,
        cluster_id: str = "",
        options: RaftEngineOptions | None = None,
        transport: RaftTransport | None = None,
    ) -> None:
        """Create the engine on a data directory or `Disk`.

        A new store gets `cluster_id`. An existing store must have the same ID, unless `cluster_id`
        is the empty string. Without a `transport`, the member has no peers.
        """
        self.disk = FileDisk(location) if isinstance(location, Path) else location
        self.transport: RaftTransport = transport or NullTransport()
        self.timeout_factor: Callable[[], int] = lambda: 1
        """Returns the factor of the election timeout, as in `DriverConfig`."""
        self.contradiction_listeners: list[Callable[[str], None]] = []
        """Called with a sentence when this member's log contradicts a peer's."""
        self._lost_listeners: list[Callable[[int], None]] = []
        self._lost_revision = 0  # of the latest diverged state that a snapshot has replaced
        self._written_at = 0  # when the disk was last written before the start
        self._randomness = randomness
        self._cluster_id = cluster_id
        self._options = options or RaftEngineOptions()
        self._listeners: list[Listener] = []
        self._leadership_callbacks: list[LeadershipCallback] = []
        self._resets: list[Reset] = []
        self._components: EngineComponents | None = None
        self._was_leader = False
        self._failure: FatalStoreError | None = None
        self._failed = asyncio.Event()  # set once, together with _failure
        self._ready: asyncio.Future[None] | None = None  # resolved when a sole voter is leader

    async def start(self) -> None:
        """Open the store and join the group. A sole voter is the leader when this returns.

        Raises StoreError if another process uses the directory, and DiskFullError if the member
        cannot persist its own vote.
        """
        await self.disk.claim()
        try:
            self._written_at = int(self.disk.written_at())
            initial = self._initial_state() if self._cluster_id else None
            store = await open_store(
                self.disk, initial, self._cluster_id, old_stores.check_raft_store
            )
        except BaseException:
            self.disk.release()
            raise
        try:
            await self._notify_loaded(store)
            await self._begin(store)
        except BaseException:
            await self._close(store)
            raise
        log.info("store opened", path=self.disk.name, revision=self.revision)

    def _initial_state(self) -> InitialState:
        options = self._options
        member = options.member or self._randomness((1 << MEMBER_BITS) - 1) + 1
        voters = (member,) if options.voters is None else options.voters
        return InitialState(self._cluster_id, member, voters)

    async def _notify_loaded(self, store: OpenStore) -> None:
        """Pass every loaded object to the listeners as a change, oldest first."""
        for changes in queries.loaded_changes(store):
            self.notify(changes)
            await asyncio.sleep(0)

    async def _begin(self, store: OpenStore) -> None:
        """Build and start the components. A sole voter also waits until it is the leader."""
        driver_config = DriverConfig(
            store.member, self._randomness, self._options.tuning, lambda: self.timeout_factor()
        )
        await store.writer.run(snapshot_tables.abandon_incomplete)
        self._was_leader = False
        self._components = components = EngineComponents(
            self, store, driver_config, self._options.retention
        )
        self._ready = asyncio.get_running_loop().create_future() if components.alone else None
        await components.start()
        if self._ready:
            await self._ready

    def notify(self, changes: Sequence[Change]) -> None:
        """Pass changes to every listener. Only the engine's components call this."""
        for listener in self._listeners:
            listener(changes)

    async def stop(self) -> None:
        """Flush and close the store. This is safe to call twice, or without `start`."""
        components = self._components
        if components is None:
            return
        try:
            if not self._failure:
                components.proposals.reject_new(StoreError("the store is stopping"))
                await self._drain_and_hand_over(components)
                await components.halt()
        finally:
            await self._close(components.store)  # Its threads would keep the process from exiting.

    async def _drain_and_hand_over(self, components: EngineComponents) -> None:
        """Wait for proposals in flight, then transfer leadership."""
        try:
            async with concurrency.timeout(STOP_S):
                await components.proposals.finish()
        except TimeoutError:
            log.warning("stopping the store with commits in flight")
        # With undone=False, commits that were already proposed fail with an unknown outcome.
        components.proposals.close(StoreError("the store is stopping"), undone=False)
        await components.membership.hand_over()

    async def _close(self, store: OpenStore) -> None:
        components, self._components = self._components, None
        if components:
            await components.end()
        await store.reader.close()
        await store.writer.close()
        self.disk.release()

    async def guard(self, job: Callable[[], Awaitable[None]]) -> None:
        """Run one of the engine's tasks, treating any error as fatal."""
        try:
            await job()
        except Exception as error:
            self.failed(error)

    def failed(self, error: BaseException) -> None:
        """Fail the engine, because the state of the disk or of the group is unknown."""
        if self._failure or isinstance(error, asyncio.CancelledError):
            return
        if isinstance(error, FatalStoreError):
            self._failure = error
        elif isinstance(error, RaftPanic):
            self._failure = CorruptStoreError(f"{self.disk.name}: {error}")
        else:
            log.error("store task failed", exc_info=error)
            self._failure = FatalStoreError(f"the store failed ({error!r}): restart the process")
        log.error("store failed", error=str(self._failure))
        self._failed.set()
        self._settle_start(self._failure)
        if self._components:
            self._components.proposals.reject_new(self._failure)
            self._components.proposals.close(self._failure, undone=False)
            self._components.cancel()

    def state_changed(self, view: MemberState) -> None:
        """Start or stop proposing as leadership changes, and call the leadership callbacks."""
        components = self._components
        assert components
        if view.leads and not self._was_leader:
            self._begin_epoch(components)
            components.proposals.open()
            self._settle_start(None)
        elif self._was_leader and not view.leads:
            components.proposals.close(self._not_leader(components), undone=False)
        self._was_leader = view.leads
        for callback in self._leadership_callbacks:
            callback(view)

    def _begin_epoch(self, components: EngineComponents) -> None:
        """Propose an epoch ahead of the term's first write. Nothing has to wait for it."""
        if epoch := self._epoch_after(self.revision, self._written_at):
            with suppress(ProposalDroppedError):  # The leadership is being transferred already.
                components.driver.propose(records.encode([epoch]))

    def _epoch_after(self, revision: int, written_at: int) -> Epoch | None:
        """Return a new epoch, or None without a clock or before the cluster's first bootstrap."""
        if self._options.clock is None or formats.current(self.row) < formats.EPOCHS:
            return None
        now = self._options.clock()
        return Epoch(epochs.first_revision(revision, now, self._randomness), int(now), written_at)

    async def skip_past(self, revision: int) -> None:
        """Make sure that a revision above the latest is never assigned.

        Raises StoreError.
        """
        components = self._require_leader()
        if self.revision < revision <= epochs.REVISION_MAX:
            # An empty commit follows the term's own epoch, which usually skips the revision.
            await self.commit(Commit(b"", ()))
            if self.revision < revision and (epoch := self._epoch_after(revision, 0)):
                await components.proposals.add(epoch, 0, 64)

    def report_contradiction(self, description: str) -> None:
        """Handle a log that contradicts a peer's. Only the components call this."""
        log.warning("a control node's disk went back in time", why=description)
        for listener in self.contradiction_listeners:
            listener(description)

    def report_lost(self, revision: int) -> None:
        """Handle the replacement of a diverged state. Only the components call this."""
        log.warning("refilled from the leader", lost_revision=revision, revision=self.revision)
        self._lost_revision = revision
        for listener in self._lost_listeners:
            listener(revision)

    def observe_lost(self, listener: Callable[[int], None]) -> None:
        """Report the revision of each diverged state that is replaced, or was since the start."""
        self._lost_listeners.append(listener)
        if self._lost_revision:
            listener(self._lost_revision)

    def report_removed(self) -> None:
        """Handle a peer's report that this member was removed. Only the components call this."""
        log.warning("removed from the group")
        for callback in self._leadership_callbacks:
            callback(self.view)

    def disk_full(self, error: LogFullError) -> None:
        """Handle a full disk. On a sole voter, fail the proposals that did not reach the disk."""
        log.error("disk full", error=str(error))
        assert self._components
        full = DiskFullError(str(error))
        if self._components.alone:
            self._components.proposals.close(full, undone=True)
        self._settle_start(full)

    def _settle_start(self, error: StoreError | None) -> None:
        """End the wait in `start` for a sole voter's election, with `error` if there is one."""
        if self._ready is None or self._ready.done():
            return
        if error:
            self._ready.set_exception(error)
        else:
            self._ready.set_result(None)

    async def until_failed(self) -> None:
        """Wait until the engine fails, then raise its FatalStoreError. The owner must then exit."""
        await self._failed.wait()
        assert self._failure
        raise self._failure

    def listen(self, listener: Listener) -> None:
        """See Engine.listen."""
        self._listeners.append(listener)

    def on_reset(self, reset: Reset) -> None:
        """Add a callback for when a received snapshot replaces the whole state."""
        self._resets.append(reset)

    async def install(self, snapshot: RaftSnapshot, state: HardState) -> None:
        """Replace the whole state with a received snapshot. Only the components call this."""
        components = self._require_open()
        await components.local_member.receiver.install(snapshot, state, self._prepare_reset)
        components.configured()

    async def _prepare_reset(self, rows: Iterable[StoreRow]) -> Callable[[], None]:
        """Let each `on_reset` callback prepare for a snapshot's objects.

        Returns a function that switches all of them to the new state.
        """
        all_rows = list(rows)
        old_stores.check_snapshot(all_rows)
        switches = [await reset(all_rows) for reset in self._resets]

        def switch() -> None:
            for callback in switches:
                callback()

        return switch

    def watch(self, watch: LeadershipCallback) -> None:
        """Add `watch` as a callback for leadership changes. For object changes, use `listen`."""
        self._leadership_callbacks.append(watch)

    async def commit(self, commit: Commit) -> CommitResult:
        """See Engine.commit. Large batches are split into parts."""
        if limit_violation(commit):
            return CommitResult(tuple(reject_all(commit, WriteRejection.LIMIT)), self.revision)
        components = self._require_leader()
        return join(await add_all(components.proposals.add, split(commit)))

    async def compact(self, floor: int) -> None:
        """See Engine.compact."""
        await self._require_leader().proposals.add(Compact(floor), 0, 64)

    async def barrier(self) -> int:
        """See Engine.barrier. This uses ReadIndex, and raises StoreError if no leader confirms it.

        A sole voter needs no confirmation. It has applied every acknowledged commit, even while a
        full disk keeps it from leading.
        """
        components = self._require_open()
        if components.alone:
            return components.store.state.position.revision
        driver = components.driver
        try:
            async with concurrency.timeout(BARRIER_S):
                await driver.wait_applied(await driver.read_index())
        except TimeoutError:
            raise StoreError("no leader confirmed the read: try again, or read stale") from None
        return self.revision

    def rows(self, resource: str) -> list[StoreRow]:
        """See Engine.rows."""
        return self._store.state.rows(resource)

    def row(self, key: Key) -> StoreRow | None:
        """See Engine.row."""
        return self._store.state.row(key)

    async def page(
        self, resource: str, namespace: str, revision: int, after: Key | None, limit: int
    ) -> list[StoreRow]:
        """See Engine.page."""
        return await queries.read_page(self._store, (resource, namespace), revision, after, limit)

    async def history(self, after: int, limit: int) -> list[Change]:
        """See Engine.history."""
        return await queries.read_history(self._store, after, limit)

    @property
    def revision(self) -> int:
        """See Engine.revision."""
        return self._store.state.position.revision

    @property
    def view(self) -> MemberState:
        """This member's term, leader and role."""
        return self._require_open().driver.view

    @property
    def alone(self) -> bool:
        """Whether this member is the only voter."""
        return self._require_open().alone

    @property
    def term(self) -> int:
        """See Engine.term."""
        return self.view.term

    def status(self) -> EngineStatus:
        """See Engine.status."""
        components = self._require_open()
        return queries.status(components.store, components.driver.view, self.disk.file_bytes())

    def stats(self) -> RaftStats:
        """Return this member's numbers for /metrics. Any thread may call this."""
        return self._require_open().stats()

    @property
    def _store(self) -> OpenStore:
        return self._require_open().store

    def _require_open(self) -> EngineComponents:
        if self._components is None:
            raise StoreError("the store is not open")
        return self._components

    def _require_leader(self) -> EngineComponents:
        """Return the running components. Raise NotLeaderError unless leader or sole voter."""
        components = self._require_open()
        if not components.driver.view.leads:
            if not components.alone:
                raise self._not_leader(components)
            components.driver.resume()
        return components

    def _not_leader(self, components: EngineComponents) -> NotLeaderError:
        leader = components.driver.view.leader
        if not leader or leader == components.store.member:
            return NotLeaderError("no control node is the leader at the moment: try again")
        member = components.membership.known(leader)
        return NotLeaderError(f'control node "{member.name}" is the leader', member.endpoints)

    @property
    def member(self) -> int:
        """This member's id."""
        return self._store.member

    def members(self) -> list[MemberStatus]:
        """Return the group's members as this member knows them, sorted by ID."""
        return self._require_open().membership.statuses()

    async def announce(self, member: RaftMember) -> None:
        """Store a member's name and addresses. Raise NotLeaderError or StoreError on failure."""
        row = self.row(member.key)
        if row is None or row.value != member.encode():
            await self.commit(Commit(b"", (StoreWrite(member.key, member.encode(), ANY),)))

    async def add_member(self, member: RaftMember) -> None:
        """Add a member as a learner."""
        await self._require_leader().membership.add(member)

    async def promote_member(self, member: int) -> None:
        """Promote a learner that has caught up to a voter."""
        await self._require_leader().membership.promote(member)

    async def remove_member(self, member: int) -> None:
        """Remove a member permanently."""
        await self._require_leader().membership.remove(member)

    async def transfer(self, member: int) -> None:
        """Transfer leadership to a voter."""
        await self._require_leader().membership.transfer(member)
