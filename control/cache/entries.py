"""Cached objects (`CacheEntry`), and their changes as subscribers see them (`CacheUpdate`).

Never modify a message that came from the cache; copy it with CopyFrom first.

A decoded pod takes nine times the memory of its stored bytes, so the entries of numerous resources
keep their message only while they are in one of two pools of limited size. A small one has the
entries that were written or decoded most recently. A large one has those that had to be decoded
repeatedly, such as the pods that a controller reads in every reconcile. To search many entries, use
`key`, `labels`, `is_deleting` and the indexed values, which need no message.

Large objects of all resources share a third pool. Threads that prepare writes read entries too, so
the pools must stay consistent wherever a call lets another thread run.

An entry shares the store's bytes, and decrypts a Secret at each use, so a large object is in memory
once. Reading it from SQLite instead would make every reconcile wait for the disk.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence
from enum import IntEnum
from functools import lru_cache
from typing import Any, Generic, NamedTuple

from holdfast.api.codec import with_revision
from holdfast.api.messages import MessageT_co
from holdfast.api.objects.labels import pairs
from holdfast.control.cache.indexes import OWNER_AT
from holdfast.control.store.commands import Key, ReloadableValue

RECENT_BYTES_MAX = 512 << 10
"""The limit of the small pool in stored bytes: about 450 small pods, which take 5 MB decoded."""
FREQUENT_BYTES_MAX = 32 << 20
"""The limit of the large pool: about 28,000 small pods."""
LARGE_BYTES_MAX = 4 << 20
"""The limit of the pool of large objects. It must hold both states of any update."""
FREQUENT_AFTER_DROPS = 3
"""An entry that has dropped its message this often next joins the large pool.

That is more than the controllers and the scheduler cause when both fall behind, or start a term.
"""
LABEL_SETS_MAX = 1_024
"""How many recently seen sets of labels are remembered, so that entries can share them."""
SHARED_LABELS_MAX = 32
"""A set with more labels than this is not remembered."""

LabelPairs = tuple[tuple[str, str], ...]


class CacheEventType(IntEnum):
    """The type of a watch event. The numbers are those of rpc.v1.EventType."""

    ADDED = 1
    MODIFIED = 2
    DELETED = 3
    BOOKMARK = 4


class CachedLabels(dict[str, str]):
    """An object's labels. Objects with equal labels share one instance, so never modify it."""

    __slots__ = ("pairs",)

    def __init__(self, label_pairs: LabelPairs) -> None:
        super().__init__(label_pairs)
        self.pairs = label_pairs
        """The labels as a sorted tuple, which can be hashed."""


_shared_labels = lru_cache(LABEL_SETS_MAX)(CachedLabels)


class CacheEntry(Generic[MessageT_co]):
    """An object at one revision.

    - `created` is the revision at which the object was created.
    - `data` is the stored bytes, without resourceVersion, and `size` their length.
    - `indexed` has the object's value in each single-valued index, in the order of the indexes.
    - `listed` has its values in each multi-valued index.
    """

    __slots__ = (
        "_drops",
        "_labels",
        "_message",
        "_message_type",
        "_pool",
        "_was_deleting",
        "created",
        "data",
        "indexed",
        "key",
        "listed",
        "revision",
        "size",
    )

    def __init__(self, key: Key, revision: int, created: int, message: Any, data: bytes) -> None:
        self.key = key
        self.revision = revision
        self.created = created
        self.data = data
        self.size = len(data)
        self.indexed: tuple[str, ...] = ()
        self.listed: tuple[Sequence[str], ...] = ()
        self._message = message
        self._message_type: Any = None if message is None else type(message)
        self._labels: CachedLabels | None = None
        # The pool that the entry is in or, without a message, joins when it is decoded again.
        self._pool: MessagePool | None = None
        self._drops = 0
        self._was_deleting = False  # `is_deleting`, saved when the message is dropped

    @property
    def message(self) -> MessageT_co:
        """The decoded object, or None if `is_opaque`. Two reads may return different copies."""
        message: MessageT_co = self._message
        if message is None and self._message_type is not None:
            message = self._message = self._message_type.FromString(self.data)
            if self._pool is not None:
                self._pool.add(self)
        return message

    @property
    def is_opaque(self) -> bool:
        """Whether the value is only bytes, as in internal rows, whose resources start with "~"."""
        return self._message_type is None

    @property
    def labels(self: CacheEntry) -> CachedLabels:
        """The object's labels, which stay available without decoding the object again."""
        if self._labels is None:
            label_pairs = () if self.is_opaque else pairs(self.message.metadata.labels)
            is_shared = len(label_pairs) <= SHARED_LABELS_MAX
            self._labels = _shared_labels(label_pairs) if is_shared else CachedLabels(label_pairs)
        return self._labels

    @property
    def is_deleting(self) -> bool:
        """Whether the object has a deletionTimestamp. This never decodes the object again."""
        if (message := self._message) is None:
            return self._was_deleting
        return bool(message.metadata.HasField("deletionTimestamp"))

    def copy_message(self) -> Any:
        """Return a copy of the object, which the caller may modify."""
        copy = self._message_type()
        copy.CopyFrom(self.message)
        return copy

    def join_pool(self) -> None:
        """Keep the message of this new entry only while the entry is in a pool."""
        self._pool = _RECENT
        _RECENT.add(self)

    def leave_pool(self) -> None:
        """Free the place of a replaced or deleted entry. It keeps its message from now on."""
        if self._pool is not None:
            self._pool.discard(self)
            self._pool = None

    def drop_message(self) -> None:
        """Free the message until it is next read. Only the entry's pool calls this."""
        self._labels, self._was_deleting = self.labels, self.is_deleting
        self._message = None
        self._drops += 1
        self._pool = _RECENT if self._drops < FREQUENT_AFTER_DROPS else _FREQUENT

    @property
    def owner(self) -> str:
        """The UID of the object's controlling owner, or "" if it has none."""
        return self.indexed[OWNER_AT]

    @property
    def wire(self) -> bytes:
        """The object's bytes as clients receive them, with metadata.resourceVersion.

        Internal rows and dry-run creates have no resourceVersion, so they are returned as stored.

        The bytes are built on each call. That takes 0.5 µs, which is cheaper than keeping a second
        copy of every object.
        """
        if self._message_type is None or not self.revision:
            return self.data
        return with_revision(self.data, self.revision)

    def __repr__(self) -> str:
        return f"Entry({'/'.join(self.key)}@{self.revision})"


