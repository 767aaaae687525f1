"""How the change history is stored in internal rows, and which rows to drop when it is full.

A series is the changes that one user made in one incarnation of a namespace. Each row holds
consecutive changes of one series, as a header and a compressed `ChangeHistoryReply`. A gap row has
only a header, and says until when some changes of its namespace are missing.

Releases that do not know these rows store and replicate them like any other internal row.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import math
import struct
import zlib
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

RESOURCE = "~changes"
CLUSTER_SCOPE = "~"
"""The namespace of the rows for cluster-scoped objects, since "" selects all namespaces."""
CONTENT_BYTES_MAX = 32 << 10
"""A row takes no more changes once its uncompressed content has this size."""
SPAN_S_MAX = 3600.0
"""A row takes no changes that are this much later than its first, so that it can expire."""
OVERHEAD_BYTES = 512
"""What a row counts against the size limit, on top of its value."""

_GAP = "gap"
_HEADER = struct.Struct("<dd")


class ChangeSeries(NamedTuple):
    """Whose changes a row holds."""

    namespace: str
    """Empty for cluster-scoped objects."""
    namespace_uid: str
    user: str

    def key(self, revision: int) -> Key:
        """Return the key of the row whose first change has this revision."""
        name = f"{self.namespace_uid}/{user_digest(self.user)}/{revision:020d}"
        return Key(RESOURCE, self.namespace or CLUSTER_SCOPE, name)

    def gap_key(self) -> Key:
        """Return the key of the namespace's gap row."""
        return Key(RESOURCE, self.namespace or CLUSTER_SCOPE, f"{self.namespace_uid}/{_GAP}/")


class HistoryRow(NamedTuple):
    """A stored row with its key and header decoded."""

    last_time: float
    """The time of its newest change, in Unix seconds. Rows sort by it."""
    first_time: float
    key: Key
    namespace_uid: str
    writer: str
    """The digest of the user's name."""
    data: bytes

    @property
    def is_gap(self) -> bool:
        """Whether this is a gap row."""
        return self.writer == _GAP

    @property
    def size_bytes(self) -> int:
        """What the row counts against the size limit."""
        return OVERHEAD_BYTES + len(self.data)

    def gap_key(self) -> Key:
        """Return the key of the gap row of this row's namespace."""
        return ChangeSeries(self.key.namespace, self.namespace_uid, "").gap_key()

    def content(self) -> bytes:
        """Return the serialized `ChangeHistoryReply`. Appending another one adds its changes."""
        return zlib.decompress(self.data[_HEADER.size :])


def user_digest(user: str) -> str:
    """Return the short form in which a row's key names a user."""
    return hashlib.blake2b(user.encode(errors="replace"), digest_size=8).hexdigest()


def encode(first_time: float, last_time: float, content: bytes = b"") -> bytes:
    """Return the value of a row."""
    return _HEADER.pack(first_time, last_time) + zlib.compress(content, 1)


def decode(entry: CacheEntry) -> HistoryRow:
    """Return a cached row, without decompressing it. A row of another form counts as expired."""
    try:
        first_time, last_time = _HEADER.unpack_from(entry.data)
        namespace_uid, writer, _ = entry.key.name.split("/")
    except (struct.error, ValueError):
        return HistoryRow(-math.inf, -math.inf, entry.key, "", "", entry.data)
    return HistoryRow(last_time, first_time, entry.key, namespace_uid, writer, entry.data)


def evictions(rows: Iterable[HistoryRow], bytes_max: int) -> Iterator[HistoryRow | None]:
    """Yield the rows to drop so that the rest fit, and None wherever the caller may pause.

    `rows` are sorted, the oldest first. The user or namespace that holds the most bytes loses the
    oldest row of its largest series, so a busy one pushes out only its own history.
    """
    queues: dict[tuple[str, str], deque[HistoryRow]] = {}
    by_holder: dict[str, Counter[tuple[str, str]]] = {}
    totals: Counter[str] = Counter()

    def account(row: HistoryRow, size_bytes: int) -> None:
        for holder in (f"namespace {row.key.namespace}", f"user {row.writer}"):
            by_holder.setdefault(holder, Counter())[row.key.namespace, row.writer] += size_bytes
            totals[holder] += size_bytes

    excess_bytes = -bytes_max
    for row in rows:
        queues.setdefault((row.key.namespace, row.writer), deque()).append(row)
        account(row, row.size_bytes)
        excess_bytes += row.size_bytes
        yield None
    while excess_bytes > 0:
        sizes = by_holder[max(totals, key=totals.__getitem__)]
        row = queues[max(sizes, key=sizes.__getitem__)].popleft()
        account(row, -row.size_bytes)
        excess_bytes -= row.size_bytes
        yield row
