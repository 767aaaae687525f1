"""Run one Raft member on asyncio: give the core its inputs, and perform its effects.

The core is the Raft state machine without I/O (`Raft`), and to step it is to give it a message.
The driver's owner runs the three `jobs` as tasks:

- The step loop steps received messages, then ticks at most once, however late the tick is.
- The write loop persists batches, and only then sends their replies.
- The apply loop feeds committed entries to the state machine.

Any code that steps the core routes its effects immediately. An error in any task is fatal, and the
owner must exit the process. When the disk is full, the driver discards all state that is not
durable, as if the process had crashed and restarted. It does the same when a snapshot replaces a
log that has diverged from the leader's, which the guard in `divergence` finds.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.core.replica import Replica
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import (
    NONE,
    ConfChange,
    ConfChangeV2,
    EntryType,
    HardState,
    RaftEntry,
    RaftMessage,
    decode_conf_change,
)
from holdfast.control.raft.shell.appends import AppendQueue
from holdfast.control.raft.shell.divergence import LogGuard
from holdfast.control.raft.shell.interfaces import (
    DriverConfig,
    LogBatch,
    LogFullError,
    MemberState,
    RaftLogWriter,
    RaftObserver,
    RaftStateMachine,
    RaftTransport,
)
from holdfast.control.raft.shell.reads import ReadIndexBatcher
from holdfast.control.raft.shell.retention import compactable_index
from holdfast.control.raft.shell.router import EffectRouter
from holdfast.control.raft.shell.timers import EarlyElection, TickTimer
from holdfast.control.raft.shell.waiters import RaftWaiters
from holdfast.control.raft.storage import LogStorage
from holdfast.control.timeslice import STORE_SLICE_S
from holdfast.system.process import concurrency

IDLE_FLUSH_S = 0.02
"""How long applied changes that are not on disk wait for a log write to share a transaction with.

After this time they are written in a transaction of their own.
"""
SOLE_TICK_INTERVALS = 10
"""How many tick intervals pass between the ticks of a leader without peers.