class LargeEntry(CacheEntry[MessageT_co]):
    """The entry of a large object, which keeps no second copy of what the store has.

    It stays in its pool after it has been replaced, because thousands may be deleted at once.
    """

    __slots__ = ("_data",)

    @property
    def data(self) -> bytes:
        """The stored bytes. Those of a Secret are decrypted each time."""
        return self._data() if callable(self._data) else self._data

    @data.setter
    def data(self, data: bytes) -> None:
        self._data = data.reload if isinstance(data, ReloadableValue) else data

    def join_pool(self) -> None:
        """See CacheEntry."""
        self._pool = _LARGE
        _LARGE.add(self)

    def leave_pool(self) -> None:
        """Do nothing."""

    def drop_message(self) -> None:
        """See CacheEntry. The labels go too if they may be what makes the object large."""
        message: Any = self.message
        has_few = len(message.metadata.labels) <= SHARED_LABELS_MAX
        self._labels, self._was_deleting = self.labels if has_few else None, self.is_deleting
        self._message = None


class MessagePool:
    """Entries that keep their message. The oldest drop it once the stored bytes exceed a limit."""

    def __init__(self, bytes_max: int) -> None:
        self._entries: OrderedDict[CacheEntry, int] = OrderedDict()  # with their stored bytes
        self._bytes = 0
        self._bytes_max = bytes_max

    def add(self, entry: CacheEntry) -> None:
        """Add an entry that has a message and is in no pool."""
        if entry in self._entries:
            return
        size = self._entries[entry] = entry.size
        self._bytes += size
        while self._bytes > self._bytes_max and self._bytes > entry.size and self._entries:
            oldest, size = self._entries.popitem(last=False)
            self._bytes -= size
            oldest.drop_message()

    def discard(self, entry: CacheEntry) -> None:
        """Remove an entry if it is in the pool."""
        size = self._entries.pop(entry, 0)
        self._bytes -= size


# The limits are for the whole process, because the caches of plans share the real cache's entries.
_RECENT, _FREQUENT = MessagePool(RECENT_BYTES_MAX), MessagePool(FREQUENT_BYTES_MAX)
_LARGE = MessagePool(LARGE_BYTES_MAX)


class CacheUpdate(NamedTuple, Generic[MessageT_co]):
    """One change to a cached object."""

    type: CacheEventType
    old: CacheEntry[MessageT_co] | None
    """The previous entry, or None for ADDED."""
    new: CacheEntry[MessageT_co] | None
    """The new entry, or None for DELETED."""
    revision: int
    """The revision of this change."""

    @property
    def entry(self) -> CacheEntry:
        """The new entry or, if the object was deleted, its last one."""
        entry = self.new or self.old
        assert entry is not None, "an update must have an old or a new object"
        return entry
