"""Tests for `EtcdEngine` when the leader, etcd members or the connections between them fail."""

from __future__ import annotations

import asyncio
import signal
import sys
import tempfile
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.control.store.commands import (
    ABSENT,
    Commit,
    CommitResult,
    Key,
    StoreRow,
    StoreWrite,
    WriteRejection,
)
from holdfast.control.store.engine import (
    DiskFullError,
    NotLeaderError,
    StoreError,
    UnknownOutcomeError,
)
from holdfast.control.store.etcd.connection import EtcdClient
from holdfast.control.store.etcd.election import LEASE_S
from holdfast.control.store.etcd.engine import EtcdEngine, EtcdLeaderState
from holdfast.control.store.etcd.revisions import CHANGES_MAX
from holdfast.control.store.etcd.target import parse
from tests.control.store.conformance import PODS, RecordingListener, batch, drop, put
from tests.support.etcd_servers import EtcdServers

pytestmark = pytest.mark.integration

FAILOVER_S = 60.0
"""How long to wait for writes to resume after a leader or an etcd member has failed."""


@pytest.fixture
def single_etcd(tmp_path: Path) -> Iterator[EtcdServers]:
    """Yield an etcd with one member."""
    yield from _run_servers(EtcdServers(tmp_path / "etcd"))


@pytest.fixture
def three_etcds(tmp_path: Path) -> Iterator[EtcdServers]:
    """Yield an etcd with three members."""
    yield from _run_servers(EtcdServers(tmp_path / "etcd", 3))


def _run_servers(servers: EtcdServers) -> Iterator[EtcdServers]:
    try:
        servers.start()
        yield servers
    finally:
        servers.stop()


class WorkloadProcess:
    """An `etcd_workload` process and the lines that it has printed.

    `said` holds the words of each line. The process prints "started", "wrote OBJECT REVISION" for
    each acknowledged write, and "lost" when it loses the leadership.
    """

    def __init__(self, process: asyncio.subprocess.Process, log: Path) -> None:
        self.process = process
        self.log = log
        self.said: list[list[str]] = []
        self._new_line = asyncio.Condition()
        self._reading = asyncio.create_task(self._read())

    async def _read(self) -> None:
        assert self.process.stdout
        async for line in self.process.stdout:
            async with self._new_line:
                self.said.append(line.decode().split())
                self._new_line.notify_all()

    def count(self, word: str) -> int:
        return sum(words[0] == word for words in self.said)

    async def until(self, word: str, count: int = 1) -> None:
        """Wait until `count` lines have started with `word`."""
        try:
            async with asyncio.timeout(FAILOVER_S), self._new_line:
                await self._new_line.wait_for(lambda: self.count(word) >= count)
        except TimeoutError:
            progress = f"only {self.count(word)} of {count} lines started with {word}"
            raise AssertionError(f"{progress}\n{self.log.read_text()}") from None

    def acknowledged(self) -> dict[str, int]:
        """Return the revision of each acknowledged object, by name."""
        return {words[1]: int(words[2]) for words in self.said if words[0] == "wrote"}

    async def kill(self) -> None:
        if self.process.returncode is None:
            self.process.kill()
        await self.process.wait()
        await self._reading


@asynccontextmanager
async def node(address: str, name: str) -> AsyncIterator[WorkloadProcess]:
    """Run an `etcd_workload` process, which stands in for a control node."""
    program = (sys.executable, "-m", "tests.integration.store.etcd_workload", address, name)
    with tempfile.NamedTemporaryFile(prefix="holdfast-") as log:
        process = await asyncio.create_subprocess_exec(
            *program, stdout=asyncio.subprocess.PIPE, stderr=log
        )
        workload = WorkloadProcess(process, Path(log.name))
        try:
            yield workload
        finally:
            await workload.kill()


@asynccontextmanager
async def start_engine(address: str, name: str = "control-1") -> AsyncIterator[EtcdEngine]:
    engine = EtcdEngine(parse(address), new_cluster_id="test", name=name, endpoints=(f"{name}:1",))
    cpu_clock = time.pthread_getcpuclockid(threading.get_ident())
    engine.tolerate_stalls(lambda: time.clock_gettime(cpu_clock))
    await engine.start()
    try:
        yield engine
    finally:
        await engine.stop()


def check_acknowledged_writes(engine: EtcdEngine, *nodes: WorkloadProcess) -> None:
    """Assert that every acknowledged write is stored with the acknowledged revision."""
    revisions = {row.key.name: row.revision for row in engine.rows(PODS)}
    for process in nodes:
        acknowledged = process.acknowledged()
        assert acknowledged
        assert {name: revisions.get(name) for name in acknowledged} == acknowledged


@pytest.mark.parametrize("leader_signal", [signal.SIGKILL, signal.SIGSTOP])
async def test_failover_when_the_leader_is_killed_or_frozen(
    single_etcd: EtcdServers, leader_signal: signal.Signals
) -> None:
    address = f"etcd://{single_etcd.hosts}"
    async with node(address, "a") as first:
        await first.until("wrote", 50)
        async with node(address, "b") as second:
            await second.until("started")
            first.process.send_signal(leader_signal)
            await second.until("wrote", 50)
            if leader_signal == signal.SIGSTOP:
                first.process.send_signal(signal.SIGCONT)
                await first.until("lost")
            await first.kill()
            await second.kill()
            async with start_engine(address, "c") as engine:
                check_acknowledged_writes(engine, first, second)


