"""The store's deterministic state machine, which turns commits into results and changes.

It checks preconditions and terms and assigns revisions, in log order. Every member that applies the
same log therefore has the same state, which members verify by comparing `StorePosition.checksum`.
It never raises on bad input: an invalid commit gets a result with rejections.

The retry table holds recent commit IDs and their results, so that a retried commit applies once.
The history floor is the oldest revision that can still be read.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from holdfast.control.sequences import sized_chunks
from holdfast.control.store import epochs
from holdfast.control.store.batches import columns, creations
from holdfast.control.store.batches.checksums import row_checksum
from holdfast.control.store.commands import (
    ABSENT,
    ANY,
    Change,
    Commit,
    CommitResult,
    Epoch,
    Key,
    StoreRow,
    StoreWrite,
    StoreWriteOutcome,
    WriteRejection,
    limit_violation,
    new_tuple,
)
from holdfast.control.store.engine import PART_BYTES_MAX, PART_WRITES_MAX
from holdfast.control.store.retries import RetryRow, RetryTable

CHECKSUM_MASK = (1 << 63) - 1


class AppliedCommit(NamedTuple):
    """The effects of applying one commit."""

    result: CommitResult | None
    """None if the commit is a retry whose result has been pruned."""
    changes: tuple[Change, ...]
    retry_row: RetryRow | None
    """The new row of the retry table, or None for a retry or a commit without an ID."""


@dataclass(slots=True)
class StorePosition:
    """The revision, history floor and checksum of a state."""

    revision: int = 0
    floor: int = 0
    checksum: int = 0
    """The sum of all row checksums, modulo 2^63."""


class RowTables:
    """The current objects in memory, by resource. Each engine's state adds how they change."""

    def __init__(self) -> None:
        self._tables: dict[str, dict[Key, StoreRow]] = {}

    def __len__(self) -> int:
        return sum(map(len, self._tables.values()))

    def row(self, key: Key) -> StoreRow | None:
        """Return the object at `key`, or None."""
        table = self._tables.get(key.resource)
        return table.get(key) if table else None

    def rows(self, resource: str) -> list[StoreRow]:
        """Return the objects of a resource, sorted by namespace and name."""
        return sorted(self._tables.get(resource, {}).values())

    def all_rows(self) -> Iterator[StoreRow]:
        """Yield every object, in no particular order."""
        for table in self._tables.values():
            yield from table.values()

    def as_changes(self) -> Iterator[list[Change]]:
        """Yield every object as a change, oldest first, in chunks for the engine's listeners."""
        ordered = sorted(self.all_rows(), key=lambda row: row.revision)
        for rows in sized_chunks(
            ordered, lambda row: len(row.value), PART_BYTES_MAX, PART_WRITES_MAX
        ):
            yield [Change(r.revision, r.key, r.value, None, r.created, 0, r.revision) for r in rows]


