"""Refuse a store below `release.OLDEST_FORMAT`, unless it has only one control node.

The leader raises such a store to that format before it writes objects (see `objects`). That is
safe only if no other member exists, because it might run a release that cannot read the result.
A restored backup and a recovered store have one member, so they always open.

The engines call this after they have loaded a store, and before they write to it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api import release
from holdfast.control.raft.changes import ConfChangeType
from holdfast.control.raft.messages import EntryType, RaftEntry, decode_conf_change
from holdfast.control.store import formats, records
from holdfast.control.store.commands import Commit, Key, StoreRow
from holdfast.control.store.engine import FatalStoreError

if TYPE_CHECKING:
    from holdfast.control.store.replicated.loader import OpenStore

_FIRST_OBJECT = Key("namespaces", "", "kube-system")
"""Every release creates this first. It tells a store of format 1, which has no row for its format,
from a new one."""


def check_raft_store(store: OpenStore) -> None:
    """Raise FatalStoreError if the store is too old for a member that has peers.

    The saved state trails the log, so the entries that are not applied yet count too. One that
    raises the format need not be known as committed: it shows that all members support that format.
    """
    number = format_of(store.state.row)
    if number >= release.OLDEST_FORMAT:
        return
    first = store.write_behind.saved_meta.applied + 1
    indexes = range(first, store.log.last_index() + 1)
    entries = [store.log.entries(index, index + 1, 1 << 62)[0] for index in indexes]
    if _members(store, entries) != {store.member}:
        _require_oldest(store.disk.name, max([number, *_logged_formats(entries)]))


def check_shared_store(name: str, row: Callable[[Key], StoreRow | None]) -> None:
    """Raise FatalStoreError if rows that other control nodes use too are in too old a format."""
    _require_oldest(name, format_of(row))


def check_snapshot(rows: Iterable[StoreRow]) -> None:
    """Raise FatalStoreError if a leader has sent a state in too old a format."""
    markers = {row.key: row for row in rows if row.key in (formats.KEY, _FIRST_OBJECT)}
    check_shared_store("the cluster", markers.get)


def _require_oldest(name: str, number: int) -> None:
    if number < release.OLDEST_FORMAT:
        raise FatalStoreError(
            f"{name} has data format {number}, but a cluster of several control nodes needs "
            f"{release.OLDEST_FORMAT}: run holdfast {release.OLDEST_VERSION} on all of them, then "
            "`holdfast upgrade finish`"
        )


def format_of(row: Callable[[Key], StoreRow | None]) -> int:
    """Return a store's format. One that holds no cluster yet will get the newest."""
    return formats.current(row) if row(formats.KEY) or row(_FIRST_OBJECT) else release.KNOWN


def _logged_formats(entries: Iterable[RaftEntry]) -> Iterator[int]:
    for entry in entries:
        if entry.type is not EntryType.NORMAL or not entry.data:
            continue
        for command in records.decode(entry.data):
            writes = command.writes if isinstance(command, Commit) else ()
            yield from (formats.from_value(one.value) for one in writes if one.key == formats.KEY)


def _members(store: OpenStore, entries: Iterable[RaftEntry]) -> set[int]:
    """Return the members that the group has, or may get through `entries`."""
    conf, committed = store.log.conf, store.log.initial_state()[0].commit
    members = {*conf.voters, *conf.voters_outgoing, *conf.learners, *conf.learners_next}
    for entry in entries:
        if (change := decode_conf_change(entry)) is None:
            continue
        for step in change.as_v2().changes:
            if step.type is not ConfChangeType.REMOVE_NODE:
                members.add(step.node)
            elif entry.index <= committed:
                members.discard(step.node)
    return members