async def test_writes_continue_when_etcd_members_fail(three_etcds: EtcdServers) -> None:
    address = f"etcd://{three_etcds.hosts}"
    async with node(address, "a") as writer:
        await writer.until("wrote", 50)
        for signum, member in zip(
            (signal.SIGKILL, signal.SIGSTOP), three_etcds.members, strict=False
        ):
            member.signal(signum)
            await writer.until("wrote", writer.count("wrote") + 200)
            if signum == signal.SIGKILL:
                member.kill()
                member.start()
                member.ready()
            else:
                member.signal(signal.SIGCONT)
            await writer.until("wrote", writer.count("wrote") + 50)
        await writer.kill()
        async with start_engine(address, "c") as engine:
            check_acknowledged_writes(engine, writer)


@pytest.mark.parametrize("is_busy", [True, False])
async def test_a_busy_leader_keeps_its_term_and_a_blocked_one_does_not(
    single_etcd: EtcdServers, is_busy: bool
) -> None:
    async with start_engine(f"etcd://{single_etcd.hosts}") as engine:
        changes: list[EtcdLeaderState] = []
        engine.watch(changes.append)
        end_at = time.monotonic() + 3 * LEASE_S
        while time.monotonic() < end_at:
            threading.Event().wait(0 if is_busy else 3 * LEASE_S)
        await asyncio.sleep(LEASE_S)
        assert all(state.leads for state in changes) == is_busy


async def test_a_pause_of_etcd_is_tolerated(single_etcd: EtcdServers) -> None:
    async with start_engine(f"etcd://{single_etcd.hosts}") as engine:
        elected = asyncio.Event()
        elected.set()
        engine.watch(lambda state: elected.set() if state.leads else elected.clear())
        await engine.commit(batch(put("before")))
        single_etcd.members[0].signal(signal.SIGSTOP)
        waiting = asyncio.create_task(engine.commit(batch(put("during"))))
        with pytest.raises(StoreError, match="does not"):
            await engine.barrier()
        single_etcd.members[0].signal(signal.SIGCONT)
        outcomes = await asyncio.gather(waiting, return_exceptions=True)
        assert isinstance(outcomes[0], CommitResult | UnknownOutcomeError)
        async with asyncio.timeout(FAILOVER_S):
            await elected.wait()  # Its lease may have expired in the meantime.
        await engine.commit(batch(put("after")))
        names = {row.key.name for row in engine.rows(PODS)}
        assert {"before", "after"} <= names
        assert "during" in names or isinstance(outcomes[0], UnknownOutcomeError)


async def test_nothing_is_lost_when_all_of_etcd_dies(three_etcds: EtcdServers) -> None:
    address = f"etcd://{three_etcds.hosts}"
    async with node(address, "a") as writer:
        await writer.until("wrote", 100)
        three_etcds.stop()
        three_etcds.start()
        await writer.until("wrote", writer.count("wrote") + 50)
        await writer.kill()
        async with start_engine(address, "c") as engine:
            check_acknowledged_writes(engine, writer)


class Proxy:
    """A TCP proxy to one etcd member that can abort all connections and lose responses."""

    def __init__(self, host: str) -> None:
        self._target = host.split(":")
        self._writers: list[asyncio.StreamWriter] = []
        self.losing = b""
        """If set, the next response that contains these bytes is lost: all connections abort."""

    async def open(self, port: int = 0) -> str:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", port)
        return f"127.0.0.1:{self._server.sockets[0].getsockname()[1]}"

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        upstream_reader, upstream_writer = await asyncio.open_connection(*self._target)
        self._writers += (writer, upstream_writer)
        await asyncio.gather(
            self._pump(reader, upstream_writer), self._pump(upstream_reader, writer, True)
        )

    async def _pump(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, is_response: bool = False
    ) -> None:
        try:
            while data := await reader.read(65_536):
                if is_response and self.losing and self.losing in data:
                    self.losing = b""
                    self.abort_connections()
                writer.write(data)
                await writer.drain()
        except ConnectionError:
            pass
        finally:
            writer.close()

    def abort_connections(self) -> None:
        writers, self._writers = self._writers, []
        for writer in writers:
            writer.transport.abort()

    async def close(self) -> None:
        self._server.close()
        self.abort_connections()
        await self._server.wait_closed()


