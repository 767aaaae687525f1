"""Keep etcd small: the leader advances the history floor and compacts etcd behind it.

Compaction affects all users of the etcd cluster. One etcd revision below the floor is retained: the
floor can fall between two changes of one etcd transaction, and a read at such a floor needs the
state from before that transaction. Every control node also polls etcd's database size.

Since 3.4.42, 3.5.28 and 3.6.9, etcd lets only the root role compact. If Holdfast connects as
another user, etcd fills up unless its auto-compaction is enabled. A warning at startup says how to
enable it.

The history floor is the oldest revision that can still be read. `revisions.main` converts a store
revision to an etcd revision, which etcd's own code calls the main revision.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import structlog

from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.control.store.engine import StoreError
from holdfast.control.store.etcd.connection import EtcdClient, EtcdCompactedError, EtcdDeniedError
from holdfast.control.store.etcd.replica import EtcdReplica
from holdfast.control.store.history import SAMPLE_S, RevisionSamples
from holdfast.system.process import concurrency

LEFT_TO_ETCD = (
    "etcd lets only its root role compact: start etcd with --auto-compaction-retention=10m, "
    "or it fills up until it refuses all writes"
)
"""The warning for an etcd user that is not allowed to compact."""
_PERMISSION_PROBE = etcd.CompactionRequest(revision=0)
"""A request that compacts nothing, but is denied to a user that may not compact."""

log = structlog.get_logger()


class EtcdCompactor:
    """The compaction loop. Run `run` as a task; `due` wakes it early."""

    def __init__(
        self,
        connection: EtcdClient,
        replica: EtcdReplica,
        compact: Callable[[int], Awaitable[None]],
        is_leader: Callable[[], bool],
    ) -> None:
        """Create the loop.

        `is_leader` returns whether this control node is the leader. On the leader, `compact` raises
        Holdfast's history floor and waits until the change is applied. The loop then compacts etcd.
        """
        self.database_bytes = 0
        self._connection = connection
        self._replica = replica
        self._raise_floor = compact
        self._is_leader = is_leader
        self._compacted = 0
        self._may_compact = True
        self._samples = RevisionSamples()
        self._due = asyncio.Event()  # wakes `run`

    def due(self) -> None:
        """Mark a compaction as due, which wakes the loop. Call this when the floor has moved."""
        self._due.set()

    async def run(self) -> None:
        """Sample and compact until cancelled."""
        await self._check_permission()
        sampled_at = float("-inf")
        now = asyncio.get_running_loop().time
        while True:
            try:
                if now() >= sampled_at + SAMPLE_S:
                    sampled_at = now()
                    await self._sample(sampled_at)
                if self._is_leader():
                    await self._compact_behind()
            except StoreError as error:  # retried in the next round
                log.warning("store maintenance postponed", error=str(error))
            self._due.clear()
            try:
                async with concurrency.timeout(max(0.0, sampled_at + SAMPLE_S - now())):
                    await self._due.wait()
            except TimeoutError:
                continue

    async def _check_permission(self) -> None:
        try:
            await self._connection.call(lambda member: member.kv.Compact, _PERMISSION_PROBE)
        except EtcdDeniedError:
            self._leave_to_etcd()
        except StoreError:
            return  # etcd is already compacted or unreachable; a denial will surface later

    def _leave_to_etcd(self) -> None:
        """Stop compacting, and warn that etcd's auto-compaction must do it instead."""
        self._may_compact = False
        log.warning(LEFT_TO_ETCD)

    async def _sample(self, now: float) -> None:
        """Sample the revision and, on the leader, advance the floor.

        The length of the history is measured in etcd revisions. Store revisions would overstate it,
        because each etcd revision takes up 128 of them, however few changes it has.
        """
        reply = await self._connection.call(
            lambda member: member.maintenance.Status, etcd.StatusRequest()
        )
        self.database_bytes = reply.dbSize
        revisions, state = self._replica.revisions, self._replica.state
        etcd_revision, etcd_floor = (
            revisions.main(state.revision),
            max(0, revisions.main(state.floor)),
        )
        self._samples.add(now, etcd_revision)
        new_floor = self._samples.desired_floor(now, etcd_revision, etcd_floor)
        if new_floor > etcd_floor and self._is_leader():
            await self._raise_floor(revisions.to_store(new_floor))

    async def _compact_behind(self) -> None:
        """Compact etcd up to the revision just below the history floor."""
        compact_revision = self._replica.revisions.main(self._replica.state.floor) - 1
        if not self._may_compact or compact_revision <= max(self._compacted, self._replica.created):
            return
        request = etcd.CompactionRequest(revision=compact_revision)
        try:
            await self._connection.call(lambda member: member.kv.Compact, request)
        except EtcdCompactedError:
            log.info("etcd was compacted already", revision=compact_revision)
        except EtcdDeniedError:
            self._leave_to_etcd()
        self._compacted = compact_revision
