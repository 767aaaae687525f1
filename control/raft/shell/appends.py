"""Queue the Raft core's writes, and merge them into batches that each take one transaction.

Writes keep their order. As in the log, a later write's entries overwrite an earlier one's from its
first index on. A snapshot starts a new batch, because it replaces everything before it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import deque

from holdfast.control.raft.core.effects import WriteLog
from holdfast.control.raft.messages import payload_size
from holdfast.control.raft.shell.interfaces import LogBatch


class AppendQueue:
    """A FIFO queue of writes, for batches of up to `batch_bytes`."""

    def __init__(self, batch_bytes: int) -> None:
        self._writes: deque[WriteLog] = deque()
        self._batch_bytes = batch_bytes
        self._awaited = 0  # the number of queued writes that something waits for

    @property
    def urgent(self) -> bool:
        """Whether something is waiting for a queued write.

        If not, the queue holds at most a higher commit index, which need not be durable and can
        join the next batch.
        """
        return self._awaited > 0

    def add(self, write: WriteLog) -> None:
        """Queue a write."""
        self._writes.append(write)
        self._awaited += write.is_awaited

    def take(self) -> LogBatch:
        """Remove and return the next batch, which is empty if nothing is queued."""
        batch, size = LogBatch(), 0
        while self._writes:
            write = self._writes[0]
            size += payload_size(write.entries)
            if batch.is_awaited and (write.snapshot or size > self._batch_bytes):
                break
            self._writes.popleft()
            self._awaited -= write.is_awaited
            _merge(batch, write)
        return batch


def _merge(batch: LogBatch, write: WriteLog) -> None:
    if write.number:
        batch.number = write.number
    if write.hard_state:
        batch.hard_state = write.hard_state
    if write.snapshot:
        batch.snapshot = write.snapshot
    if write.entries:
        first = write.entries[0].index
        if batch.entries and first <= batch.entries[-1].index:
            del batch.entries[max(0, first - batch.entries[0].index) :]
        batch.entries += write.entries
    batch.replies += write.replies
