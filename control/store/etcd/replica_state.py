"""The etcd engine's in-memory copy of all objects, with their revision and checksum.

The copy accepts only changes that etcd has committed; the module `preconditions` decides what to
write. The checksum is the sum of the checksums of all rows. Every etcd transaction records the
leader's checksum, so a diverged copy is detected at the next transaction.

`retries` holds recent commit IDs and their results, so that a retried commit applies once. `floor`
is the oldest revision that can still be read.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable

from holdfast.control.store.batches.checksums import row_checksum
from holdfast.control.store.commands import Change, StoreRow
from holdfast.control.store.retries import RetryTable
from holdfast.control.store.state import CHECKSUM_MASK, RowTables


class EtcdReplicaState(RowTables):
    """All current rows, with the latest change's revision and the history floor."""

    def __init__(self) -> None:
        super().__init__()
        self.retries = RetryTable()
        self.revision = 0
        self.floor = 0
        self.checksum = 0

    def load(self, rows: Iterable[StoreRow]) -> None:
        """Add rows whose keys are not present yet."""
        for row in rows:
            self._tables.setdefault(row.key.resource, {})[row.key] = row
            self._add_checksum(row_checksum(row))

    def apply(self, change: Change) -> None:
        """Apply one change, which must be newer than all previous ones."""
        key = change.key
        old = self.row(key)
        if old:
            self._add_checksum(-row_checksum(old))
            if change.value is None:
                del self._tables[key.resource][key]
        if change.value is not None:
            self.load([StoreRow(key, change.value, change.revision, change.created)])
        self.revision = change.revision

    def _add_checksum(self, checksum: int) -> None:
        """Add a row's checksum to the total. Pass it negated to remove the row."""
        self.checksum = (self.checksum + checksum) & CHECKSUM_MASK
