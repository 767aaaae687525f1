"""The leader's write path to etcd: queue commits, evaluate them and send them in transactions.

`run` serves one term, with one transaction in flight at a time. If a response is lost, the
transaction is resent until it is known to have succeeded, or until the term is over and it can no
longer succeed. Only then is the next transaction evaluated. After RETRY_TIMEOUT_S, the waiting
callers get an unknown outcome, and new commits are rejected until etcd responds again.

The head key describes the latest transaction, and every transaction that writes anything rewrites
it. A transaction's fence is its two compares: the term is still current, and the head key is
unchanged. As in etcd's own code, `main` is an etcd revision and `sub` is the position of a change
within it.
"""

from __future__ import annotations

import asyncio
from asyncio import Future
from collections import deque
from collections.abc import Callable, Iterable
from typing import NamedTuple

import structlog

from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.control.store.commands import Commit, CommitResult, Compact
from holdfast.control.store.engine import (
    FatalStoreError,
    NotLeaderError,
    StoreError,
    UnknownOutcomeError,
)
from holdfast.control.store.etcd import event_decoder, values
from holdfast.control.store.etcd.connection import (
    PAUSE_MAX_S,
    PAUSE_S,
    RETRY_TIMEOUT_S,
    EtcdClient,
    EtcdUnreachableError,
)
from holdfast.control.store.etcd.layout import EtcdLayout
from holdfast.control.store.etcd.replica import EtcdReplica
from holdfast.control.store.etcd.transactions import EtcdTransaction, TransactionFence
from holdfast.control.store.group_commit import CommitQueue, PendingCommand
from holdfast.system.process.backoff import next_backoff_s

log = structlog.get_logger()

RESULT_PRUNED = "this commit id is too old: the outcome of its commit is no longer known"
NOT_BEGUN = "this control node is not the leader any more, and the commit had not begun: try again"

Command = Commit | Compact


class EtcdLeadershipLostError(Exception):
    """This control node is no longer the leader. Unanswered commits were not applied."""


class _HeadMovedError(Exception):
    """An abandoned transaction of ours succeeded after all, so commits must be evaluated again."""

    def __init__(self, main: int) -> None:
        super().__init__(main)
        self.main = main


class _IncludedCommand(NamedTuple):
    """A command in a transaction, and the result to return if the transaction succeeds."""

    waiting: PendingCommand
    result: CommitResult


