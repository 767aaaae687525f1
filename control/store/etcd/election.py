"""Leader election among the control nodes on etcd, using a key attached to a lease.

The term is the create revision of the leader key, so it never repeats. Every transaction compares
it, so a node that has lost its lease cannot write even before it notices. `run` waits until there
is no leader, takes the key, runs the writer for the term, and starts over when leadership is lost.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

import structlog

from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.control.store.engine import FatalStoreError, NotLeaderError, StoreError
from holdfast.control.store.etcd import values
from holdfast.control.store.etcd.connection import (
    PAUSE_MAX_S,
    PAUSE_S,
    EtcdClient,
    EtcdUnreachableError,
    GrpcioError,
)
from holdfast.control.store.etcd.layout import EtcdLayout
from holdfast.control.store.etcd.lease_renewer import LeaseRenewer
from holdfast.control.store.etcd.replica import EtcdReplica
from holdfast.control.store.etcd.transactions import created_at, get_op, put_op
from holdfast.control.store.etcd.writer import NOT_BEGUN, EtcdLeadershipLostError, EtcdWriter
from holdfast.system.process.backoff import next_backoff_s

log = structlog.get_logger()

LEASE_S = 2
"""The lease TTL. etcd grants no shorter one with its default election timeout of 1 s."""
RENEWALS_PER_LEASE = 4
"""The number of renewals per lease TTL."""
OVERDUE_S = 0.75
"""After this time without a renewal, a thread renews the lease for a busy event loop."""
SILENT_LEASES = 2
"""The number of lease TTLs without a response after which the leader gives up its term."""
REVOKE_TIMEOUT_S = 1.0


class EtcdElection:
    """The election loop. Run `run` as a task, and call `resign` at shutdown."""

    def __init__(
        self,
        connection: EtcdClient,
        layout: EtcdLayout,
        replica: EtcdReplica,
        writer: EtcdWriter,
        me: values.LeaderRecord,
        cpu_clock: Callable[[], float] | None = None,
    ) -> None:
        """`me` is the record that this control node stores in the leader key when it wins.

        With `cpu_clock`, the event loop's CPU time, a thread renews the lease for a busy loop.
        """
        self._connection = connection
        self._layout = layout
        self._replica = replica
        self._writer = writer
        self._me = me
        self._lease = 0
        self._cpu_clock = cpu_clock

    async def run(self, on_term: Callable[[int], None]) -> None:
        """Campaign whenever there is no leader, until cancelled. Raises FatalStoreError.

        The callback gets the term once its first transaction is applied, and 0 when the term ends.
        """
        pause = PAUSE_S
        while True:
            while self._replica.term:
                await self._replica.wait_for_leader_change()
            try:
                term = await self._campaign()
                pause = PAUSE_S
                if term:
                    await self._lead(term, on_term)
            except FatalStoreError:
                raise
            except StoreError as error:
                log.warning("leader election failed", error=str(error))
                pause = next_backoff_s(pause, PAUSE_S, PAUSE_MAX_S)
            await self.resign()
            await asyncio.sleep(pause)

    async def resign(self) -> None:
        """Revoke the lease, so that another node can take over immediately."""
        lease, self._lease = self._lease, 0
        if not lease:
            return
        request = etcd.LeaseRevokeRequest(ID=lease)
        try:
            await self._connection.call(
                lambda member: member.lease.LeaseRevoke, request, REVOKE_TIMEOUT_S
            )
        except StoreError as error:  # the lease expires anyway
            log.info("failed to revoke the lease", error=str(error))

    async def _campaign(self) -> int:
        """Get a lease and take the leader key. Return the term, or 0 if another node has it."""
        grant = etcd.LeaseGrantRequest(TTL=LEASE_S)
        granted = await self._connection.call(lambda member: member.lease.LeaseGrant, grant)
        self._lease = granted.ID
        key = self._layout.leader
        request = etcd.TxnRequest(
            compare=[created_at(key, 0)],
            success=[put_op(key, values.encode_leader(self._me), granted.ID)],
            failure=[get_op(key)],
        )
        reply = await self._connection.call(lambda member: member.kv.Txn, request)
        if reply.succeeded:
            return int(reply.header.revision)
        kvs = reply.responses[0].response_range.kvs
        # If the key has our lease, an earlier attempt succeeded but its response was lost.
        holds_key = kvs and kvs[0].lease == granted.ID
        return int(kvs[0].create_revision) if holds_key else 0

    async def _lead(self, term: int, on_term: Callable[[int], None]) -> None:
        """Lead one term, until leadership is lost."""
        log.info("leading", term=term)

        def on_started() -> None:
            on_term(term)

        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._keep_alive(self._lease))
                tasks.create_task(self._watch(term))
                tasks.create_task(self._writer.run(term, on_started))
        except* EtcdLeadershipLostError:
            log.warning("leadership lost", term=term)
        except* FatalStoreError as group:
            raise group.exceptions[0] from None
        finally:
            self._writer.reject_queued(NotLeaderError(NOT_BEGUN))
            on_term(0)

    async def _watch(self, term: int) -> None:
        """End the term when the leader key is deleted or replaced."""
        await self._replica.wait_applied(term)
        while self._replica.term == term:
            await self._replica.wait_for_leader_change()
        raise EtcdLeadershipLostError

    async def _keep_alive(self, lease: int) -> None:
        """Keep the lease alive.

        Raises EtcdLeadershipLostError if it expires, or if renewals go unanswered.
        """
        renewer = LeaseRenewer(self._connection, lease, OVERDUE_S)
        async with (
            renewer.running(self._cpu_clock) if self._cpu_clock else contextlib.nullcontext()
        ):
            while asyncio.get_running_loop().time() < renewer.renewed_at + SILENT_LEASES * LEASE_S:
                try:
                    await self._renew_on_member(renewer)
                except StoreError as error:
                    log.info("retrying the lease renewal", error=str(error))
                await asyncio.sleep(PAUSE_S)
        raise EtcdLeadershipLostError

    async def _renew_on_member(self, renewer: LeaseRenewer) -> None:
        """Renew the lease on one etcd member until that fails.

        Raises StoreError or EtcdLeadershipLostError.
        """
        connection, member = self._connection, self._connection.member
        call = None
        try:
            call = member.lease.LeaseKeepAlive(metadata=await connection.metadata(member))
            while True:
                sent_at = renewer.attempted_at = asyncio.get_running_loop().time()
                async with connection.waiting_for(member, LEASE_S / RENEWALS_PER_LEASE):
                    await call.write(etcd.LeaseKeepAliveRequest(ID=renewer.lease))
                    reply = await call.read()
                if not isinstance(reply, etcd.LeaseKeepAliveResponse):
                    raise EtcdUnreachableError(f"{connection.target} ended the renewal")
                if reply.TTL <= 0:
                    raise EtcdLeadershipLostError
                renewer.confirm(sent_at)
                await asyncio.sleep(LEASE_S / RENEWALS_PER_LEASE)
        except GrpcioError as error:
            connection.fail_over(member)
            raise connection.translate_error(error, member) from error
        except asyncio.InvalidStateError as error:  # the stream ended before the write
            connection.fail_over(member)
            raise EtcdUnreachableError(f"{connection.target} ended the renewal") from error
        finally:
            if call:
                call.cancel()
