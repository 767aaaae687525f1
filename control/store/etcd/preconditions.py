"""Evaluate a commit before it is sent to etcd, using the state machine's rules.

The leader evaluates the commit against its local replica of the store. The etcd transaction
succeeds only if that replica was up to date, so the result of a successful transaction is always
valid. etcd assigns revisions only when it applies the transaction, so each change gets a
placeholder revision that encodes its position in the transaction.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import NamedTuple

from holdfast.control.store.commands import (
    ANY,
    Commit,
    CommitResult,
    Key,
    StoreWriteOutcome,
    WriteRejection,
)
from holdfast.control.store.etcd.replica_state import EtcdReplicaState
from holdfast.control.store.etcd.values import placeholder_revision
from holdfast.control.store.state import check_precondition, reject_all


class PlannedChange(NamedTuple):
    """One change to write."""

    key: Key
    value: bytes | None
    """The new value, or None to delete."""
    created: int
    """The key's creation revision, or 0 if this change creates it."""


def evaluate_commit(
    state: EtcdReplicaState, term: int, commit: Commit, before: int, first: int
) -> tuple[CommitResult, list[PlannedChange]]:
    """Return the result of a commit and the changes that it would make.

    The commit must be within the size limits and must not repeat a key. `before` is the store's
    revision just before this commit, or a placeholder for it. A transaction can hold several
    commits, and `first` is the position of this commit's first change in it.
    """
    outcomes, changes = _evaluate(state, term, commit, first)
    end = placeholder_revision(first + len(changes) - 1) if changes else before
    return CommitResult(tuple(outcomes), end), changes


def _evaluate(
    state: EtcdReplicaState, term: int, commit: Commit, first: int
) -> tuple[list[StoreWriteOutcome], list[PlannedChange]]:
    if commit.term not in (0, term):
        return reject_all(commit, WriteRejection.TERM), []
    for compare in commit.compares:
        row = state.row(compare.key)
        revision = row.revision if row else 0
        if compare.expect not in (ANY, revision):
            return reject_all(commit, WriteRejection.COMPARE, revision), []
    rows = [state.row(write.key) for write in commit.writes]
    rejections = [check_precondition(*one) for one in zip(commit.writes, rows, strict=True)]
    if commit.atomic and any(rejections):
        return [one or StoreWriteOutcome(0, WriteRejection.NOT_DONE) for one in rejections], []
    outcomes: list[StoreWriteOutcome] = []
    changes: list[PlannedChange] = []
    for write, row, rejection in zip(commit.writes, rows, rejections, strict=True):
        if rejection is None:
            outcomes.append(StoreWriteOutcome(placeholder_revision(first + len(changes))))
            changes.append(PlannedChange(write.key, write.value, row.created if row else 0))
        else:
            outcomes.append(rejection)
    return outcomes, changes
