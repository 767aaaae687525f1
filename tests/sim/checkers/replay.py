"""Check that each response in a simulation matches the state at its revision and real-time order.

A successful write must be the change at its revision, and its precondition must have held just
before. A rejected write must have found the state that it reports. A read or list must return the
state at its revision. An operation sees everything that finished before it began, and nothing that
began after it returned.

An operation is `known` if it received a response. Every value contains the number of the operation
that wrote it, which `origin` extracts. Reports call this checker "R", for replay.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from operator import itemgetter

from holdfast.control.store.commands import (
    ABSENT,
    ANY,
    Key,
    StoreWrite,
    StoreWriteOutcome,
    WriteRejection,
)
from tests.sim.checkers.versions import Versions
from tests.sim.history import NEVER, History, Kind, Operation, origin


def check(history: History) -> Iterator[str]:
    """Yield a message per inconsistent response."""
    versions = Versions(history.changes)
    yield from _check_origins(history)
    for operation in history.operations:
        if not operation.known:
            continue
        if operation.kind == Kind.WRITE:
            yield from _check_write(operation, versions)
        elif operation.kind in (Kind.LIST, Kind.PAGE):
            yield from _check_list(operation, versions)
        else:
            yield from _check_read(operation, versions)
    yield from _check_real_time(history)


def _check_origins(history: History) -> Iterator[str]:
    """Check that every change comes from a write that a client started."""
    requested = {
        (write.key, write.value)
        for operation in history.operations
        if operation.commit
        for write in operation.commit.writes
    }
    failed = {op.number for op in history.operations if op.failed}
    for change in history.changes:
        if change.key.resource.startswith("~"):
            continue  # internal rows, which the control nodes write themselves
        if (change.key, change.value) not in requested:
            yield f"revision {change.revision} ({change.key.name}) matches no client write"
        elif change.value is not None and origin(change.value) in failed:
            yield f"revision {change.revision} belongs to a write reported as not applied"


def _check_write(operation: Operation, versions: Versions) -> Iterator[str]:
    commit, result = operation.commit, operation.result
    assert commit and result
    name = f"write {operation.number}"
    revisions = [outcome.revision for outcome in result.outcomes if outcome.revision]
    if revisions and (
        revisions != [*range(revisions[0], revisions[0] + len(revisions))]
        or result.revision != revisions[-1]
    ):
        yield f"{name} has revisions {revisions} and ends at {result.revision}: not contiguous"
        return
    before = revisions[0] - 1 if revisions else result.revision
    if result.revision > versions.newest:
        yield f"{name} was answered at revision {result.revision}, which no member reached"
        return
    own_writes: dict[Key, int] = {}
    for write, outcome in zip(commit.writes, result.outcomes, strict=True):
        row = versions.at(write.key, before)
        current = own_writes.get(write.key, row.revision if row else 0)
        if outcome.revision:
            yield from _check_applied(name, write, outcome, current, versions)
            own_writes[write.key] = 0 if write.value is None else outcome.revision
        elif not _is_justified(operation, write, outcome, current, versions):
            yield (
                f"{name} was rejected for {write.key.name} as {outcome.rejection} "
                f"({outcome.current}), but revision {current} was stored and the write expected "
                f"{write.expect}"
            )
    for revision in revisions:
        change = versions.changes.get(revision)
        if change and change.end != revisions[-1]:
            yield f"revision {revision} says its commit ends at {change.end}, not {revisions[-1]}"


def _check_applied(
    name: str, write: StoreWrite, outcome: StoreWriteOutcome, current: int, versions: Versions
) -> Iterator[str]:
    change = versions.changes.get(outcome.revision)
    if change is None or (change.key, change.value) != (write.key, write.value):
        yield f"{name} returned revision {outcome.revision}, which is a different change"
    if write.expect not in (ANY, current) or (write.value is None and not current):
        yield f"{name} applied to {write.key.name} but expected {write.expect}, not {current}"


def _is_justified(
    operation: Operation,
    write: StoreWrite,
    outcome: StoreWriteOutcome,
    current: int,
    versions: Versions,
) -> bool:
    """Return whether the rejection is correct, given that the key had revision `current`."""
    commit, result = operation.commit, operation.result
    assert commit and result
    match outcome.rejection:
        case WriteRejection.EXISTS:
            return write.expect == ABSENT and current == outcome.current > 0
        case WriteRejection.STALE:
            return write.expect not in (ABSENT, ANY, current) and current == outcome.current > 0
        case WriteRejection.MISSING:
            return current == 0 and (write.value is None or write.expect > 0)
        case WriteRejection.COMPARE:
            rows = [versions.at(compare.key, result.revision) for compare in commit.compares]
            return any(
                compare.expect not in (ANY, row.revision if row else 0)
                for compare, row in zip(commit.compares, rows, strict=True)
            )
        case WriteRejection.NOT_DONE:
            return any(o.rejection not in (None, WriteRejection.NOT_DONE) for o in result.outcomes)
        case WriteRejection.TERM:
            return commit.term != 0
    return False


def _check_read(operation: Operation, versions: Versions) -> Iterator[str]:
    assert operation.key
    row = versions.at(operation.key, operation.revision)
    if [*operation.rows] != ([row] if row else []):
        yield (
            f"{operation.kind} {operation.number} of {operation.key.name} at revision "
            f"{operation.revision} returned {_names(operation.rows)}, expected "
            f"{_names([row] if row else [])}"
        )


def _check_list(operation: Operation, versions: Versions) -> Iterator[str]:
    rows = versions.all_at(operation.resource, operation.revision)
    if [*operation.rows] != rows:
        yield (
            f"list {operation.number} at revision {operation.revision} returned "
            f"{_names(operation.rows)}, expected {_names(rows)}"
        )


def _names(rows: object) -> str:
    assert isinstance(rows, list | tuple)
    return ", ".join(f"{row.key.name}@{row.revision}" for row in rows) or "nothing"


def _check_real_time(history: History) -> Iterator[str]:
    """Check that the order of revisions is consistent with real time."""
    start_times = _start_times(history)
    completed = [op for op in history.operations if op.known]
    completions = sorted((op.returned, op.result.revision if op.result else op.revision)
                  for op in completed)  # fmt: skip
    highest_returned, index = 0, 0
    for operation in sorted(completed, key=lambda op: op.invoked):
        while index < len(completions) and completions[index][0] < operation.invoked:
            highest_returned, index = max(highest_returned, completions[index][1]), index + 1
        low, high = _revision_bounds(operation)
        if operation.kind not in (Kind.STALE, Kind.PAGE) and low < highest_returned:
            yield (
                f"{operation.kind} {operation.number} is at revision {low}, but {highest_returned} "
                "was returned before it began"
            )
        _, started_at = start_times[bisect_right(start_times, high, key=itemgetter(0)) - 1]
        if high <= start_times[-1][0] and started_at > operation.returned:
            yield (
                f"{operation.kind} {operation.number} saw revision {high} at "
                f"{operation.returned:.3f}, before its write began"
            )


def _revision_bounds(operation: Operation) -> tuple[int, int]:
    """Return the revision that an operation started from, and the highest one that it exposes."""
    if operation.result is None:
        return operation.revision, operation.revision
    revisions = [outcome.revision for outcome in operation.result.outcomes if outcome.revision]
    # A write is evaluated on the state just before its first revision.
    return (revisions[0] - 1 if revisions else operation.result.revision), operation.result.revision


def _start_times(history: History) -> list[tuple[int, float]]:
    """Return each change's revision, with the latest start time of the writes up to it.

    An epoch skips revisions, so they cannot serve as indexes.
    """
    invoked = {op.number: op.invoked for op in history.operations}
    start_times = [(0, 0.0)]
    for change in sorted(history.changes):
        start = 0.0
        if change.value is not None and not change.key.resource.startswith("~"):
            start = invoked.get(origin(change.value), NEVER)
        start_times.append((change.revision, max(start_times[-1][1], start)))
    return start_times
