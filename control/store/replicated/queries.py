"""Read queries on a member's store: status, all objects, old revisions and past commit results.

Old revisions combine the saved state in SQLite (read through the `image` module) with the unsaved
changes in memory (`write_behind.tail`). Memory is read first, so a change that is flushed in
between is seen at least once.

The history floor is the oldest revision that can still be read. It is checked both before and after
reading the saved state, because the history below it may be deleted meanwhile.
"""

from __future__ import annotations

from collections.abc import Iterator

from holdfast.control.raft.shell.interfaces import MemberState
from holdfast.control.store import epochs, image
from holdfast.control.store.commands import Change, Key, StoreRow
from holdfast.control.store.engine import (
    EngineStatus,
    ExpiredError,
    StoreError,
)
from holdfast.control.store.history import overlay
from holdfast.control.store.replicated.loader import OpenStore


def status(store: OpenStore, view: MemberState, file_bytes: int) -> EngineStatus:
    """Return the engine's status, given the member's Raft state."""
    position = store.state.position
    return EngineStatus(
        store.write_behind.saved_meta.cluster_id,
        position.revision,
        position.floor,
        view.term,
        view.leads,
        len(store.state),
        file_bytes,
    )


def loaded_changes(store: OpenStore) -> Iterator[list[Change]]:
    """Yield every object as a change, oldest first, in chunks for the engine's change listeners."""
    return store.state.as_changes()


async def read_page(
    store: OpenStore, scope: tuple[str, str], revision: int, after: Key | None, limit: int
) -> list[StoreRow]:
    """Return up to `limit` objects as of `revision`, in key order, starting after the key `after`.

    This implements `Engine.page`. `scope` is (resource, namespace), where "" means all namespaces.
    """
    check_floor(store, revision)
    if revision > store.state.position.revision:
        raise StoreError(f"revision {revision} has not been reached yet")
    newer = store.write_behind.tail.matching(*scope, revision, after)
    rows = await store.reader.run(image.read_page, scope, revision, after, limit + len(newer))
    check_floor(store, revision)
    return overlay(rows, newer, limit)


async def read_history(store: OpenStore, after: int, limit: int) -> list[Change]:
    """Return up to `limit` changes after revision `after`. This implements `Engine.history`."""
    check_floor(store, after)
    tail = store.write_behind.tail
    base = tail.base
    newer = tail.after(max(after, tail.base), limit)
    if after >= tail.base:
        return newer
    changes = await store.reader.run(image.read_history, after, limit)
    check_floor(store, after)
    last = changes[-1].revision if changes else after
    if last >= base or not changes:  # Otherwise the read has stopped at a limit.
        changes += [change for change in newer if change.revision > last]
    return changes[:limit]


def check_floor(store: OpenStore, revision: int) -> None:
    """Raise ExpiredError if `revision` is below the history floor, or of a lost history."""
    floor = store.state.position.floor
    if revision < floor:
        raise ExpiredError(f"revision {revision} is too old: history is kept from {floor}")
    if epochs.gap_with(epochs.gaps(store.state.row), revision):
        raise ExpiredError(f"revision {revision} is no part of this cluster's history")
