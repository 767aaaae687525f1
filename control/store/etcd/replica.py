"""An in-memory replica of the store in etcd, loaded once and kept current by one watch.

Only the replica updates the in-memory objects and notifies listeners, even for the leader's own
commits.

The head key describes the latest transaction, and every transaction rewrites it. The replica reads
that key every HEAD_POLL_S. If the watch does not deliver the key's revision, its connection is
considered dead and the watch is reopened. If the key is older than the replica, etcd was restored
from a snapshot, and the control node must start again.

As in etcd's own code, `main` is an etcd revision and `sub` is the position of a change within it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import aclosing

import structlog

from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.control.store.commands import Change, Key, StoreRow
from holdfast.control.store.engine import FatalStoreError, Reset, StoreError
from holdfast.control.store.etcd import event_decoder, queries, values
from holdfast.control.store.etcd.connection import (
    PAUSE_MAX_S,
    PAUSE_S,
    EtcdClient,
    EtcdCompactedError,
)
from holdfast.control.store.etcd.event_decoder import ForeignWriteError, RevisionEvents
from holdfast.control.store.etcd.layout import EtcdLayout
from holdfast.control.store.etcd.replica_state import EtcdReplicaState
from holdfast.control.store.etcd.revisions import RevisionMap
from holdfast.control.store.etcd.values import (
    ClusterIdentity,
    ControlNodeList,
    LeaderRecord,
    Results,
    TransactionHead,
)
from holdfast.control.store.etcd.watch import Revision, WatchCompactedError, events
from holdfast.control.timeslice import STORE_SLICE_S
from holdfast.system.process import concurrency
from holdfast.system.process.backoff import next_backoff_s
from holdfast.system.process.concurrency import cancel_and_wait

log = structlog.get_logger()

HEAD_POLL_S = 1.0
LOADS_MAX = 3
"""The number of attempts to load the store, if etcd compacts the revision that is being read."""


class EtcdReplica:
    """The in-memory objects and their position in etcd's history.

    - `created` is the etcd revision at which the store was created.
    - `applied` is the latest etcd revision that wrote one of our keys and has been applied.
    - `head` is the latest transaction, and `head_revision` is its etcd revision.
    - `leader` and `term` identify the leading control node. The term is 0 if there is none.
    - `controls` lists all control nodes.
    - `revisions` maps etcd revisions to the store's own revisions, which number single changes.
    - `resets` are the callbacks that receive all objects when the replica is reloaded. Each returns
      a function that is called at the moment when the reloaded state replaces the old one.
    """

    def __init__(self, connection: EtcdClient, layout: EtcdLayout) -> None:
        self._connection = connection
        self._layout = layout
        self.state = EtcdReplicaState()
        self.revisions = RevisionMap()
        self.cluster = ClusterIdentity("")
        self.created = 0
        self.applied = 0
        self.head = TransactionHead(0, 0, 0, 0, ())
        self.head_revision = 0
        self.leader: LeaderRecord | None = None
        self.term = 0
        self.controls = ControlNodeList()
        self.on_membership_change: Callable[[], None] = lambda: None
        self.on_commit: Callable[[Sequence[Change]], None] = lambda _: None
        self.resets: list[Reset] = []
        self._follow_from = 0
        self._waiting: list[tuple[int, asyncio.Future[None]]] = []
        self._leader_changed = asyncio.Event()  # set when the leader key changes
        self._is_ahead = False  # whether etcd has gone back to before `head_revision`
        self._stream: asyncio.Task[None] | None = None

    def subscribe(
        self,
        on_commit: Callable[[Sequence[Change]], None],
        on_leadership_change: Callable[[], None],
        resets: list[Reset],
    ) -> None:
        """Register the engine's callbacks. Call this once, after loading and before `follow`.

        `on_leadership_change` is called when the leader or the list of control nodes changes.
        """
        self.on_commit, self.on_membership_change, self.resets = (
            on_commit,
            on_leadership_change,
            resets,
        )

    async def load(self) -> None:
        """Load the whole store. If there is none, the cluster ID stays empty. Raises StoreError."""
        for attempts_left in reversed(range(LOADS_MAX)):
            try:
                await self._load()
            except EtcdCompactedError:
                if not attempts_left:
                    raise
                self.state = EtcdReplicaState()
            except ForeignWriteError as error:
                raise FatalStoreError(f"{self._connection.target}: {error}") from error
            else:
                return

    async def _try_reload(self) -> None:
        try:
            await self._reload()
        except FatalStoreError:
            raise
        except StoreError as error:  # the watch will fail in the same way, which triggers a retry
            log.warning("failed to reload the replica from etcd", error=str(error))

    async def _reload(self) -> None:
        """Reload everything, because etcd compacted events that this replica has not seen."""
        fresh = EtcdReplica(self._connection, self._layout)
        await fresh.load()
        if fresh.cluster != self.cluster:
            raise FatalStoreError(f"{self._connection.target} holds another cluster now")
        rows = sorted(fresh.state.all_rows(), key=lambda row: row.revision)
        switches = [await reset(rows) for reset in self.resets]
        self.state, self.applied = fresh.state, fresh.applied
        self.head, self.head_revision = fresh.head, fresh.head_revision
        self.leader, self.term = fresh.leader, fresh.term
        self.controls = fresh.controls
        self._follow_from = fresh._follow_from
        for switch in switches:
            switch()
        self._announce_leader()
        self._wake_waiters()
        log.warning("replica reloaded from etcd", revision=self.state.revision)

    async def _load(self) -> None:
        layout = self._layout
        results: list[tuple[int, int, Results]] = []
        async with aclosing(queries.read_all(self._connection, layout)) as slices:
            async for revision, kvs in slices:
                self._follow_from = revision + 1
                objects = []
                for kv in kvs:
                    self.applied = max(self.applied, kv.mod_revision)
                    if kv.key.startswith(layout.objects):
                        objects.append(event_decoder.row(layout, self.revisions, kv))
                    elif kv.key.startswith(layout.results):
                        sequence_number, commit_results = event_decoder.decode_value(
                            values.decode_results, kv
                        )
                        results.append((sequence_number, kv.mod_revision, commit_results))
                    else:
                        self._load_metadata(kv)
                self.state.load(objects)
        for _, main, commit_results in sorted(results, key=lambda entry: entry[:2]):
            self._remember_results(main, commit_results)
        change_count = sum(self.head.counts)
        store_revision = (
            self.revisions.to_store(self.head_revision, change_count - 1)
            if change_count
            else self.head.before
        )
        self.state.revision = store_revision

    def _load_metadata(self, kv: etcd.KeyValue) -> None:
        """Load a metadata key. These keys sort before objects and results."""
        layout = self._layout
        if kv.key == layout.cluster:
            self.cluster = event_decoder.decode_value(values.decode_cluster, kv)
            self.revisions = RevisionMap(self.cluster.offset)
            self.created = kv.create_revision
        elif kv.key == layout.controls:
            self.controls = event_decoder.decode_value(values.decode_controls, kv)
        elif kv.key == layout.floor:
            self.state.floor = event_decoder.decode_value(values.decode_floor, kv)
        elif kv.key == layout.head:
            self.head = event_decoder.decode_value(values.decode_head, kv)
            self.head_revision = kv.mod_revision
        elif kv.key == layout.leader:
            self.leader = event_decoder.decode_value(values.decode_leader, kv)
            self.term = kv.create_revision
        else:
            key_text = kv.key.decode(errors="replace")
            raise ForeignWriteError(f"{key_text} is not a key of a Holdfast store")

    async def follow(self) -> None:
        """Follow the watch until cancelled. Raises FatalStoreError."""
        poll_task = asyncio.create_task(self._poll_head())
        pause = PAUSE_S
        try:
            while True:
                start = self._follow_from
                self._stream = asyncio.create_task(self._follow_once())
                (outcome,) = await asyncio.gather(self._stream, return_exceptions=True)
                if self._is_ahead:
                    raise FatalStoreError(
                        f"{self._connection.target} went back in time, as after the restore of a "
                        "snapshot: restart this control node"
                    )
                if isinstance(outcome, WatchCompactedError):
                    await self._try_reload()
                else:
                    self._raise_if_fatal(outcome)
                pause = (
                    PAUSE_S
                    if self._follow_from > start
                    else next_backoff_s(pause, PAUSE_S, PAUSE_MAX_S)
                )
                await asyncio.sleep(pause)
        finally:
            tasks = [task for task in (poll_task, self._stream) if task]
            await cancel_and_wait(*tasks)

    def _raise_if_fatal(self, outcome: object) -> None:
        """Raise the error that ended the watch if it is fatal. Otherwise the watch is reopened."""
        if isinstance(outcome, ForeignWriteError):
            raise FatalStoreError(f"{self._connection.target}: {outcome}") from outcome
        if isinstance(outcome, FatalStoreError):
            raise outcome
        if isinstance(outcome, Exception) and not isinstance(outcome, StoreError):
            raise outcome
        log.info("reopening the etcd watch", reason=str(outcome or "") or "it fell behind")

    async def _follow_once(self) -> None:
        now = asyncio.get_running_loop().time
        stream = events(self._connection, self._layout, self._follow_from)
        async with aclosing(stream) as slices:
            async for revisions in slices:
                slice_end = now() + STORE_SLICE_S
                for revision in revisions:
                    self._apply(revision)
                    if now() > slice_end:
                        await asyncio.sleep(0)
                        slice_end = now() + STORE_SLICE_S

    async def _poll_head(self) -> None:
        """Poll the head key, and cancel the watch if it fails to deliver that revision."""
        while True:
            await asyncio.sleep(HEAD_POLL_S)
            try:
                known = self.head_revision
                newest = await queries.head_revision(self._connection, self._layout, HEAD_POLL_S)
                self._is_ahead |= newest < known
                if self._is_ahead and self._stream:
                    self._stream.cancel()
                async with concurrency.timeout(HEAD_POLL_S):
                    await self.wait_applied(newest)
            except StoreError as error:  # the client has already failed over
                log.debug("failed to read the head key", error=str(error))
            except TimeoutError:
                if self._stream:
                    self._stream.cancel()

    def _apply(self, revision: Revision) -> None:
        """Apply all events of one etcd revision. Raises ForeignWriteError or FatalStoreError."""
        main, events = revision
        parsed = event_decoder.parse(self._layout, main, events)
        if parsed.head:
            self._apply_transaction(parsed, parsed.head)
        if parsed.floor is not None:
            self.state.floor = parsed.floor
        if parsed.leader:
            self._apply_leader(parsed.leader)
        if parsed.controls is not None:
            self.controls = parsed.controls
        self.applied = main
        self._follow_from = main + 1
        self._wake_waiters()
        if parsed.controls is not None:
            self.on_membership_change()

    def _apply_transaction(self, parsed: RevisionEvents, head: TransactionHead) -> None:
        state = self.state
        # `head` records the store's revision and checksum from before the transaction.
        if (head.before, head.checksum) != (state.revision, state.checksum):
            raise FatalStoreError(
                f"{self._connection.target}: this control node's replica differs from the "
                f"leader's before revision {self.revisions.to_store(parsed.main)}: restart it"
            )
        self.head, self.head_revision = head, parsed.main

        def previous(key: Key, _: etcd.Event) -> StoreRow | None:
            return state.row(key)

        for commit in event_decoder.decode_commits(self._layout, self.revisions, parsed, previous):
            for change in commit:
                state.apply(change)
            self.on_commit(commit)
        self._remember_results(parsed.main, parsed.results)

    def _remember_results(self, main: int, results: Results) -> None:
        """Record the results of a transaction's commits, so that a retry gets the same result."""
        for commit_id, result in results:
            resolved = values.resolve_placeholders(
                result, lambda sub: self.revisions.to_store(main, sub)
            )
            self.state.retries.remember(commit_id, resolved)

    def _apply_leader(self, event: etcd.Event) -> None:
        if event.type == etcd.Event.DELETE:
            self.leader, self.term = None, 0
        else:
            self.leader = event_decoder.decode_value(values.decode_leader, event.kv)
            self.term = event.kv.create_revision
        self._announce_leader()

    def _announce_leader(self) -> None:
        self._leader_changed.set()
        self._leader_changed = asyncio.Event()
        self.on_membership_change()

    def _wake_waiters(self) -> None:
        remaining = []
        for main, future in self._waiting:
            if main > self.applied:
                remaining.append((main, future))
            elif not future.done():
                future.set_result(None)
        self._waiting = remaining

    async def wait_applied(self, main: int) -> None:
        """Wait until the replica has applied etcd revision `main`.

        That revision must have written one of the store's keys. The watch reports no others.
        """
        if main <= self.applied:
            return
        future = asyncio.get_running_loop().create_future()
        self._waiting.append((main, future))
        await future

    async def wait_for_leader_change(self) -> None:
        """Wait until the leader's key changes."""
        await self._leader_changed.wait()