It has no heartbeats to send and no election to time, and each wake-up costs an idle machine CPU.
"""
FULL_RETRY_S = 1.0
"""The retry interval for writes on a full disk. A client request triggers a retry immediately."""


class RaftDriver:
    """Runs one member of a Raft group. Call `start` before running the jobs.

    `view` is the member's latest term, leader and role. `setup` is the driver's configuration.
    """

    def __init__(
        self,
        setup: DriverConfig,
        log: LogStorage,
        writer: RaftLogWriter,
        machine: RaftStateMachine,
        transport: RaftTransport,
        observer: RaftObserver,
        guard: LogGuard | None = None,
    ) -> None:
        self.view = MemberState(0, NONE, RaftRole.FOLLOWER, False)
        self._setup = setup
        self._log = log
        self._writer = writer
        self._machine = machine
        self._transport = transport
        self._observer = observer
        self._guard = guard or LogGuard(
            setup.tuning.election_ticks, lambda _index, _term: None, lambda _description: None
        )
        self._refill: RaftMessage | None = None  # the snapshot that is to replace a diverged log
        self._raft = self._new_core()
        self._inbox: deque[RaftMessage] = deque()
        self._wake = asyncio.Event()  # wakes the step loop for a message or a tick
        self._waiters = RaftWaiters()
        self._reads = ReadIndexBatcher(
            setup.member, lambda context: self._raft.read_index(context), setup.randomness
        )
        self._router = EffectRouter(transport, self._guard, self._reads, self._new_appends())
        self._early_election = EarlyElection(setup, observer, self._campaign_early)
        self._flush_s = IDLE_FLUSH_S
        self._paused = False  # the disk is full or is being refilled, so nothing is stepped
        self._led_term = 0  # the last term in which this node led and applied an entry of that term
        self._halted = False  # nothing more is stepped; the write and apply loops drain and exit
        self._ended = False  # the write loop has exited

    def start(self) -> None:
        """Start the member. A sole voter campaigns immediately."""
        self._campaign_if_alone()
        self._route_effects()

    def halt(self) -> None:
        """Stop stepping. The jobs finish their work, flush and exit."""
        self._halted = True
        self._wake.set()
        self._router.to_write.set()

    @property
    def jobs(self) -> tuple[Callable[[], Awaitable[None]], ...]:
        """The coroutine functions that the owner must run as tasks until they return."""
        return self.step_loop, self.write_loop, self.apply_loop

    @property
    def acknowledged(self) -> int:
        """The applied index as known to the core.

        The core may still read later entries, even if the state machine has applied them.
        """
        return self._raft.log.applied

    @property
    def committed(self) -> int:
        """The highest index that is known to be committed."""
        return self._raft.log.committed

    def compactable_index(self) -> int:
        """Return the index up to which no active peer needs the log."""
        return compactable_index(self._raft)

    @property
    def replicas(self) -> Mapping[int, Replica]:
        """What this member knows about each member's log. It is empty unless this one leads."""
        return self._raft.replicas

    def receive(self, message: RaftMessage) -> None:
        """Queue a message from a peer. Drop it if the inbox is full."""
        if len(self._inbox) < self._setup.tuning.inbox:
            self._inbox.append(message)
            self._wake.set()

    @property
    def awaits_snapshot(self) -> bool:
        """Whether a snapshot has been accepted but is not installed yet."""
        return self._refill is not None or self._raft.log.unstable.snapshot is not None

    def needs_snapshot(self, message: RaftMessage) -> bool:
        """Return whether the log has diverged, so that this SNAP message must replace it."""
        raft = self._raft
        return self._guard.needs_snapshot(message, raft.log, raft.term)

    def deliver_snapshot(self, message: RaftMessage) -> bool:
        """Step a SNAP message whose data has arrived. Return whether it will be installed."""
        if self._paused or self._halted:
            return False
        if self.needs_snapshot(message):
            self._refill, self._paused = message, True
            self._router.to_write.set()
            return True
        was_awaiting = self.awaits_snapshot
        self._raft.receive(message)
        accepted = self.awaits_snapshot and not was_awaiting
        self._route_effects()
        return accepted

    def propose(self, data: bytes) -> tuple[int, int]:
        """Append `data` to the leader's log, and return the entry's index and term.

        Another leader's entry may replace it before that index is applied.

        Raises:
            ProposalDroppedError: This node is not the leader, leadership is being transferred, or
                too much is uncommitted.
        """
        if self._paused or self._raft.role is not RaftRole.LEADER:
            raise ProposalDroppedError
        self._raft.propose(data)
        return self._finish_proposal()

    def propose_change(self, change: ConfChange | ConfChangeV2) -> tuple[int, int]:
        """Propose a configuration change, as `propose` does.

        If another change is in progress, the entry at the returned index has type NORMAL.
        """
        if self._paused or self._raft.role is not RaftRole.LEADER:
            raise ProposalDroppedError
        self._raft.propose_change(change)
        return self._finish_proposal()

    def _finish_proposal(self) -> tuple[int, int]:
        """Route the core's effects after a proposal, and return the new entry's index and term."""
        raft = self._raft
        position = raft.log.last_index(), raft.term
        self._route_effects()
        return position

    async def read_index(self) -> int:
        """Return an index that covers every write acknowledged before this call, on any member.

        This waits forever if there is no leader, so the caller must set a timeout.
        """
        reader: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._reads.add(reader)
        self._route_effects()
        return await reader

    async def wait_applied(self, index: int) -> None:
        """Wait until this index is applied."""
        await self._waiters.wait_applied(index, lambda: self._machine.applied)

    async def wait_for_state(self, predicate: Callable[[MemberState], bool]) -> None:
        """Wait until the member's state satisfies the predicate."""
        await self._waiters.wait_for_state(predicate, lambda: self.view)

    def transfer(self, member: int) -> None:
        """Start a leadership transfer. Success shows as a state change; failure is not reported."""
        self._raft.transfer_leader(member)
        self._route_effects()

    def unreachable(self, member: int) -> None:
        """Report that messages to this peer were dropped."""
        self._raft.on_unreachable(member)

    def snapshot_sent(self, member: int, done: bool) -> None:
        """Report the result of sending a snapshot to this peer. `done` is whether it succeeded."""
        self._raft.on_snapshot_ended(member, done)
        self._route_effects()

    def connection_refused(self, member: int) -> None:
        """Report that this peer refuses connections, which means that its process has exited.

        If it was the leader, start an election after a short random delay.
        """
        if self._paused or member != self.view.leader or self.view.role is RaftRole.LEADER:
            return
        self._raft.forget_leader()
        self._route_effects()
        self._early_election.begin(self._raft)

    def resume(self) -> None:
        """Resume immediately if the member was paused by a full disk."""
        if self._paused and self._refill is None and self._router.applied.is_set():
            self._resume_with_new_core()

    def _campaign_early(self, raft: Raft) -> bool:
        """Campaign early if `raft` is still in use and has no leader. Return False otherwise."""
        if raft is not self._raft or self._paused or self._halted or self.view.leader != NONE:
            return False
        if self.view.role in (RaftRole.FOLLOWER, RaftRole.PRE_CANDIDATE):
            raft.campaign()
            self._route_effects()
        return True

    async def step_loop(self) -> None:
        """Step received messages and tick, until halted."""
        loop = asyncio.get_running_loop()
        timer = TickTimer(self._setup.tuning.tick_s, self._wake)
        try:
            while not self._halted:
                await self._wake.wait()
                self._wake.clear()
                self._drain_inbox(loop.time)
                if timer.due:
                    self._tick(is_late=timer.is_late)
                    timer.reschedule(self._tick_intervals())
                self._route_effects()
                if self._inbox:
                    self._wake.set()
                    await asyncio.sleep(0)
        finally:
            timer.cancel()

    def _drain_inbox(self, now: Callable[[], float]) -> None:
        until = now() + STORE_SLICE_S
        while self._inbox and now() < until:
            message = self._inbox.popleft()
            if not self._paused:
                self._step_screened(message)

    def _step_screened(self, message: RaftMessage) -> None:
        raft = self._raft
        screened, reply = self._guard.screen(
            message, raft.log, raft.term, leads=raft.role is RaftRole.LEADER
        )
        if screened is not None:
            self._raft.receive(screened)
        if reply is not None:
            self._transport.send([reply])

    def _tick_intervals(self) -> int:
        """Return the number of intervals until the next tick. Elections are never slowed down."""
        if self.view.leads and len(self._raft.state.members) == 1:
            return SOLE_TICK_INTERVALS
        return 1 if self.view.leader == NONE else self._setup.timeout_factor()

    def _tick(self, *, is_late: bool) -> None:
        if self._paused:
            return
        self._raft.tick()
        self._reads.tick()
        self._guard.tick()
        if is_late and self._raft.heartbeat_elapsed:
            # A busy leader misses ticks, but its followers do not, and they would depose it.
            self._raft.send_heartbeats()

    def _route_effects(self) -> None:
        """Route all pending effects of the core. An error here is fatal, whatever the caller."""
        try:
            raft = self._raft
            while raft.has_effects():
                self._router.route(raft.take_effects())
            self._publish_state()
        except BaseException as error:
            self._observer.failed(error)
            raise

    def _publish_state(self) -> None:
        """Notify waiters and the observer if the member's state has changed."""
        raft = self._raft
        is_leader = raft.role is RaftRole.LEADER and self._led_term == raft.term
        view = MemberState(raft.term, raft.leader, raft.role, is_leader)
        if view != self.view:
            self.view = view
            self._waiters.notify_state_changed()
            self._observer.state_changed(view)

    async def write_loop(self) -> None:
        """Persist batches, one transaction each, until halted."""
        while not self._ended:
            await self._wait_for_work()
            if self._refill is not None:
                await self._replace_log(self._refill)
                continue
            batch = self._router.appends.take()
            if batch.snapshot:
                await self._router.applied.wait()
            raft = self._raft
            try:
                await self._writer.write(batch)
            except LogFullError as error:
                await self._on_disk_full(batch, error)
                continue
            self._flush_s = IDLE_FLUSH_S
            if batch.snapshot:
                self._notify_applied()
            if raft is self._raft:
                self._finish_write(batch)
            self._end_if_drained()

    async def _replace_log(self, message: RaftMessage) -> None:
        """Install a snapshot over a diverged log, and go on with a new core."""
        await self._router.applied.wait()
        assert message.snapshot
        raft = self._raft
        vote = raft.vote if raft.term == message.term else NONE
        state = HardState(message.term, vote, message.snapshot.index)
        with suppress(LogFullError):  # The leader sends another snapshot.
            await self._writer.write(LogBatch(state, snapshot=message.snapshot))
            self._guard.refilled()
        self._refill, self._led_term = None, 0
        self._router.appends = self._new_appends()
        self._resume_with_new_core()
        self._notify_applied()

    def _end_if_drained(self) -> None:
        if self._halted and self._router.applied.is_set() and not self._router.appends.urgent:
            self._ended = not self._writer.lagging
            self._router.to_apply.set()

    async def _on_disk_full(self, batch: LogBatch, error: LogFullError) -> None:
        self._flush_s = FULL_RETRY_S
        if batch.is_awaited:
            await self._pause_and_reset(error)
        if self._halted:  # applied changes that are not on disk are replayed after a restart
            self._ended = True
            self._router.to_apply.set()

    async def _wait_for_work(self) -> None:
        """Wait until a write is urgent, or applied changes have waited for the flush interval."""
        while not self._router.appends.urgent and self._refill is None:
            self._router.to_write.clear()
            if self._halted and self._router.applied.is_set():
                return
            if not self._writer.lagging and not self._paused:
                await self._router.to_write.wait()
                continue
            try:
                async with concurrency.timeout(self._flush_s):
                    await self._router.to_write.wait()
            except TimeoutError:
                if self._paused:
                    self.resume()
                return

    async def apply_loop(self) -> None:
        """Apply committed entries to the state machine, until halted."""
        while not self._ended:
            while self._router.applies:
                batch, raft = self._router.applies.popleft(), self._raft
                for entry in batch.entries:
                    await self._apply_entry(entry)
                self._notify_applied()
                if raft is self._raft and not self._paused:
                    raft.on_applied(batch.entries[-1].index)
                    self._route_effects()
                self._router.to_write.set()
            self._router.applied.set()
            self._router.to_write.set()
            self._router.to_apply.clear()
            if not self._ended:
                await self._router.to_apply.wait()

    async def _apply_entry(self, entry: RaftEntry) -> None:
        if entry.index <= self._raft.apply_floor():
            return  # a pending snapshot covers this entry and has a newer configuration
        if entry.type is EntryType.NORMAL:
            await self._machine.apply(entry)
        else:
            change = decode_conf_change(entry)
            assert change is not None
            self._machine.configure(entry, self._raft.apply_change(change))
        raft = self._raft
        if raft.role is RaftRole.LEADER and entry.term == raft.term != self._led_term:
            self._led_term = raft.term
            self._publish_state()

    def _notify_applied(self) -> None:
        """Wake the tasks that wait for an index that is now applied."""
        self._waiters.notify_applied(self._machine.applied)

    def _finish_write(self, batch: LogBatch) -> None:
        """Report a durable batch to the core, and send the replies that have waited for it."""
        if batch.number:
            self._raft.on_written(batch.number)
        if batch.replies:
            self._transport.send(batch.replies)
        self._route_effects()

    async def _pause_and_reset(self, error: LogFullError) -> None:
        """Pause after a full disk, and discard all state that is not durable.

        Entries already handed to the state machine are durable. They are applied first, so that the
        new core does not hand them out again.
        """
        self._paused = True
        await self._router.applied.wait()
        self._raft = self._new_core()
        self._router.appends = self._new_appends()
        self._led_term = 0
        self._observer.disk_full(error)
        self._publish_state()

    def _resume_with_new_core(self) -> None:
        """Resume after a full disk, with a new core that starts from the durable state."""
        self._paused = False
        self._raft = self._new_core()
        self._campaign_if_alone()
        self._route_effects()

    def _campaign_if_alone(self) -> None:
        conf = self._log.initial_state()[1]
        if conf.voters == (self._setup.member,) and not conf.voters_outgoing:
            self._raft.campaign()

    def _new_core(self) -> Raft:
        setup = self._setup
        return Raft(setup.member, self._log, self._machine.applied, setup.tuning, setup.randomness)

    def _new_appends(self) -> AppendQueue:
        return AppendQueue(self._setup.tuning.batch_bytes)