async def test_commits_with_lost_responses_are_applied_once(single_etcd: EtcdServers) -> None:
    proxy = Proxy(single_etcd.hosts)
    address = await proxy.open()
    acknowledged: dict[str, int] = {}
    notified: list[int] = []

    async def write_objects(engine: EtcdEngine, name: str) -> None:
        for object_index in range(60):
            key = Key(PODS, "", f"{name}-{object_index}")
            commit = Commit(key.name.encode(), (StoreWrite(key, b"v", ABSENT),))
            while key.name not in acknowledged:
                try:
                    result = await engine.commit(commit)
                except (NotLeaderError, UnknownOutcomeError):
                    await asyncio.sleep(0.05)
                else:
                    assert result.outcomes[0].rejection is None, "the commit was applied twice"
                    acknowledged[key.name] = result.revision

    async def abort_forever() -> None:
        while True:
            await asyncio.sleep(0.11)
            proxy.abort_connections()

    engine = EtcdEngine(parse(f"etcd://{address}"), new_cluster_id="test")
    engine.listen(lambda changes: notified.extend(change.revision for change in changes))
    await engine.start()
    try:
        aborting = asyncio.create_task(abort_forever())
        await asyncio.gather(*(write_objects(engine, f"w{n}") for n in range(4)))
        aborting.cancel()
    finally:
        await engine.stop()
        await proxy.close()
    assert notified == sorted(set(notified))
    async with start_engine(f"etcd://{single_etcd.hosts}", "c") as restarted:
        revisions = {row.key.name: row.revision for row in restarted.rows(PODS)}
        assert revisions == acknowledged
        changes = await restarted.history(0, 10_000)
        assert len(changes) == len(revisions), "each object must be created exactly once"
        assert [
            change.revision for change in changes if change.revision in set(notified)
        ] == notified


async def test_outcome_is_recovered_after_a_lost_response(single_etcd: EtcdServers) -> None:
    proxy = Proxy(single_etcd.hosts)
    engine = EtcdEngine(parse(f"etcd://{await proxy.open()}"), new_cluster_id="test")
    await engine.start()
    try:
        term = engine.status().term
        for n in range(10):
            # The watch event arrives before the transaction's response, so both are lost.
            proxy.losing = b"[lose %d]" % n
            write = put(f"n{n}", proxy.losing, ABSENT)
            ((created,), _) = await engine.commit(batch(write))
            assert proxy.losing == b""
            row = engine.row(write.key)
            assert row is not None
            assert created == (row.revision, None, 0)
        assert engine.status().term == term
        assert len(await engine.history(0, 100)) == 10
    finally:
        await engine.stop()
        await proxy.close()


async def test_full_etcd_is_reported_without_partial_writes(tmp_path: Path) -> None:
    servers = EtcdServers(tmp_path / "etcd")
    try:
        servers.start(flags=("--quota-backend-bytes", str(12 << 20)))
        async with start_engine(f"etcd://{servers.hosts}") as engine:
            committed = 0
            with pytest.raises(DiskFullError, match="is full: raise its quota or compact"):
                for committed in range(100):
                    await engine.commit(batch(put(f"n{committed}", bytes(1 << 20))))
            assert committed > 3
            with pytest.raises(DiskFullError):
                await engine.commit(batch(put("more")))
            assert await engine.barrier() == engine.revision
            assert {row.key.name for row in engine.rows(PODS)} >= {
                f"n{n}" for n in range(committed)
            }
            ((refused,), _) = await engine.commit(batch(put("n0", expect=ABSENT)))
            assert refused.rejection == WriteRejection.EXISTS
    finally:
        servers.stop()


async def test_follower_that_missed_compacted_revisions_reloads(single_etcd: EtcdServers) -> None:
    proxy, listener, reloaded = Proxy(single_etcd.hosts), RecordingListener(), asyncio.Event()
    address = await proxy.open()
    rows: list[StoreRow] = []

    async def reset(loaded_rows: Sequence[StoreRow]) -> Callable[[], None]:
        rows.extend(loaded_rows)
        return reloaded.set

    async with start_engine(f"etcd://{single_etcd.hosts}") as leader:
        await leader.commit(batch(put("a"), put("gone")))
        follower = EtcdEngine(parse(f"etcd://{address}"), new_cluster_id="", name="b")
        follower.listen(listener)
        follower.on_reset(reset)
        await follower.start()
        await proxy.close()
        for n in range(5):
            await leader.commit(batch(put("a", b"%d" % n), put(f"n{n}")))
        await leader.commit(batch(drop("gone")))
        end = leader.revision
        await leader.compact(end)
        connection = EtcdClient(parse(f"etcd://{single_etcd.hosts}"))
        # One etcd revision spans CHANGES_MAX of the store's revisions.
        compact = etcd.CompactionRequest(revision=end // CHANGES_MAX)
        await connection.call(lambda member: member.kv.Compact, compact)
        await connection.close()
        try:
            await proxy.open(int(address.split(":")[1]))
            async with asyncio.timeout(FAILOVER_S):
                await reloaded.wait()
            assert follower.rows(PODS) == leader.rows(PODS)
            assert sorted(rows) == sorted(follower.rows(PODS))
            assert (follower.revision, follower.status().floor) == (end, end)
            assert {change.key.name for change in listener.changes} == {"a", "gone"}
            assert await follower.history(end, 10) == []
            await leader.commit(batch(put("after")))
            assert await follower.barrier() == leader.revision
            assert [change.key.name for change in await follower.history(end, 10)] == ["after"]
        finally:
            await follower.stop()
            await proxy.close()