class StoreState(RowTables):
    """All current objects, the retry table and the position."""

    def __init__(self, retries: RetryTable | None = None) -> None:
        super().__init__()
        self.retries = retries or RetryTable()
        self.position = StorePosition()

    def load(self, rows: Iterable[StoreRow]) -> None:
        """Add rows from the database.

        This updates the checksum; the caller sets revision and floor.
        """
        for row in rows:
            self._put(row)

    def compact(self, floor: int) -> None:
        """Raise the history floor. It never decreases and never exceeds the revision."""
        self.position.floor = max(self.position.floor, min(floor, self.position.revision))

    def begin_epoch(self, epoch: Epoch) -> AppliedCommit:
        """Skip ahead to an epoch's first revision, which is that of the record of the gap."""
        writes = []
        if epoch.first > self.position.revision:
            value = epochs.encode_with(epochs.gaps(self.row), self.position.revision, epoch)
            writes.append(StoreWrite(epochs.KEY, value, ANY))
            self.position.revision = epoch.first - 1
        return self.apply(0, Commit(b"", writes))

    def apply(self, term: int, commit: Commit) -> AppliedCommit:
        """Apply one commit from a log entry of `term`.

        A retried commit ID returns the original result and changes nothing.
        """
        if commit.id:
            earlier_result = self.retries.find(commit.id)
            if earlier_result is not None or self.retries.is_result_pruned(commit.id):
                return AppliedCommit(earlier_result, (), None)
        outcomes, changes = self._execute(term, commit)
        result = CommitResult(tuple(outcomes), self.position.revision)
        retry_row = self.retries.remember(commit.id, result) if commit.id else None
        return AppliedCommit(result, tuple(changes), retry_row)

    def _execute(
        self, term: int, commit: Commit
    ) -> tuple[list[StoreWriteOutcome], Sequence[Change]]:
        if commit.term not in (0, term):  # a commit with the term 0 is valid in any term
            return reject_all(commit, WriteRejection.TERM), []
        if commit.atomic:
            rejections = self._check_atomic(commit)
            if rejections:
                return rejections, []
        creation = self._create(commit.writes) if len(commit.writes) >= columns.WRITES_MIN else None
        if creation:
            return creation.outcomes, creation.changes
        applied: list[_PartialChange] = []
        outcomes = [self._write(write, applied) for write in commit.writes]
        last_revision = (
            self.position.revision
        )  # known only now, because rejected writes use no revision
        return outcomes, [new_tuple(Change, (*record, last_revision)) for record in applied]

    def _check_atomic(self, commit: Commit) -> list[StoreWriteOutcome]:
        """Return the outcomes of an atomic commit that must be rejected, or an empty list."""
        if limit_violation(commit):
            return reject_all(commit, WriteRejection.LIMIT)
        for compare in commit.compares:
            row = self.row(compare.key)
            revision = row.revision if row else 0
            if compare.expect not in (ANY, revision):
                return reject_all(commit, WriteRejection.COMPARE, revision)
        rejections = [check_precondition(write, self.row(write.key)) for write in commit.writes]
        if not any(rejections):
            return []
        return [
            rejection or StoreWriteOutcome(0, WriteRejection.NOT_DONE) for rejection in rejections
        ]

    def _create(self, writes: Sequence[StoreWrite]) -> creations.BulkCreation | None:
        """Apply the writes in bulk if they are all plain creations. Otherwise return None."""
        resource = writes[0].key.resource
        position, table = self.position, self._tables.get(resource, {})
        creation = creations.create_all(table, writes, position.revision)
        if creation:
            table.update(creation.rows)
            self._tables[resource] = table
            position.revision += len(writes)
            position.checksum = (position.checksum + creation.checksum) & CHECKSUM_MASK
        return creation

    def _write(self, write: StoreWrite, applied: list[_PartialChange]) -> StoreWriteOutcome:
        """Check the precondition of one write and apply it, appending its change to `applied`."""
        key, value, expect = write
        table = self._tables.get(key[0])
        row = table.get(key) if table else None
        if row is not None or value is None or expect > 0:
            rejection = check_precondition(write, row)
            if rejection:
                return rejection
        position = self.position
        position.revision = revision = position.revision + 1
        created, previous, previous_revision = revision, None, 0
        if row is not None:
            _, previous, previous_revision, created = row
            position.checksum = (position.checksum - row_checksum(row)) & CHECKSUM_MASK
        if value is not None:
            self._put(new_tuple(StoreRow, (key, value, revision, created)))
        else:
            assert table is not None  # deleting an absent key was rejected above
            del table[key]
        applied.append((revision, key, value, previous, created, previous_revision))
        outcome: StoreWriteOutcome = new_tuple(StoreWriteOutcome, (revision, None, 0))
        return outcome

    def _put(self, row: StoreRow) -> None:
        key = row[0]
        table = self._tables.get(key[0])
        if table is None:
            table = self._tables[key[0]] = {}
        table[key] = row
        position = self.position
        position.checksum = (position.checksum + row_checksum(row)) & CHECKSUM_MASK


_PartialChange = tuple[int, Key, bytes | None, bytes | None, int, int]
"""The fields of a `Change` except the last one, `end`, which is the last revision of its commit."""


def reject_all(
    commit: Commit, rejection: WriteRejection, current: int = 0
) -> list[StoreWriteOutcome]:
    """Return outcomes that reject every write of a commit for the same reason.

    If a comparison failed, `current` is the actual revision of the compared key.
    """
    return [StoreWriteOutcome(0, rejection, current) for _ in commit.writes]


def check_precondition(write: StoreWrite, row: StoreRow | None) -> StoreWriteOutcome | None:
    """Return the rejection of a write given the current `row`, or None if it can be applied."""
    if row is None:
        if write.value is None or write.expect > 0:
            return StoreWriteOutcome(0, WriteRejection.MISSING)
        return None
    if write.expect in (ANY, row.revision):
        return None
    rejection = WriteRejection.EXISTS if write.expect == ABSENT else WriteRejection.STALE
    return StoreWriteOutcome(0, rejection, row.revision)
