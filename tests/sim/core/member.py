"""A member in the simulation of the Raft core: a `RawNode` with queues, state machine and disk.

A member works in small units: it takes a Ready, writes a batch, applies a batch or delivers a local
response. The run picks at random who works next, so anything can happen between two units,
including a crash. With asynchronous storage, the queues hold storage messages. Otherwise they hold
the steps of one Ready (persist, send, apply, advance).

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

from holdfast.control.raft.core.membership import is_voter
from holdfast.control.raft.errors import CompactedError, RaftPanic, StepError
from holdfast.control.raft.messages import (
    LOCAL_APPEND,
    LOCAL_APPLY,
    EntryType,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
    decode_conf_change,
)
from holdfast.control.raft.node import RawNode
from holdfast.control.raft.ready import RaftRole
from holdfast.control.store import records
from holdfast.control.store.commands import Compact
from holdfast.control.store.state import AppliedCommit
from tests.sim.core.configuration import config
from tests.sim.core.cores import conf_of, is_changing
from tests.sim.core.disk import Disk, Image, freeze, thaw
from tests.sim.core.plan import Plan

if TYPE_CHECKING:
    from tests.sim.core.cluster import Cluster


class Member:
    """A Raft member. `node` is None while it is down."""

    def __init__(self, cluster: Cluster, ident: int, disk: Disk) -> None:
        self.id = ident
        self.disk = disk
        # The simulation steps until which the member, its disk and its state machine are stalled.
        self.paused_until = self._disk_until = self._machine_until = 0
        self.starts = 0  # how often it has been started
        self.newest = 0  # the highest index that it ever applied
        self._cluster = cluster
        self._plan: Plan = cluster.plan
        self._rng = cluster.streams["disk"]
        self._work_rng = cluster.streams["work"]
        self._timeouts = cluster.streams["timeouts"]
        self.node: RawNode | None = None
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

    @property
    def promotable(self) -> bool:
        """Return whether the member may campaign."""
        if self.node is None:
            return False
        raft = self.node.raft
        return is_voter(conf_of(self.node), self.id) and raft.log.unstable.snapshot is None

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
        that had been acknowledged when the request began. `writes` and `applies` queue Raft's
        storage messages, `inbox` the local responses, and `pending` the steps of one Ready.
        """
        image = self.disk.image
        self.starts += 1
        self._load_image(image)
        self.writes: deque[RaftMessage] = deque()
        self.applies: deque[RaftMessage] = deque()
        self.inbox: deque[Callable[[RawNode], None]] = deque()
        self.pending: deque[Callable[[], None]] = deque()
        self.waiting: dict[bytes, tuple[int, int]] = {}
        self.asked: dict[bytes, int] = {}
        self.reads: list[tuple[int, int]] = []
        self.role = RaftRole.FOLLOWER
        timeouts = self._timeouts
        settings = config(self._plan, self.id, self.disk, image.applied, timeouts.below)
        self.node = self._cluster.new_node(settings)

    def _load_image(self, image: Image) -> None:
        self.state = thaw(image)
        self.applied = image.applied
        self.conf = image.conf

    def compact(self) -> None:
        """Drop entries that are applied and in the image, except for the last `log_kept`."""
        assert self.node
        applied = min(self.disk.image.applied, self.node.raft.log.applied)
        with suppress(CompactedError):  # nothing to drop
            self.disk.compact(applied - self._plan.log_kept)
            self._cluster.count("log compacted")

    @property
    def unsynced(self) -> bool:
        """Return whether the member has writes that are not on disk yet."""
        return self.node is not None and bool(self.writes or self.pending)

    def log_end(self) -> tuple[int, int]:
        """Return the term and index of the last entry, in the order that elections compare."""
        index, term = self.node.raft.log.last_id() if self.node else (0, 0)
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
        if not self.pending and node.has_ready():
            return True
        if self.writes or self.pending or self.applied > self.disk.image.applied:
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

    def _units(self, node: RawNode) -> list[Callable[[], None]]:
        """Return the units of work that can run next."""
        units: list[Callable[[], None]] = []
        rng, plan, disk_works = self._rng, self._plan, self._disk_works
        if self.inbox:
            units.append(self._deliver_local_response)
        if self.writes and disk_works and rng.random() < plan.sync:
            units.append(self._write)
        if self.applies and self._machine_works and rng.random() < plan.apply:
            units.append(self._apply_next)
        if self.pending and disk_works and rng.random() < plan.sync:
            units.append(self._next_step)
        elif not self.pending and node.has_ready():
            units.append(self._ready)
        if not units and not self.writes and disk_works:
            units.append(self._flush)
        return units

    def heal(self) -> None:
        """End all pauses and stalls, and make the disk and the state machine fast."""
        self._plan = replace(self._plan, sync=1.0, apply=1.0)
        self.paused_until = self._disk_until = self._machine_until = 0

    def ask(self, action: Callable[[RawNode], None]) -> None:
        """Call a function on the node if it is up. A panic stops the member."""
        if self.node is None:
            return
        try:
            action(self.node)
        except RaftPanic as error:
            self._cluster.panicked(self, error)

    def step(self, message: RaftMessage) -> None:
        """Process a message. Like the real driver, drop it if Raft rejects it."""
        try:
            if self.node is not None:
                self.node.step(message)
        except RaftPanic as error:
            self._cluster.panicked(self, error)
        except StepError:
            self._cluster.count("message rejected")

    def _step_local(self, message: RaftMessage, index: int, node: RawNode) -> None:
        """Process a local message. `index` is the last one of the write that it responds to."""
        log = node.raft.log
        before = log.term(index)
        node.step(message)
        if message.type == MessageType.STORAGE_APPEND_RESP and index:
            self._cluster.ledger.logs.answered(self.id, index, before, log.term(index))

    def _deliver_local_response(self) -> None:
        response = self.inbox.popleft()
        assert self.node
        try:
            response(self.node)
        except StepError:
            self._cluster.count("message rejected")

    def _ready(self) -> None:
        assert self.node
        ready = self.node.ready()
        if ready.soft_state:
            self.role = ready.soft_state.role
            if self.role == RaftRole.LEADER:
                self._cluster.led(self)
        for state in ready.read_states:
            min_index = self.asked.pop(state.context, None)
            if min_index is not None:
                self.reads.append((state.index, min_index))
        self._serve_reads()
        if self._plan.asynchronous:
            self._send(ready.messages)
            return
        self.pending += (
            lambda: self._persist(ready.hard_state, ready.entries, ready.snapshot),
            lambda: self._check_acknowledgements(ready.messages),
            lambda: self._send(ready.messages),
            lambda: self._apply(ready.committed_entries),
            self._advance,
        )

    def _next_step(self) -> None:
        self.pending.popleft()()

    def _advance(self) -> None:
        assert self.node
        self.node.advance()

    def _send(self, messages: Sequence[RaftMessage], written: int = 0) -> None:
        for message in messages:
            target = message.to
            if message.type is MessageType.VOTE_RESP and not message.reject:
                self._cluster.ledger.elections.voted(self.id, message.term, target)
            if target == LOCAL_APPEND:
                self.writes.append(message)
            elif target == LOCAL_APPLY:
                self.applies.append(message)
            elif target == self.id:
                self.inbox.append(partial(self._step_local, message, written))
            else:
                self._cluster.send(self, message)

    def _write(self) -> None:
        """Sync the next batch, then send its responses."""
        message = self.writes.popleft()
        hard = HardState(message.term, message.vote, message.commit)
        self._persist(hard if any(hard) else None, message.entries, message.snapshot)
        self._check_acknowledgements(message.responses)
        self._send(message.responses, message.entries[-1].index if message.entries else 0)

    def _check_acknowledgements(self, messages: Sequence[RaftMessage]) -> None:
        for message in messages:
            if message.type is MessageType.APP_RESP and not message.reject:
                self._cluster.acknowledged(self, message)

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
        message = self.applies.popleft()
        self._apply(message.entries)
        self._send(message.responses)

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
        cluster.ledger.applied(
            self.id, self.node.raft.term, entry, commands, state, self.conf, results
        )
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
        self.conf = self.node.apply_conf_change(change)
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
            self.inbox.append(lambda node: node.report_snapshot(target, ok))
