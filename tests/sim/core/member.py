"""A member in the simulation of the Raft core: a `Raft` with queues, state machine and disk.

A member works in small units: it takes the core's effects, writes a batch, applies a batch or
reports one as done. The run picks at random who works next, so anything can happen between two
units, including a crash.

An image is the copy of the state machine on disk; `freeze` makes one and `thaw` loads one. The
cluster's `ledger` checks Raft's safety properties, and its `step` is the simulation's clock.

The `plan` holds the seed's random settings. Its `sync`, `apply` and `image` are the probabilities
that the disk syncs pending writes, that the state machine applies pending entries, and that a write
also saves an image. The log is compacted once it has `compact_each` applied entries more than the
`log_kept` that compaction keeps.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from holdfast.control.raft.core.effects import ApplyEntries, WriteLog
from holdfast.control.raft.core.membership import is_voter
from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import CompactedError, RaftPanic
from holdfast.control.raft.messages import (
    EntryType,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
    decode_conf_change,
)
from holdfast.control.store import records
from holdfast.control.store.commands import Compact
from holdfast.control.store.state import AppliedCommit
from tests.sim.core.cores import is_changing
from tests.sim.core.disk import Disk, Image, freeze, thaw
from tests.sim.core.plan import Plan

if TYPE_CHECKING:
    from tests.sim.core.cluster import SimulatedGroup


class Member:
    """A Raft member. `node` is None while it is down."""

    def __init__(self, cluster: SimulatedGroup, ident: int, disk: Disk) -> None:
        self.id = ident
        self.disk = disk
        # The simulation steps until which the member, its disk, machine and clock are stalled.
        self.paused_until = self._disk_until = self._machine_until = self._clock_until = 0
        self.starts = 0  # how often it has been started
        self.newest = 0  # the highest index that it ever applied
        self._cluster = cluster
        self._plan: Plan = cluster.plan
        self._rng = cluster.streams["disk"]
        self._work_rng = cluster.streams["work"]
        self.node: Raft | None = None
        self.role = RaftRole.FOLLOWER

    @property
    def running(self) -> bool:
        """Return whether the member is up and not paused."""
        return self.node is not None and self.paused_until <= self._cluster.step

    def pause(self, steps: int) -> None:
        """Pause the member for a number of steps."""
        self.paused_until = self._cluster.step + steps

    def stall_disk(self, steps: int) -> None:
        """Stall the disk for a number of steps."""
        self._disk_until = self._cluster.step + steps

    def stall_machine(self, steps: int) -> None:
        """Stall the state machine for a number of steps."""
        self._machine_until = self._cluster.step + steps

    def stall_clock(self, steps: int) -> None:
        """Make the member miss its ticks for a number of steps, although it goes on working."""
        self._clock_until = self._cluster.step + steps

    def tick(self) -> None:
        """Tick the member, unless its clock is stalled."""
        if self._clock_until <= self._cluster.step:
            self.ask(lambda node: node.tick())

    @property
    def promotable(self) -> bool:
        """Return whether the member may campaign."""
        if self.node is None:
            return False
        return is_voter(self.node.state.conf, self.id) and self.node.log.unstable.snapshot is None

    @property
    def changing(self) -> bool:
        """Return whether the member, as leader, may have an unapplied configuration change."""
        return self.node is not None and is_changing(self.node)

    @property
    def _disk_works(self) -> bool:
        return self._disk_until <= self._cluster.step

    @property
    def _machine_works(self) -> bool:
        return self._machine_until <= self._cluster.step

    def start(self) -> None:
        """Start from the state on disk, with empty queues.

        `waiting` holds the clients' unanswered writes, `asked` the reads that await a read index,
        and `reads` those that wait until that index is applied. Each stores the highest index
        that had been acknowledged when the request began. `writes` and `applies` queue the
        core's effects, and `inbox` the reports that they are done.
        """
        image = self.disk.image
        self.starts += 1
        self._load_image(image)
        self.writes: deque[WriteLog] = deque()
        self.applies: deque[ApplyEntries] = deque()
        self.inbox: deque[Callable[[Raft], None]] = deque()
        self.waiting: dict[bytes, tuple[int, int]] = {}
        self.asked: dict[bytes, int] = {}
        self.reads: list[tuple[int, int]] = []
        self.role = RaftRole.FOLLOWER
        self.node = self._cluster.new_node(self.id, self.disk)

    def _load_image(self, image: Image) -> None:
        self.state = thaw(image)
        self.applied = image.applied
        self.conf = image.conf

    def compact(self) -> None:
        """Drop entries that are applied and in the image, except for the last `log_kept`."""
        assert self.node
        applied = min(self.disk.image.applied, self.node.log.applied)
        with suppress(CompactedError):  # nothing to drop
            self.disk.compact(applied - self._plan.log_kept)
            self._cluster.count("log compacted")

    @property
    def unsynced(self) -> bool:
        """Return whether the member has writes that are not on disk yet."""
        return self.node is not None and bool(self.writes)

    def log_end(self) -> tuple[int, int]:
        """Return the term and index of the last entry, in the order that elections compare."""
        index, term = self.node.log.last_id() if self.node else (0, 0)
        return term, index

    def crash(self) -> None:
        """Stop the member and lose everything that is not on disk."""
        if self.unsynced:
            self._cluster.count("crash with unsynced writes")
        self.node = None

    def busy(self) -> bool:
        """Return whether the member has work to do."""
        node = self.node
        if node is None:
            return False
        if self.inbox or (self.applies and self._machine_works):
            return True
        if self._has_news(node):
            return True
        if self.writes or self.applied > self.disk.image.applied:
            return self._disk_works
        return False

    def work(self) -> None:
        """Do one randomly chosen unit of work."""
        node = self.node
        if node is None:
            return
        units = self._units(node)
        if units:  # empty while the disk or the state machine is slow
            try:
                self._work_rng.choice(units)()
            except RaftPanic as error:
                self._cluster.panicked(self, error)

    def _units(self, node: Raft) -> list[Callable[[], None]]:
        """Return the units of work that can run next."""
        units: list[Callable[[], None]] = []
        rng, plan, disk_works = self._rng, self._plan, self._disk_works
        if self.inbox:
            units.append(self._report)
        if self.writes and disk_works and rng.random() < plan.sync:
            units.append(self._write)
        if self.applies and self._machine_works and rng.random() < plan.apply:
            units.append(self._apply_next)
        if self._has_news(node):
            units.append(self._take_effects)
        if not units and not self.writes and disk_works:
            units.append(self._flush)
        return units

    def heal(self) -> None:
        """End all pauses and stalls, and make the disk and the state machine fast."""
        self._plan = replace(self._plan, sync=1.0, apply=1.0)
        self.paused_until = self._disk_until = self._machine_until = self._clock_until = 0

    def ask(self, action: Callable[[Raft], None]) -> None:
        """Call a function on the node if it is up. A panic stops the member."""
        if self.node is None:
            return
        try:
            action(self.node)
        except RaftPanic as error:
            self._cluster.panicked(self, error)

    def step(self, message: RaftMessage) -> None:
        """Give a peer's message to the core."""
        if self.node is None:
            return
        if message.type.endswith("_resp") and message.sender not in self.node.state.members:
            self._cluster.count("response from outside the group")
        try:
            self.node.receive(message)
        except RaftPanic as error:
            self._cluster.panicked(self, error)

    def _report(self) -> None:
        assert self.node
        self.inbox.popleft()(self.node)

    def _has_news(self, node: Raft) -> bool:
        return node.has_effects() or node.role is not self.role

    def _take_effects(self) -> None:
        assert self.node
        effects = self.node.take_effects()
        if self.node.role is not self.role:
            self.role = self.node.role
            if self.role is RaftRole.LEADER:
                self._cluster.led(self)
        for effect in effects:
            if isinstance(effect, RaftMessage):
                self._send(effect)
            elif isinstance(effect, WriteLog):
                self.writes.append(effect)
            elif isinstance(effect, ApplyEntries):
                self.applies.append(effect)
            elif (min_index := self.asked.pop(effect.context, None)) is not None:
                self.reads.append((effect.index, min_index))
        self._serve_reads()

    def _send(self, message: RaftMessage) -> None:
        if message.type is MessageType.VOTE_RESP and not message.reject:
            self._cluster.ledger.elections.voted(self.id, message.term, message.to)
        self._cluster.send(self, message)

    def _write(self) -> None:
        """Sync the next write, then send its replies."""
        write = self.writes.popleft()
        self._persist(write.hard_state, write.entries, write.snapshot)
        for reply in write.replies:
            if reply.type is MessageType.APP_RESP and not reply.reject:
                self._cluster.acknowledged(self, reply)
            self._send(reply)
        if write.number:
            self.inbox.append(partial(self._report_write, write))

    def _report_write(self, write: WriteLog, node: Raft) -> None:
        index = write.entries[-1].index if write.entries else 0
        before = node.log.term(index)
        node.on_written(write.number)
        if index:
            self._cluster.ledger.logs.answered(self.id, index, before, node.log.term(index))

    def _persist(
        self, hard: HardState | None, entries: Sequence[RaftEntry], snapshot: RaftSnapshot | None
    ) -> None:
        disk, cluster = self.disk, self._cluster
        if snapshot is not None and snapshot.index:
            if snapshot.conf_state.voters_outgoing:
                cluster.count("snapshot installed with a joint configuration")
            if self.applies:
                cluster.count("snapshot installed with applies pending")
            cluster.count("snapshot installed")
            cluster.milestones.append(("snapshot installed", self))
            self._load_image(disk.receive(snapshot))
        image = None
        if self._rng.random() < self._plan.save_image:
            image = self._image()
        if entries:
            self._check_new_entries(entries)
        disk.write(hard, entries, image)
        if hard and hard.vote == self.id:  # No message carries a vote for oneself.
            cluster.ledger.elections.voted(self.id, hard.term, self.id)
        cluster.ledger.logs.ends(self.id, disk.last_index(), disk.commit)
        if self._plan.compact_each and image is not None:
            spare = image.applied - disk.first_index() - self._plan.log_kept
            if spare >= self._plan.compact_each:
                self.compact()

    def _check_new_entries(self, entries: Sequence[RaftEntry]) -> None:
        disk, first = self.disk, entries[0].index
        if first <= disk.last_index():
            self._cluster.count("log tail truncated")
        if disk.first_index() <= first <= disk.last_index() + 1:
            self._cluster.ledger.logs.written(self.id, disk.term(first - 1), entries)

    def _flush(self) -> None:
        """Sometimes write the image alone, when there is nothing else to write."""
        if self._rng.random() < self._plan.save_image:
            self.disk.write(None, (), self._image())

    def _image(self) -> Image:
        stored_image = self.disk.image
        if stored_image.applied == self.applied:
            return stored_image
        return freeze(self.state, self.applied, self.conf)

    def _apply_next(self) -> None:
        entries = self.applies.popleft().entries
        self._apply(entries)
        self.inbox.append(lambda node: node.on_applied(entries[-1].index))

    def _apply(self, entries: Sequence[RaftEntry]) -> None:
        assert self.node
        for entry in entries:
            # Skip entries that a received or installed snapshot already covers.
            if entry.index > max(self.applied, self.node.apply_floor()):
                self._apply_entry(entry)
        self._serve_reads()

    def _apply_entry(self, entry: RaftEntry) -> None:
        cluster, state = self._cluster, self.state
        commands: Sequence[records.Command] = ()
        results: list[AppliedCommit] = []
        if entry.type == EntryType.NORMAL:
            commands = cluster.decoded(entry.data) if entry.data else []
        else:
            self._change(entry)
        for command in commands:
            if isinstance(command, Compact):
                state.compact(command.floor)
            else:
                results.append(state.apply(entry.term, command))
        self.applied = entry.index
        if self.starts > 1 and entry.index <= self.newest:
            cluster.count("entry applied again after a restart")
        self.newest = max(self.newest, entry.index)
        assert self.node
        cluster.ledger.applied(self.id, self.node.term, entry, commands, state, self.conf, results)
        for command in commands:
            if isinstance(command, Compact):
                continue
            applied = results.pop(0)
            request = self.waiting.pop(command.id, None)
            if request is not None:
                cluster.answered(self, entry, command, request, applied)

    def _change(self, entry: RaftEntry) -> None:
        """Apply a configuration change to the Raft core."""
        assert self.node
        change = decode_conf_change(entry)
        assert change is not None
        before = self.conf
        self.conf = self.node.apply_change(change)
        self._cluster.changed(self, before)

    def _serve_reads(self) -> None:
        for index, min_index in [*self.reads]:
            if index <= self.applied:
                self.reads.remove((index, min_index))
                self._cluster.count("read served")
                if self.role != RaftRole.LEADER:
                    self._cluster.count("read served by a follower")
                self._cluster.ledger.read(self.id, min_index, self.state.position.revision)

    def transfer_ended(self, target: int, ok: bool) -> None:
        """Report the outcome of a snapshot transfer to the node."""
        if self.node is not None:
            self.inbox.append(lambda node: node.on_snapshot_ended(target, ok))
