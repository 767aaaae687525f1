"""Decode etcd watch events into the store's commits and changes.

`parse` classifies all events of one etcd revision, and `decode_commits` turns them into changes.
The replica supplies previous values from its memory, and history reads take them from etcd's
`prev_kv`.

As in etcd's own code, `main` is an etcd revision and `sub` is the position of a change within it.
The head key describes the latest transaction, and every transaction rewrites it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.control.store.commands import Change, Key, StoreRow
from holdfast.control.store.etcd import values
from holdfast.control.store.etcd.layout import EtcdLayout
from holdfast.control.store.etcd.revisions import RevisionMap
from holdfast.control.store.etcd.values import ControlNodeList, Results, TransactionHead

T = TypeVar("T")
Previous = Callable[[Key, etcd.Event], StoreRow | None]
"""A function that returns the row that a key had before an event."""


class ForeignWriteError(Exception):
    """Another program wrote under the store's prefix, or the data is corrupt."""


@dataclass(slots=True)
class RevisionEvents:
    """The effects of one etcd revision (`main`) on the store's keys."""

    main: int
    head: TransactionHead | None = None
    """The new value of the head key, or None if this revision did not write that key."""
    objects: list[etcd.Event] = field(default_factory=list)
    floor: int | None = None
    """The new history floor (the oldest readable revision), or None if it is unchanged."""
    leader: etcd.Event | None = None
    """The event on the leader key, if any."""
    controls: ControlNodeList | None = None
    """The new list of control nodes, or None if it is unchanged."""
    results: Results = ()
    """The IDs and results of the transaction's commits, which are kept to answer retries."""


def parse(layout: EtcdLayout, main: int, events: Iterable[etcd.Event]) -> RevisionEvents:
    """Classify the events of one etcd revision. Raises ForeignWriteError."""
    parsed = RevisionEvents(main)
    for event in events:
        key = event.kv.key
        if key.startswith(layout.objects):
            parsed.objects.append(event)
        elif key == layout.leader:
            parsed.leader = event
        elif key == layout.cluster:
            continue
        elif event.type == etcd.Event.DELETE:
            raise ForeignWriteError(f"{_printable(key)} was deleted by another program")
        elif key == layout.head:
            parsed.head = decode_value(values.decode_head, event.kv)
        elif key == layout.controls:
            parsed.controls = decode_value(values.decode_controls, event.kv)
        elif key == layout.floor:
            parsed.floor = decode_value(values.decode_floor, event.kv)
        elif key.startswith(layout.results):
            _, parsed.results = decode_value(values.decode_results, event.kv)
        else:
            raise ForeignWriteError(f"{_printable(key)} is not a key of a Holdfast store")
    if len(parsed.objects) != sum(parsed.head.counts if parsed.head else ()):
        key = parsed.objects[0].kv.key if parsed.objects else layout.head
        raise ForeignWriteError(f"{_printable(key)} was changed by another program")
    return parsed


def decode_commits(
    layout: EtcdLayout, revisions: RevisionMap, revision_events: RevisionEvents, previous: Previous
) -> list[list[Change]]:
    """Return the changes of one etcd revision, grouped by commit. Raises ForeignWriteError.

    `revision_events` is the result of `parse` for that revision.
    """
    all_commits: list[list[Change]] = []
    sub = 0
    if not revision_events.head:
        return all_commits
    for count in revision_events.head.counts:
        commit_end = revisions.to_store(revision_events.main, sub + count - 1)
        events = revision_events.objects[sub : sub + count]
        all_commits.append(
            [
                _change(
                    layout,
                    event,
                    previous,
                    revisions.to_store(revision_events.main, sub + offset),
                    commit_end,
                )
                for offset, event in enumerate(events)
            ]
        )
        sub += count
    return all_commits


def _change(
    layout: EtcdLayout, event: etcd.Event, previous: Previous, revision: int, commit_end: int
) -> Change:
    key = object_key(layout, event.kv.key)
    before = previous(key, event)
    value, created = None, before.created if before else revision
    if event.type == etcd.Event.PUT:
        stored = decode_value(values.decode_object, event.kv)
        value, created = stored.value, stored.created or revision
    old_value, old_revision = (before.value, before.revision) if before else (None, 0)
    return Change(revision, key, value, old_value, created, old_revision, commit_end)


def row(layout: EtcdLayout, revisions: RevisionMap, kv: etcd.KeyValue) -> StoreRow:
    """Decode a stored object. Raises ForeignWriteError."""
    stored = decode_value(values.decode_object, kv)
    revision = stored.revision or revisions.to_store(kv.mod_revision, stored.sub)
    key = object_key(layout, kv.key)
    return StoreRow(key, stored.value, revision, stored.created or revision)


def from_prev_kv(layout: EtcdLayout, revisions: RevisionMap) -> Previous:
    """Return a function that takes the previous row from an event's `prev_kv`."""

    def previous(_: Key, event: etcd.Event) -> StoreRow | None:
        return row(layout, revisions, event.prev_kv) if event.HasField("prev_kv") else None

    return previous


def object_key(layout: EtcdLayout, raw: bytes) -> Key:
    """Decode an object's etcd key. Raises ForeignWriteError."""
    try:
        return layout.object_key(raw)
    except ValueError as error:
        raise ForeignWriteError(
            f"{_printable(raw)} is not a key of a Holdfast store: {error}"
        ) from error


def decode_value(decode: Callable[[bytes], T], kv: etcd.KeyValue) -> T:
    """Decode a key's value. Raise ForeignWriteError, naming the key, if it is malformed."""
    try:
        return decode(kv.value)
    except ValueError as error:
        raise ForeignWriteError(f"{_printable(kv.key)} {error}") from error


def group_by_revision(events: Sequence[etcd.Event]) -> list[tuple[int, list[etcd.Event]]]:
    """Group ordered events into (revision, events) pairs."""
    groups: list[tuple[int, list[etcd.Event]]] = []
    for event in events:
        main = event.kv.mod_revision
        if not groups or groups[-1][0] != main:
            groups.append((main, []))
        groups[-1][1].append(event)
    return groups


def _printable(key: bytes) -> str:
    return key.decode(errors="replace").replace("\0", "␀")
