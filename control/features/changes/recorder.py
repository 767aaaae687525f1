"""Turns the leader's committed writes into stored history, and keeps that within its limits.

The recorder sleeps until a write arrives or a row expires. It then works in rounds, at most one a
second and each of limited size, so it takes a small share of the CPU however many writes there
are. What a leader has not stored when it crashes or loses its leadership is missing from the
history: normally the last second.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable
from itertools import islice
from typing import TYPE_CHECKING, Any

import structlog

from holdfast.api.objects import conditions, rollouts
from holdfast.api.rpc.v1 import changes_pb2 as wire
from holdfast.control.features.changes import backlog, differences, rows
from holdfast.control.features.changes.backlog import ChangeBacklog, QueuedWrite
from holdfast.control.features.changes.rows import ChangeSeries, HistoryRow
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from holdfast.control.store.engine import StoreError
from holdfast.control.timeslice import Slices, collect
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import shield, wait_for_event
from holdfast.system.process.side_work import log_failure
from holdfast.system.text.redaction import redact_credentials

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.registry.observers import ObservedCommit

ROUND_S = 1.0
ROUND_WEIGHT = 500_000
"""The work of one round: about 1,600 creations, or 150 updates of small objects."""
FLUSH_WEIGHT = 4 * ROUND_WEIGHT
"""The work that is done for a reader, or at shutdown."""
FLUSH_TIMEOUT_S = 10.0
SHUTDOWN_TIMEOUT_S = 2.0
"""How long a reader and a shutdown wait for the store, which may have lost its quorum."""
FIELDS_MAX = 20
"""The most fields that are listed for one change. The rest are counted."""
COMPARED_BYTES_MAX = 256 << 10
"""The fields of a larger object are not compared, unless it is a ConfigMap or a Secret."""
ABANDONED_MAX = 100
TRIMMED_SHARE = 0.9
"""The share of the size limit to which a full history is reduced."""
EXPIRY_DELAY_S = 60.0
"""How long an expired row may stay, so that several are removed together."""
COMMIT_WRITES_MAX = 64

log = structlog.get_logger()


class ChangeRecorder:
    """Records the changes of the last `age_s_max` seconds in at most `bytes_max` of the store.

    With an age of 0 it only removes what was recorded before. `clock` returns Unix seconds.
    """

    def __init__(
        self, cache: Cache, clock: Callable[[], float], age_s_max: float, bytes_max: int
    ) -> None:
        self.age_s_max = age_s_max
        self._cache = cache
        self._clock = clock
        self._bytes_max = bytes_max
        self._backlog = ChangeBacklog(cache)
        self._abandoned: list[ObservedCommit] = []
        self._has_work = asyncio.Event()
        self._lock = asyncio.Lock()
        self._term: int | None = None  # None while this control node does not lead
        self._tails: dict[ChangeSeries, Key] = {}  # the row to which each series appends
        self._unsaved: dict[Key, bytes | None] = {}
        self._size_bytes = 0
        self._trim_at = 0.0

    def observe(self, commit: ObservedCommit) -> None:
        """Queue a commit's writes. This is the registry's `CommitObserver`."""
        if not self.age_s_max or not backlog.may_record(commit.caller):
            return
        if commit.outcomes is not None:
            self._backlog.add(commit)
        elif len(self._abandoned) < ABANDONED_MAX:
            self._abandoned.append(commit)  # by the next round, the cache shows what became of it
        if self._backlog or self._abandoned:
            self._has_work.set()

    async def run(self, term: int) -> None:
        """Store and expire changes until cancelled. Call it in each leader term."""
        self._term, self._trim_at = term, 0.0
        try:
            while True:
                await asyncio.sleep(ROUND_S)
                self._has_work.clear()
                abandoned, self._abandoned = self._abandoned, []
                for commit in abandoned:
                    with log_failure("change not recorded"):
                        self._backlog.add(commit)
                await self._round(ROUND_WEIGHT)
                if self._backlog or self._unsaved or self._size_bytes > self._bytes_max:
                    continue
                wait_s = self._trim_at - self._clock()
                await wait_for_event(self._has_work, None if wait_s == math.inf else wait_s)
        finally:
            self._term = None
            self._tails.clear()
            self._unsaved.clear()

    async def flush(self, timeout_s: float = FLUSH_TIMEOUT_S) -> None:
        """Store the queued changes now, as far as that is quick. Only the leader does anything."""
        if self._backlog or self._lock.locked():
            # The round continues if the caller gives up, so that it loses no change.
            with contextlib.suppress(TimeoutError):
                async with concurrency.timeout(timeout_s):
                    await shield(self._round(FLUSH_WEIGHT))

    async def stop(self) -> None:
        """Store the queued changes before the control node hands over its leadership."""
        await self.flush(SHUTDOWN_TIMEOUT_S)

    async def _round(self, weight: int) -> None:
        async with self._lock:
            if self._term is None:
                return
            try:
                await self._save()  # what an earlier round could not store
                await self._record(weight)
                await self._save()
                if self._size_bytes > self._bytes_max or self._clock() >= self._trim_at:
                    await self._trim()
                    await self._save()
            except StoreError as error:
                log.debug("change history not stored, retrying", why=str(error))
            except Exception:  # a missing record must not stop the control node
                log.exception("change history not stored")

    async def _record(self, weight: int) -> None:
        slices = Slices()
        batches: dict[ChangeSeries, wire.ChangeHistoryReply] = {}
        for write in self._backlog.take(weight):
            await slices.pause()
            try:
                change = await _describe(write, slices)
            except Exception:  # an object that cannot be compared must not stop the control node
                log.exception("change not recorded", resource=write.kind.resource, name=write.name)
                continue
            if change is None:
                continue
            if write.series not in batches:
                batches[write.series] = wire.ChangeHistoryReply()
            batch = batches[write.series]
            batch.changes.append(change)
            if (change.fields or len(batch.changes) % 64 == 0) and (
                batch.ByteSize() >= rows.CONTENT_BYTES_MAX
            ):
                self._append(write.series, batches.pop(write.series))
        for series, batch in batches.items():
            await slices.pause()
            self._append(series, batch)
        for key, time in self._backlog.take_gaps():
            self._mark_gap(key, time)

    def _append(self, series: ChangeSeries, batch: wire.ChangeHistoryReply) -> None:
        """Add changes to the last row of their series, or begin a new row."""
        times = [change.time for change in batch.changes]
        first, last, content = min(times), max(times), batch.SerializeToString()
        key = series.key(batch.changes[0].revision)
        tail_key = self._tails.pop(series, None)
        if tail_key and tail_key not in self._unsaved and (entry := self._cache.get(*tail_key)):
            tail = rows.decode(entry)
            if last - tail.first_time < rows.SPAN_S_MAX:
                key, content = tail_key, tail.content() + content
                first, last = min(first, tail.first_time), max(last, tail.last_time)
                self._size_bytes -= tail.size_bytes
        self._put(key, rows.encode(first, last, content), last)
        if len(content) < rows.CONTENT_BYTES_MAX:
            self._tails[series] = key

    def _mark_gap(self, key: Key, time: float) -> None:
        entry = self._cache.get(*key)
        if entry is None or rows.decode(entry).last_time < time:
            self._put(key, rows.encode(time, time), time)

    def _put(self, key: Key, value: bytes, last_time: float) -> None:
        self._unsaved[key] = value
        self._size_bytes += rows.OVERHEAD_BYTES + len(value)
        self._trim_at = min(self._trim_at, last_time + self.age_s_max + EXPIRY_DELAY_S)

    async def _save(self) -> None:
        """Commit the unsaved rows. Repeating that after a StoreError does no harm."""
        while self._unsaved and self._term is not None:
            items = [*islice(self._unsaved.items(), COMMIT_WRITES_MAX)]
            writes = [StoreWrite(key, value, ANY) for key, value in items]
            await self._cache.engine.commit(Commit(b"", writes, term=self._term))
            for key, _ in items:
                self._unsaved.pop(key, None)

    async def _trim(self) -> None:
        """Drop the rows that have expired, and more if the history is too large."""
        slices = Slices()
        cutoff = self._clock() - self.age_s_max if self.age_s_max else math.inf
        stored = await collect(map(rows.decode, self._cache.list(rows.RESOURCE)), slices)
        kept = sorted(row for row in stored if row.last_time > cutoff)
        self._unsaved |= {row.key: None for row in stored if row.last_time <= cutoff}
        evicted: list[HistoryRow] = []
        self._size_bytes = sum(row.size_bytes for row in kept)
        if self._size_bytes > self._bytes_max:
            target_bytes = int(self._bytes_max * TRIMMED_SHARE)
            evicted = await collect(rows.evictions(kept, target_bytes), slices)
        self._trim_at = kept[0].last_time + self.age_s_max + EXPIRY_DELAY_S if kept else math.inf
        for row in sorted(evicted):
            await slices.pause()
            self._unsaved[row.key] = None
            self._size_bytes -= row.size_bytes
        gaps = {row.gap_key(): row.last_time for row in sorted(evicted) if not row.is_gap}
        for key, time in gaps.items():
            self._mark_gap(key, time)
        kept_keys = {row.key for row in kept}
        self._tails = {series: key for series, key in self._tails.items() if key in kept_keys}


async def _describe(write: QueuedWrite, slices: Slices) -> wire.ObjectChange | None:
    """Return the record of a write, or None if it changed nothing of interest."""
    resource = write.kind.resource
    change = wire.ObjectChange(
        time=write.time,
        user=write.series.user,
        impersonator=write.impersonator,
        action=write.action,
        operation=write.operation,
        resource=resource,
        kind=write.kind.kind,
        namespace=write.series.namespace,
        name=write.name,
        revision=write.revision,
    )
    if write.action != backlog.CHANGED:
        return change
    if write.operation == backlog.ROLLBACK:
        return _with_rollback(change, write)
    is_large = max(len(write.old), len(write.new)) > COMPARED_BYTES_MAX
    if is_large and resource not in ("configmaps", "secrets"):
        return change
    for difference in differences.compare(write.kind, write.old, write.new):
        await slices.pause()
        if difference is None or (
            write.operation == backlog.TAINT and difference.path != "spec.taints"
        ):
            continue
        if len(change.fields) < FIELDS_MAX:
            change.fields.append(differences.to_field_change(resource, difference))
        else:
            change.omitted_fields += 1
    return change if change.fields else None


def _with_rollback(change: wire.ObjectChange, write: QueuedWrite) -> wire.ObjectChange | None:
    """Add the reason for an automatic rollback, or return None unless this write began one."""
    message_type: Any = write.kind.message
    old, new = (message_type.FromString(data).status.conditions for data in (write.old, write.new))
    name = rollouts.ROLLED_BACK
    if conditions.is_true(old, name) or not conditions.is_true(new, name):
        return None
    reason = redact_credentials(conditions.condition(new, name).message)
    reason = reason[: differences.VALUE_CHARACTERS_MAX]
    change.fields.add(path=f"status.conditions[{name}].message", after=reason)
    return change
