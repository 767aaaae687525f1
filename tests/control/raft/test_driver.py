"""Tests for the Raft driver in isolation: write batching, late ticks and a full disk.

The driver is the asyncio layer that ticks the Raft core and performs its disk writes.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Sequence
from random import Random

import pytest

from holdfast.control.raft.core.effects import WriteLog
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import (
    ConfState,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from holdfast.control.raft.shell.appends import AppendQueue
from holdfast.control.raft.shell.driver import RaftDriver
from holdfast.control.raft.shell.interfaces import (
    DriverConfig,
    LogBatch,
    LogFullError,
    MemberState,
    RaftTuning,
)
from holdfast.control.raft.shell.null_transport import NullTransport
from holdfast.control.raft.storage import MemoryStorage


def append(
    *indexes: int, term: int = 1, number: int = 1, replies: Sequence[RaftMessage] = ()
) -> WriteLog:
    entries = [RaftEntry(index, term, data=b"x" * 10) for index in indexes]
    return WriteLog(number, entries=entries, replies=replies)


def append_response(to: int = 2) -> RaftMessage:
    return RaftMessage(MessageType.APP_RESP, to=to, sender=1)


def indexes(batch: LogBatch) -> list[tuple[int, int]]:
    """Return the (index, term) pair of each entry in the batch."""
    return [(entry.index, entry.term) for entry in batch.entries]


class TestAppends:
    """Tests for the queue of log writes that are waiting for the disk."""

    def waiting(self, *writes: WriteLog, size: int = 1 << 20) -> AppendQueue:
        """Return a queue that holds `writes`. `size` limits the bytes of one batch."""
        appends = AppendQueue(size)
        for write in writes:
            appends.add(write)
        return appends

    @pytest.mark.parametrize(
        ("later", "expected"),
        [
            (append(4, 5, term=2), [(1, 1), (2, 1), (3, 1), (4, 2), (5, 2)]),
            (append(2, term=2), [(1, 1), (2, 2)]),
            (append(1, term=2), [(1, 2)]),
        ],
        ids=["appended", "replaces some", "replaces all"],
    )
    def test_later_entries_replace_earlier_ones(
        self, later: WriteLog, expected: list[tuple[int, int]]
    ) -> None:
        assert indexes(self.waiting(append(1, 2, 3), later).take()) == expected

    def test_an_earlier_start_replaces_the_whole_batch(self) -> None:
        batch = self.waiting(append(5, 6), append(3, 4, term=2)).take()
        assert indexes(batch) == [(3, 2), (4, 2)]

    def test_replies_stay_in_order(self) -> None:
        first, second = append_response(2), append_response(3)
        batch = self.waiting(append(1, replies=[first]), append(2, replies=[second])).take()
        assert batch.replies == [first, second]

    def test_a_batch_has_the_number_of_its_last_numbered_write(self) -> None:
        commit = WriteLog(hard_state=HardState(1, 0, 2))
        assert self.waiting(append(1, number=7), append(2, number=8), commit).take().number == 8

    def test_a_higher_commit_alone_is_not_urgent(self) -> None:
        appends = self.waiting(WriteLog(hard_state=HardState(1, 0, 5)))
        assert not appends.urgent
        appends.add(append(1, replies=[append_response()]))
        assert appends.urgent
        assert appends.take().hard_state == HardState(1, 0, 5)
        assert not appends.urgent

    @pytest.mark.parametrize(
        "write",
        [
            WriteLog(1, HardState(2, 0, 5)),
            WriteLog(1, HardState(1, 3, 5)),
            WriteLog(replies=[append_response()]),
            WriteLog(1, snapshot=RaftSnapshot(9, 1)),
        ],
        ids=["term", "vote", "response", "snapshot"],
    )
    def test_write_that_blocks_progress_is_urgent(self, write: WriteLog) -> None:
        appends = self.waiting(write)
        assert appends.urgent
        assert appends.take().is_awaited

    def test_a_snapshot_begins_a_batch(self) -> None:
        snapshot = WriteLog(1, snapshot=RaftSnapshot(9, 1))
        appends = self.waiting(append(1, 2), snapshot, append(10))
        assert indexes(appends.take()) == [(1, 1), (2, 1)]
        second = appends.take()
        assert second.snapshot == RaftSnapshot(9, 1)
        assert indexes(second) == [(10, 1)]
        assert appends.take() == LogBatch()

    def test_batches_are_bounded(self) -> None:
        appends = self.waiting(*(append(n) for n in range(1, 6)), size=25)
        assert [len(appends.take().entries) for _ in range(3)] == [2, 2, 1]


class Log(MemoryStorage):
    """A log that treats applied entries as committed, whatever the stored commit index is."""

    applied = 1

    def initial_state(self) -> tuple[HardState, ConfState]:
        state, conf = super().initial_state()
        return state._replace(commit=max(state.commit, self.applied)), conf


class Disk:
    """An in-memory `LogWriter` that a test can make full or slow."""

    lagging = False

    def __init__(self, log: MemoryStorage) -> None:
        self.log = log
        self.is_full = False
        self.go = asyncio.Event()  # Writes block while this is clear.
        self.go.set()

    async def write(self, batch: LogBatch) -> None:
        await self.go.wait()
        if self.is_full:
            raise LogFullError("full")
        self.log.append(batch.entries)
        if batch.hard_state:
            self.log.set_hard_state(batch.hard_state)


class RecordingMachine:
    """A state machine and observer that records the calls it receives."""

    def __init__(self, log: Log) -> None:
        self.log = log
        self.data: list[bytes] = []
        self.views: list[MemberState] = []
        self.fulls = 0  # The number of `disk_full` calls.

    @property
    def applied(self) -> int:
        return self.log.applied

    async def apply(self, entry: RaftEntry) -> None:
        assert entry.index == self.applied + 1
        self.log.applied = entry.index
        if entry.data:
            self.data.append(entry.data)

    def configure(self, entry: RaftEntry, _conf: ConfState) -> None:
        self.log.applied = entry.index

    def state_changed(self, view: MemberState) -> None:
        self.views.append(view)

    def disk_full(self, _error: LogFullError) -> None:
        self.fulls += 1

    def failed(self, error: BaseException) -> None:
        raise error


class RecordingTransport(NullTransport):
    """A transport that keeps the messages that it is given."""

    def __init__(self) -> None:
        self.sent: list[RaftMessage] = []

    def send(self, messages: Sequence[RaftMessage]) -> None:
        self.sent += messages

    def count(self, kind: MessageType) -> int:
        return sum(message.type is kind for message in self.sent)


class IsolatedDriver:
    """A running driver for one member, without a network. `pace` overrides the default tuning."""

    def __init__(
        self,
        voters: Sequence[int] = (1,),
        pace: RaftTuning | None = None,
        timeout_factor: Callable[[], int] = lambda: 1,
    ) -> None:
        self.log = Log()
        self.log.apply_snapshot(RaftSnapshot(1, 1, ConfState(voters=tuple(voters))))
        self.log.set_hard_state(HardState(1, 0, 1))
        self.disk, self.state_machine = Disk(self.log), RecordingMachine(self.log)
        setup = DriverConfig(1, Random(1).randrange, pace or RaftTuning(), timeout_factor)
        self.transport = RecordingTransport()
        self.driver = RaftDriver(
            setup, self.log, self.disk, self.state_machine, self.transport, self.state_machine
        )
        self.tasks = [asyncio.create_task(job()) for job in self.driver.jobs]  # type: ignore[arg-type,var-annotated]

    async def wait_until_leader(self) -> None:
        async with asyncio.timeout(5):
            await self.driver.wait_for_state(lambda view: view.leads)


@pytest.fixture
async def single_member() -> AsyncIterator[IsolatedDriver]:
    """Yield a running single-member driver that has become the leader."""
    isolated = IsolatedDriver()
    isolated.driver.start()
    await isolated.wait_until_leader()
    yield isolated
    isolated.disk.is_full = False
    isolated.driver.halt()
    await asyncio.gather(*isolated.tasks)


async def test_single_member_becomes_leader_immediately(single_member: IsolatedDriver) -> None:
    assert single_member.driver.view == MemberState(2, 1, RaftRole.LEADER, True)
    assert not any(view.leads for view in single_member.state_machine.views[:-1])
    index, term = single_member.driver.propose(b"a")
    await single_member.driver.wait_applied(index)
    assert (term, single_member.state_machine.data) == (2, [b"a"])
    assert await single_member.driver.read_index() == index


async def test_nothing_is_applied_before_it_is_durable(single_member: IsolatedDriver) -> None:
    single_member.disk.go.clear()
    index, _ = single_member.driver.propose(b"a")
    await asyncio.sleep(0.05)
    assert single_member.state_machine.data == []
    single_member.disk.go.set()
    await single_member.driver.wait_applied(index)


async def test_full_disk_discards_unpersisted_entries(single_member: IsolatedDriver) -> None:
    index, _ = single_member.driver.propose(b"kept")
    await single_member.driver.wait_applied(index)
    single_member.disk.is_full = True
    single_member.driver.propose(b"forgotten")
    async with asyncio.timeout(5):
        await single_member.driver.wait_for_state(lambda view: view.role is RaftRole.FOLLOWER)
    assert single_member.state_machine.fulls == 1
    with pytest.raises(ProposalDroppedError):
        single_member.driver.propose(b"refused")
    single_member.disk.is_full = False
    single_member.driver.resume()
    await single_member.wait_until_leader()
    index, term = single_member.driver.propose(b"after")
    await single_member.driver.wait_applied(index)
    assert single_member.state_machine.data == [b"kept", b"after"]
    assert term > 2


async def test_full_disk_discards_a_term_that_no_message_waits_for() -> None:
    isolated = IsolatedDriver(voters=(1, 2, 3), pace=RaftTuning(election_ticks=10_000))
    isolated.disk.is_full = True
    isolated.driver.start()
    isolated.driver.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=5))
    async with asyncio.timeout(5):
        await isolated.driver.wait_for_state(lambda _view: isolated.state_machine.fulls > 0)
    assert [view.term for view in isolated.state_machine.views] == [1, 5, 1]
    isolated.driver.halt()
    await asyncio.gather(*isolated.tasks)


async def test_missed_ticks_are_not_replayed() -> None:
    """Stalling the event loop for many ticks causes one tick, not an election."""
    isolated = IsolatedDriver(
        voters=(1, 2, 3), pace=RaftTuning(tick_s=0.01, election_ticks=20, heartbeat_ticks=2)
    )
    isolated.driver.start()
    await asyncio.sleep(0.03)
    loop = asyncio.get_running_loop()
    start = loop.time()
    while loop.time() < start + 0.45:
        sum(range(1000))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert isolated.driver.view.role is RaftRole.FOLLOWER
    assert isolated.driver.view.term == 1
    isolated.driver.halt()
    await asyncio.gather(*isolated.tasks)


async def test_refused_connection_to_the_leader_starts_an_election() -> None:
    isolated = IsolatedDriver(
        voters=(1, 2, 3), pace=RaftTuning(election_ticks=10_000, early_election_delay_s=0.01)
    )
    isolated.driver.start()
    isolated.driver.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=2))
    async with asyncio.timeout(5):
        await isolated.driver.wait_for_state(lambda view: view.leader == 2)
        isolated.driver.connection_refused(3)
        assert isolated.driver.view.leader == 2
        isolated.driver.connection_refused(2)
        await isolated.driver.wait_for_state(lambda view: view.role is RaftRole.PRE_CANDIDATE)
    isolated.driver.halt()
    await asyncio.gather(*isolated.tasks)


async def test_messages_beyond_the_inbox_limit_are_dropped() -> None:
    isolated = IsolatedDriver(voters=(1, 2, 3), pace=RaftTuning(inbox=3))
    for n in range(10):
        isolated.driver.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=2 + n))
    isolated.driver.start()
    async with asyncio.timeout(5):
        await isolated.driver.wait_for_state(lambda view: view.term == 4)
    isolated.driver.halt()
    await asyncio.gather(*isolated.tasks)
    assert isolated.driver.view.term == 4


async def test_busy_leader_sends_heartbeats_although_it_misses_ticks() -> None:
    pace = RaftTuning(tick_s=0.005, election_ticks=10_000, heartbeat_ticks=1_000)
    isolated = IsolatedDriver(voters=(1, 2, 3), pace=pace)
    isolated.driver.start()
    isolated.driver.receive(RaftMessage(MessageType.TIMEOUT_NOW, to=1, sender=2, term=1))
    async with asyncio.timeout(5):
        await isolated.driver.wait_for_state(lambda view: view.role is RaftRole.CANDIDATE)
        isolated.driver.receive(RaftMessage(MessageType.VOTE_RESP, to=1, sender=2, term=2))
        await isolated.driver.wait_for_state(lambda view: view.role is RaftRole.LEADER)
    for _ in range(10):
        time.sleep(3 * pace.tick_s)  # noqa: ASYNC251 - a long iteration of the event loop
        await asyncio.sleep(0)
    assert isolated.transport.count(MessageType.HEARTBEAT) >= 4
    isolated.driver.halt()
    await asyncio.gather(*isolated.tasks)


async def test_timeout_factor_delays_deposing_a_leader_but_not_an_election() -> None:
    pace = RaftTuning(tick_s=0.002, election_ticks=5, heartbeat_ticks=1)
    isolated = IsolatedDriver(voters=(1, 2, 3), pace=pace, timeout_factor=lambda: 10_000)
    isolated.driver.start()
    async with asyncio.timeout(5):
        await isolated.driver.wait_for_state(lambda view: view.role is RaftRole.PRE_CANDIDATE)
        isolated.driver.receive(RaftMessage(MessageType.HEARTBEAT, to=1, sender=2, term=2))
        await isolated.driver.wait_for_state(lambda view: view.leader == 2)
        await asyncio.sleep(10 * pace.election_ticks * pace.tick_s)
        assert isolated.driver.view.leader == 2
        isolated.driver.connection_refused(2)
        await isolated.driver.wait_for_state(lambda view: view.role is RaftRole.PRE_CANDIDATE)
    isolated.driver.halt()
    await asyncio.gather(*isolated.tasks)
