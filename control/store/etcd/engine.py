"""The storage `Engine` that keeps the cluster's state in an external etcd.

Every control node holds an in-memory replica, which one etcd watch keeps current. The control nodes
elect a leader, and only the leader writes. This module connects the etcd client, the replica, the
writer, leader election and compaction; the package docstring explains the design.

If another program writes our keys or the replica diverges, the engine fails. `until_failed` reports
that to the owner, which must exit the process.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

import structlog

from holdfast.control.migrations import old_stores
from holdfast.control.store import formats
from holdfast.control.store.commands import (
    Change,
    Commit,
    CommitResult,
    Compact,
    Key,
    StoreRow,
    WriteRejection,
    limit_violation,
)
from holdfast.control.store.engine import (
    EngineStatus,
    FatalStoreError,
    Listener,
    NotLeaderError,
    Reset,
    StoreError,
)
from holdfast.control.store.etcd import bootstrap, control_nodes, queries, values
from holdfast.control.store.etcd.compactor import EtcdCompactor
from holdfast.control.store.etcd.connection import EtcdClient
from holdfast.control.store.etcd.election import EtcdElection
from holdfast.control.store.etcd.history import EtcdHistoryCache, EtcdHistoryReader
from holdfast.control.store.etcd.layout import EtcdLayout
from holdfast.control.store.etcd.target import EtcdTarget
from holdfast.control.store.etcd.transactions import split
from holdfast.control.store.etcd.values import ControlNodeList, ControlNodeRecord
from holdfast.control.store.etcd.writer import EtcdWriter
from holdfast.control.store.group_commit import add_all, join
from holdfast.control.store.state import reject_all
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import cancel_and_wait

log = structlog.get_logger()

START_S = 30.0
"""How long startup waits for a leader to be elected."""
STOP_S = 2.0
"""How long shutdown waits for commits in flight."""
BARRIER_S = 5.0
"""How long a linearizable read waits for etcd and for the replica to catch up."""


class EtcdLeaderState(NamedTuple):
    """The current term (0 if no leader is known), and whether this control node is the leader."""

    term: int
    leads: bool


LeadershipCallback = Callable[[EtcdLeaderState], None]
"""A callback for when this control node gains or loses leadership. It must not await or raise."""


class EtcdEngine:
    """An `Engine` on etcd. Call `start` first and `stop` last."""

    def __init__(
        self,
        target: EtcdTarget,
        *,
        new_cluster_id: str,
        cluster_id: str = "",
        name: str = "control-1",
        endpoints: Sequence[str] = (),
    ) -> None:
        """Create the engine.

        If etcd holds no cluster, one is created with the ID `cluster_id`, or else `new_cluster_id`.
        An empty `new_cluster_id` forbids that. An existing cluster must match `cluster_id`, unless
        that is empty. While this node leads, the others redirect clients to its `name` and
        `endpoints`. To appear in the list of control nodes, also call `register`.
        """
        self._target = target
        self._ids = (new_cluster_id, cluster_id)
        self._me = values.LeaderRecord(name, tuple(endpoints))  # published while this node leads
        self._layout = EtcdLayout(target.prefix)
        self._listeners: list[Listener] = []
        self._resets: list[Reset] = []
        self._leadership_callbacks: list[LeadershipCallback] = []
        self._membership_callbacks: list[Callable[[], None]] = []
        self._own_record: ControlNodeRecord | None = None
        self._listed_revision = 0  # the etcd revision that added this node to the list
        self._ca_fingerprint = ""
        self._connection: EtcdClient | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._cpu_clock: Callable[[], float] | None = None
        self._stopping = False
        self._failure: FatalStoreError | None = None
        self._failed = asyncio.Event()  # set once, together with _failure

    def register(self, number: int, ca_fingerprint: str) -> None:
        """Have `start` add this node to the list of control nodes.

        `number` is an ID that no other control node has ever had. `ca_fingerprint` identifies the
        CA that all control nodes must share.
        """
        self._own_record = ControlNodeRecord(number, self._me.name, self._me.endpoints)
        self._ca_fingerprint = ca_fingerprint

    def tolerate_stalls(self, cpu_clock: Callable[[], float]) -> None:
        """Stay the leader while the event loop, whose CPU time is `cpu_clock`, is busy.

        Call this before `start`.
        """
        self._cpu_clock = cpu_clock

    async def start(self) -> None:
        """Load the store and wait until some control node is the leader.

        Raises StoreError if etcd is unreachable or holds a different cluster.
        """
        connection = self._connection = EtcdClient(self._target)
        try:
            self._replica = await bootstrap.load(connection, self._target, self._layout, *self._ids)
            self._check_format()
            self._history_cache = EtcdHistoryCache(connection, self._layout, self._replica)
            self._history_reader = EtcdHistoryReader(
                connection, self._target, self._layout, self._replica, self._history_cache
            )
            self._writer = EtcdWriter(connection, self._layout, self._replica)
            self._election = EtcdElection(
                connection, self._layout, self._replica, self._writer, self._me, self._cpu_clock
            )
            self._compactor = EtcdCompactor(
                connection, self._replica, self.compact, lambda: bool(self._writer.term)
            )
            await self._notify_loaded()
            self._registration = control_nodes.ControlNodeRegistration(
                connection, self._layout, self._replica, self._own_record, self._ca_fingerprint
            )
            if self._own_record:
                self._listed_revision = await self._registration.put(self._own_record)
            await self._begin()
        except BaseException:
            await self._close()
            raise
        log.info("store opened", target=str(self._target), revision=self.revision)

    def _check_format(self) -> None:
        """Raise FatalStoreError if the store is too old for a cluster of several control nodes."""
        own = self._own_record
        if own and any(control.id != own.id for control in self._replica.controls.known):
            old_stores.check_shared_store(str(self._target), self._replica.state.row)

    async def _notify_loaded(self) -> None:
        """Pass every loaded object to the listeners as a change, oldest first."""
        for changes in self._replica.state.as_changes():
            self._notify(changes)
            await asyncio.sleep(0)

    async def _begin(self) -> None:
        """Start the watch and leader election, and wait until there is a leader."""
        resets = [*self._resets, self._history_cache.reset]
        self._replica.subscribe(self._on_applied, self._on_membership_change, resets)
        jobs = (self._replica.follow, self._lead, self._compactor.run, self._registration.run)
        self._tasks = [asyncio.create_task(self._guard(job)) for job in jobs]
        try:
            async with concurrency.timeout(START_S):
                await self._replica.wait_applied(self._listed_revision)
                while not (self._writer.term or self._other_leads()):
                    await self._wait_for_leader_change()
        except TimeoutError:
            # Any leader here has this node's name, or the loop above would have ended. This node's
            # lease from before a restart has expired by now, so the leader is another control node.
            if self._replica.leader:
                raise StoreError(
                    f'{self._target}: a control node "{self._me.name}" is already the leader: '
                    "choose another --name"
                ) from None
            raise StoreError(f"{self._target}: no control node became the leader") from None

    def _other_leads(self) -> bool:
        leader = self._replica.leader
        return leader is not None and leader.name != self._me.name

    async def _wait_for_leader_change(self) -> None:
        """Wait until the leader may have changed. Raises FatalStoreError."""
        if self._failure:
            raise self._failure
        changed = asyncio.get_running_loop().create_future()

        def wake(_: object) -> None:
            if not changed.done():
                changed.set_result(None)

        self._leadership_callbacks.append(wake)
        leader_changed = asyncio.create_task(self._replica.wait_for_leader_change())
        leader_changed.add_done_callback(wake)
        failed = asyncio.create_task(self._failed.wait())
        failed.add_done_callback(wake)
        try:
            await changed
        finally:
            self._leadership_callbacks.remove(wake)
            await cancel_and_wait(leader_changed, failed)

    def _on_membership_change(self) -> None:
        """Handle a change of the leader or of the list of control nodes."""
        for callback in self._membership_callbacks:
            callback()
        own_record = self._own_record
        if own_record is None or self._replica.applied < self._listed_revision:
            return
        self._registration.check()
        if any(
            control.name == own_record.name and control != own_record
            for control in self.controls.known
        ):
            self._fail(
                FatalStoreError(
                    f'another control node called "{own_record.name}" was started on '
                    f"{self._target}: "
                    "each needs a --name of its own"
                )
            )

    async def _lead(self) -> None:
        await self._election.run(self._on_term_change)

    def _on_term_change(self, term: int) -> None:
        state = EtcdLeaderState(term or self._replica.term, bool(term))
        for callback in tuple(self._leadership_callbacks):
            callback(state)

    def _on_applied(self, changes: Sequence[Change]) -> None:
        """Handle changes that the replica has applied."""
        self._history_cache.tail.add(changes)
        self._notify(changes)
        if changes[0].key == formats.KEY:  # always written in a commit of its own
            self._registration.check()

    def _notify(self, changes: Sequence[Change]) -> None:
        for listener in self._listeners:
            listener(changes)

    async def _guard(self, job: Callable[[], Awaitable[None]]) -> None:
        """Run one of the engine's tasks, treating any error as fatal."""
        try:
            await job()
        except FatalStoreError as error:
            self._fail(error)
        except Exception as error:
            log.exception("store task failed")
            self._fail(FatalStoreError(f"the store failed ({error!r}): restart the process"))

    def _fail(self, error: FatalStoreError) -> None:
        if self._failure:
            return
        log.error("store failed", error=str(error))
        self._failure = error
        self._failed.set()
        self._writer.reject_queued(error)
        for task in self._tasks:
            if task is not asyncio.current_task():
                task.cancel()

    async def stop(self) -> None:
        """Flush and close the store. This is safe to call twice, or without `start`."""
        if self._connection is None or self._stopping:
            return
        self._stopping = True
        if not self._failure:
            try:
                async with concurrency.timeout(STOP_S):
                    await self._writer.finish()
            except TimeoutError:
                log.warning("stopping the store with commits in flight")
            self._writer.reject_queued(StoreError("the store is stopping"))
        await self._close()

    async def _close(self) -> None:
        await cancel_and_wait(*self._tasks)
        connection, self._connection = self._connection, None
        if connection:
            if self._tasks:
                await self._election.resign()
            await connection.close()

    async def until_failed(self) -> None:
        """Wait until the engine fails, then raise its FatalStoreError. The owner must then exit."""
        await self._failed.wait()
        assert self._failure
        raise self._failure

    def listen(self, listener: Listener) -> None:
        """See Engine.listen."""
        self._listeners.append(listener)

    def on_reset(self, reset: Reset) -> None:
        """Add a callback for when all objects are reloaded.

        That happens if etcd has compacted events that this control node has not seen yet.
        """
        self._resets.append(reset)

    def watch(self, watch: LeadershipCallback) -> None:
        """Add a callback for leadership changes."""
        self._leadership_callbacks.append(watch)

    def on_membership_change(self, changed: Callable[[], None]) -> None:
        """Add a callback for changes of `leader` or `controls`. It must not await or raise."""
        self._membership_callbacks.append(changed)

    @property
    def leader(self) -> values.LeaderRecord | None:
        """The leader as last seen by this control node, or None."""
        return self._replica.leader

    @property
    def controls(self) -> ControlNodeList:
        """The list of control nodes as last seen by this one."""
        return self._replica.controls

    async def add_control(self, control: ControlNodeRecord) -> None:
        """List a control node that is about to start. Raise StoreError if it conflicts."""
        self._require_open()
        await self._replica.wait_applied(await self._registration.put(control))

    async def remove_control(self, number: int) -> None:
        """Remove the control node whose ID is `number` from the list. Raises StoreError."""
        etcd_revision = await control_nodes.update_list(
            self._require_open(),
            self._layout,
            lambda controls: control_nodes.without_node(controls, number),
        )
        await self._replica.wait_applied(etcd_revision)

    async def commit(self, commit: Commit) -> CommitResult:
        """See Engine.commit. Large batches are split into parts."""
        writer = self._require_leader()
        if limit_violation(commit):
            return CommitResult(tuple(reject_all(commit, WriteRejection.LIMIT)), self.revision)
        return join(await add_all(writer.add, split(commit)))

    async def compact(self, floor: int) -> None:
        """See Engine.compact."""
        await self._require_leader().add(Compact(floor), 0, 64)
        self._compactor.due()

    def _require_leader(self) -> EtcdWriter:
        """Return the writer. Raise StoreError unless this control node is the leader."""
        if self._failure:
            raise self._failure
        if self._connection is None or self._stopping:
            raise StoreError("the store is not open")
        if not self._writer.term:
            leader = self._replica.leader
            if leader is None or leader == self._me:
                raise NotLeaderError(
                    f"no control node is the leader at the moment, or {self._target} does not "
                    "answer: try again"
                )
            raise NotLeaderError(f"control node {leader.name} is the leader", leader.endpoints)
        return self._writer

    async def barrier(self) -> int:
        """See Engine.barrier. Raises StoreError if etcd does not respond.

        This reads etcd's latest transaction linearizably, and waits for the replica to reach it.
        """
        connection = self._require_open()
        try:
            async with concurrency.timeout(BARRIER_S):
                head_revision = await queries.head_revision(connection, self._layout, BARRIER_S)
                await self._replica.wait_applied(head_revision)
        except TimeoutError:
            raise StoreError(
                f"{self._target} does not confirm the read: try again, or read stale"
            ) from None
        return self.revision

    def rows(self, resource: str) -> list[StoreRow]:
        """See Engine.rows."""
        return self._replica.state.rows(resource)

    def row(self, key: Key) -> StoreRow | None:
        """See Engine.row."""
        return self._replica.state.row(key)

    async def page(
        self, resource: str, namespace: str, revision: int, after: Key | None, limit: int
    ) -> list[StoreRow]:
        """See Engine.page."""
        self._require_open()
        return await self._history_reader.page((resource, namespace), revision, after, limit)

    async def history(self, after: int, limit: int) -> list[Change]:
        """See Engine.history."""
        self._require_open()
        return await self._history_reader.history(after, limit)

    @property
    def revision(self) -> int:
        """See Engine.revision."""
        return self._replica.state.revision

    @property
    def term(self) -> int:
        """See Engine.term."""
        return self._writer.term or self._replica.term

    def status(self) -> EngineStatus:
        """See Engine.status. `database_bytes` is the size of the whole etcd database."""
        replica = self._replica
        return EngineStatus(
            replica.cluster.cluster_id,
            self.revision,
            replica.state.floor,
            self.term,
            bool(self._writer.term),
            len(replica.state),
            self._compactor.database_bytes,
        )

    def _require_open(self) -> EtcdClient:
        if self._connection is None:
            raise StoreError("the store is not open")
        return self._connection
