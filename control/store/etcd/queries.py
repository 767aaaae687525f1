"""One-off reads from etcd: the initial load, list pages at past revisions, and change history.

Current changes do not come from here. They reach the store's local replica through its watch.

All reads are linearizable at a fixed revision, so a lagging etcd member waits instead of returning
stale data.

As in etcd's own code, `main` is an etcd revision and `sub` is the position of a change within it.
The head key describes the latest transaction, and every transaction rewrites it.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing

from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.control.store.commands import Change, Key, StoreRow
from holdfast.control.store.engine import StoreError
from holdfast.control.store.etcd import event_decoder, values
from holdfast.control.store.etcd.connection import PAUSE_MAX_S, EtcdClient, EtcdUnreachableError
from holdfast.control.store.etcd.layout import EtcdLayout
from holdfast.control.store.etcd.revisions import CHANGES_MAX, RevisionMap
from holdfast.control.store.etcd.transactions import get_op
from holdfast.control.store.etcd.watch import revisions_between
from holdfast.system.process import concurrency

LOAD_BYTES = 1 << 20
"""The target size of one response. The number of keys requested adapts to their size."""
LOAD_KEYS_MAX = 1_000
HISTORY_S = 30.0
"""The timeout of a history read. etcd gathers 1,000 transactions before it sends the first."""
HISTORY_BYTES = 16 << 20
"""The total size of values after which a history read stops early."""


async def read_all(
    connection: EtcdClient, layout: EtcdLayout
) -> AsyncGenerator[tuple[int, list[etcd.KeyValue]], None]:
    """Yield (etcd revision, keys) chunks with all of the store's keys at one revision, in order.

    Raises StoreError, or EtcdCompactedError if the read outlasts etcd's history.
    """
    start, revision, limit = layout.start, 0, LOAD_KEYS_MAX // 10
    while True:
        request = etcd.RangeRequest(key=start, range_end=layout.end, limit=limit, revision=revision)
        reply = await connection.call(lambda member: member.kv.Range, request)
        revision = revision or reply.header.revision
        kvs = list(reply.kvs)
        yield revision, kvs
        if not reply.more or not kvs:
            return
        start = kvs[-1].key + b"\0"
        row_bytes = reply.ByteSize() // len(kvs) + 1
        limit = max(1, min(LOAD_KEYS_MAX, LOAD_BYTES // row_bytes))


async def read_page(
    connection: EtcdClient,
    layout: EtcdLayout,
    revisions: RevisionMap,
    scope: tuple[str, str],
    revision: int,
    after: Key | None,
    limit: int,
) -> list[StoreRow]:
    """Return objects as of a store revision, like `Engine.page`. `scope` is (resource, namespace).

    Raises EtcdCompactedError or StoreError.
    """
    main = revisions.main(revision)
    if main < 1:
        return []
    start, end = layout.scope(*scope, after)
    objects_request = etcd.RangeRequest(key=start, range_end=end, limit=limit, revision=main)
    head_request = etcd.RangeRequest(key=layout.head, revision=main)
    request = etcd.TxnRequest(
        success=[
            etcd.RequestOp(request_range=objects_request),
            etcd.RequestOp(request_range=head_request),
        ]
    )
    reply = await connection.call(lambda member: member.kv.Txn, request)
    page_range, heads = (response.response_range for response in reply.responses)
    rows = [event_decoder.row(layout, revisions, kv) for kv in page_range.kvs]
    if not heads.kvs or heads.kvs[0].mod_revision != main:
        return rows
    # `counts` has the number of changes in each commit of the transaction at `main`. If `revision`
    # is that transaction's last change, the rows are already correct.
    counts = event_decoder.decode_value(values.decode_head, heads.kvs[0]).counts
    if sum(counts) <= revisions.sub(revision) + 1:
        return rows
    return await _page_inside_transaction(
        connection, layout, revisions, scope, revision, after, limit
    )


async def _page_inside_transaction(
    connection: EtcdClient,
    layout: EtcdLayout,
    revisions: RevisionMap,
    scope: tuple[str, str],
    revision: int,
    after: Key | None,
    limit: int,
) -> list[StoreRow]:
    """Return a page at a revision inside a transaction.

    It is the page before that transaction, with the transaction's changes up to `revision` applied.
    """
    main = revisions.main(revision)
    before = revisions.to_store(main - 1, CHANGES_MAX - 1)
    applied = [
        change
        for change in await read_history(
            connection, layout, revisions, before, (main, main), CHANGES_MAX
        )
        if change.revision <= revision and _within(change.key, scope, after)
    ]
    rows = await read_page(
        connection, layout, revisions, scope, before, after, limit + len(applied)
    )
    merged = {row.key: row for row in rows}
    for change in applied:
        merged.pop(change.key, None)
        if change.value is not None:
            row = StoreRow(change.key, change.value, change.revision, change.created)
            merged[change.key] = row
    return [merged[key] for key in sorted(merged)][:limit]


def _within(key: Key, scope: tuple[str, str], after: Key | None) -> bool:
    resource, namespace = scope
    in_scope = key.resource == resource and namespace in ("", key.namespace)
    return in_scope and (after is None or key > after)


async def read_history(
    connection: EtcdClient,
    layout: EtcdLayout,
    revisions: RevisionMap,
    after: int,
    span: tuple[int, int],
    limit: int,
) -> list[Change]:
    """Return the changes after the store revision `after`.

    `span` is the inclusive range of etcd revisions to read. Its last revision must have written one
    of the store's keys, because the read ends only when it sees that revision. Reading stops early
    at the end of a transaction once there are `limit` changes or HISTORY_BYTES. Raises
    WatchCompactedError, ForeignWriteError or StoreError.
    """
    previous_row = event_decoder.from_prev_kv(layout, revisions)
    changes: list[Change] = []
    total_bytes = 0
    start, end = max(span[0], revisions.main(after + 1)), span[1]
    clock = asyncio.get_running_loop().time
    deadline = clock() + HISTORY_S
    while start <= end and len(changes) < limit and total_bytes < HISTORY_BYTES:
        try:
            async with (
                concurrency.timeout_at(deadline),
                aclosing(revisions_between(connection, layout, start, end)) as stream,
            ):
                async for main, events in stream:
                    parsed = event_decoder.parse(layout, main, events)
                    for commit in event_decoder.decode_commits(
                        layout, revisions, parsed, previous_row
                    ):
                        changes += [change for change in commit if change.revision > after]
                        total_bytes += sum(len(change.value or b"") for change in commit)
                    start = main + 1
                    if len(changes) >= limit or total_bytes >= HISTORY_BYTES:
                        break
        except TimeoutError as error:
            if changes:
                break
            raise EtcdUnreachableError(
                f"{connection.target} did not return history in time"
            ) from error
        except EtcdUnreachableError:
            if clock() >= deadline:
                raise
            await asyncio.sleep(PAUSE_MAX_S)
    return changes


async def head_revision(connection: EtcdClient, layout: EtcdLayout, retry_timeout_s: float) -> int:
    """Return the etcd revision of the latest transaction, read linearizably. Raises StoreError."""
    request = etcd.TxnRequest(success=[get_op(layout.head)])
    reply = await connection.call(lambda member: member.kv.Txn, request, retry_timeout_s)
    kvs = reply.responses[0].response_range.kvs
    if not kvs:
        raise StoreError(f"{connection.target}: the store under {layout.start!r} is gone")
    return int(kvs[0].mod_revision)