class EtcdWriter:
    """Writes commits to etcd while this node is the leader, which is when `term` is above 0."""

    def __init__(self, connection: EtcdClient, layout: EtcdLayout, replica: EtcdReplica) -> None:
        self.term = 0
        self._connection = connection
        self._layout = layout
        self._replica = replica
        self._queue = CommitQueue()
        self._wake = asyncio.Event()  # set when a command is queued
        self._idle = asyncio.Event()  # set while nothing is queued or in flight
        self._idle.set()
        # The error that rejects new commits while a transaction is resent after its timeout.
        self._stuck: StoreError | None = None
        self._number = 0  # the number of the latest transaction that was created

    def add(self, command: Command, writes: int, size: int) -> Future[CommitResult]:
        """Queue a command, given its write count and size in bytes. `term` must be above 0.

        If this raises StoreError, the command was not queued.
        """
        if self._stuck:
            raise self._stuck
        waiting = PendingCommand(command, writes, size, asyncio.get_running_loop().create_future())
        self._queue.add(waiting)
        self._idle.clear()
        self._wake.set()
        return waiting.done

    async def run(self, term: int, began: Callable[[], None]) -> None:
        """Serve one term until cancelled, calling `began` once its first transaction is applied.

        Raises EtcdLeadershipLostError if another node becomes the leader, or FatalStoreError.
        """
        await self._replica.wait_applied(term)
        try:
            opening = self._new_transaction(term)
            opening.opening = True
            await self._send(term, opening, [])
            if self._replica.head.term != term:
                raise EtcdLeadershipLostError
            self.term = term
            began()
            while True:
                await self._write_group(term, await self._next_group())
        except _HeadMovedError as error:
            raise FatalStoreError(
                f"{self._connection.target}: the store's head was written by another program"
            ) from error
        finally:
            self.term = 0
            self._stuck = None
            self._idle.set()

    async def finish(self) -> None:
        """Wait until every queued command has its result."""
        if self.term:
            await self._idle.wait()

    def reject_queued(self, error: StoreError) -> None:
        """Fail all queued commands with `error`. They were not applied."""
        while self._queue:
            for queued in self._queue.take():
                queued.resolve(error)

    def _new_transaction(self, term: int) -> EtcdTransaction:
        """Return an empty transaction with a number that is unique in this term."""
        self._number = max(self._number, self._replica.head.number) + 1
        return EtcdTransaction(self._replica.state, term, self._number)

    async def _next_group(self) -> deque[PendingCommand]:
        while not self._queue:
            self._wake.clear()
            self._idle.set()
            await self._wake.wait()
            self._idle.clear()
        return deque(self._queue.take())

    async def _write_group(self, term: int, group: deque[PendingCommand]) -> None:
        """Write a group of queued commands, in as many transactions as it needs."""
        included: list[_IncludedCommand] = []
        try:
            while group:
                transaction = self._new_transaction(term)
                included = self._fill(transaction, group)
                if not included:
                    continue
                try:
                    await self._send(term, transaction, included)
                except _HeadMovedError as moved:
                    group.extendleft(entry.waiting for entry in reversed(included))
                    await self._replica.wait_applied(moved.main)
                included = []
        except EtcdLeadershipLostError as error:
            _fail_all([*(entry.waiting for entry in included), *group], NotLeaderError(NOT_BEGUN))
            raise error
        except BaseException as error:
            reason = str(error) or "this control node is no longer the leader"
            unknown = UnknownOutcomeError(f"the commit may or may not have happened: {reason}")
            _fail_all((entry.waiting for entry in included), unknown)
            _fail_all(group, NotLeaderError(NOT_BEGUN))
            raise

    def _fill(
        self, transaction: EtcdTransaction, group: deque[PendingCommand]
    ) -> list[_IncludedCommand]:
        """Move the commands that fit from `group` into `transaction`, and return them.

        A retry of a commit whose ID is already known is resolved at once, and not included.
        """
        included: list[_IncludedCommand] = []
        retries = self._replica.state.retries
        while group:
            queued = group[0]
            command = queued.command
            assert isinstance(command, Command), "`add` queues no epochs, which etcd does not have"
            if isinstance(command, Compact):
                transaction.raise_floor(command.floor)
                included.append(
                    _IncludedCommand(queued, CommitResult((), self._replica.state.revision))
                )
            elif command.id and retries.is_result_pruned(command.id):
                queued.resolve(UnknownOutcomeError(RESULT_PRUNED))
            elif command.id and (earlier_result := retries.find(command.id)) is not None:
                same_count = len(earlier_result.outcomes) == len(command.writes)
                queued.resolve(earlier_result if same_count else UnknownOutcomeError(RESULT_PRUNED))
            else:
                result = transaction.add(command, queued.bytes)
                if result is None:
                    break
                included.append(_IncludedCommand(queued, result))
            group.popleft()
        return included

    async def _send(
        self, term: int, transaction: EtcdTransaction, included: list[_IncludedCommand]
    ) -> None:
        """Send one transaction and resolve its commands.

        Raises EtcdLeadershipLostError, _HeadMovedError or FatalStoreError.
        """
        fence = TransactionFence(term, self._replica.head_revision)
        try:
            main = await self._resend_until_known(
                transaction.request(self._layout, fence), fence, transaction, included
            )
        except (EtcdLeadershipLostError, FatalStoreError, _HeadMovedError):
            raise
        except StoreError as error:
            for entry in included:
                entry.waiting.resolve(error)
            return
        finally:
            self._stuck = None  # nothing is being resent any more
        if transaction.writes:
            await self._replica.wait_applied(main)
        for entry in included:
            result = values.resolve_placeholders(
                entry.result, lambda sub: self._replica.revisions.to_store(main, sub)
            )
            entry.waiting.resolve(result)

    async def _resend_until_known(
        self,
        request: etcd.TxnRequest,
        fence: TransactionFence,
        transaction: EtcdTransaction,
        included: list[_IncludedCommand],
    ) -> int:
        """Resend a transaction until its outcome is known, and return its etcd revision.

        Raises StoreError if it failed and can no longer succeed, EtcdLeadershipLostError or
        _HeadMovedError.
        """
        clock = asyncio.get_running_loop().time
        give_up_at, pause, may_have_applied = clock() + RETRY_TIMEOUT_S, PAUSE_S, False
        while True:
            try:
                reply = await self._connection.attempt(lambda member: member.kv.Txn, request)
            except EtcdUnreachableError as error:
                may_have_applied = True
                if clock() > give_up_at and not self._stuck:
                    self._give_up(included, error)
            except StoreError as error:
                # etcd can report NOSPACE for a transaction that it applied, so check first.
                fence_reply = await self._check_fence(fence, transaction)
                if fence_reply and not fence_reply.succeeded:
                    return self._outcome(fence_reply, fence, transaction)
                if fence_reply and not may_have_applied:
                    raise
                may_have_applied = True
                if clock() > give_up_at and not self._stuck:
                    self._give_up(included, error)
            else:
                return self._outcome(reply, fence, transaction)
            await asyncio.sleep(pause)
            pause = next_backoff_s(pause, PAUSE_S, PAUSE_MAX_S)

    async def _check_fence(
        self, fence: TransactionFence, transaction: EtcdTransaction
    ) -> etcd.TxnResponse | None:
        """Evaluate a transaction's compares without writing. Return None if etcd is unreachable."""
        check = transaction.request(self._layout, fence)
        del check.success[:]
        try:
            reply = await self._connection.attempt(lambda member: member.kv.Txn, check)
        except EtcdUnreachableError:
            return None
        assert isinstance(reply, etcd.TxnResponse)
        return reply

    def _give_up(self, included: list[_IncludedCommand], error: StoreError) -> None:
        """Fail the waiting callers. The transaction is still resent until its outcome is known."""
        log.warning("etcd does not answer", error=str(error))
        self._stuck = error
        unknown = UnknownOutcomeError(f"the commit may or may not have happened: {error}")
        _fail_all((entry.waiting for entry in included), unknown)
        self.reject_queued(error)

    def _outcome(
        self, reply: etcd.TxnResponse, fence: TransactionFence, transaction: EtcdTransaction
    ) -> int:
        """Return the etcd revision at which a transaction was applied, given etcd's response.

        Raises EtcdLeadershipLostError, _HeadMovedError or FatalStoreError if it was not applied.
        """
        if reply.succeeded:
            return reply.header.revision
        leaders, heads = (response.response_range.kvs for response in reply.responses)
        if not heads:
            raise FatalStoreError(f"{self._connection.target}: the store's head was deleted")
        head = event_decoder.decode_value(values.decode_head, heads[0])
        if (head.term, head.number) == (fence.term, transaction.number):
            return heads[0].mod_revision
        if not leaders or leaders[0].create_revision != fence.term:
            raise EtcdLeadershipLostError
        raise _HeadMovedError(heads[0].mod_revision)


def _fail_all(group: Iterable[PendingCommand], error: StoreError) -> None:
    for queued in group:
        queued.resolve(error)
