"""The commands, results and changes of the store, shared by all engines.

A commit is a list of writes. In a batch, which is the usual case, each write succeeds or fails on
its own, so one stale pod does not fail 500 bindings. An atomic commit applies all of its writes or
none. Timestamps and IDs are part of the values, so the store never reads a clock.

The history floor is the oldest revision that can still be read.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, NamedTuple

new_tuple: Any = tuple.__new__
"""Builds a NamedTuple from its class and a tuple of fields, twice as fast as calling the class.

Use it only for values that every write creates. There it saves a fifth of the time to apply a
commit, and 7% of an update's cost on each member's event loop.
"""

ANY = -1
"""The value of `StoreWrite.expect` that sets no precondition."""
ABSENT = 0
"""The value of `StoreWrite.expect` that requires the key not to exist."""

ATOMIC_WRITES_MAX = 100
ATOMIC_COMPARES_MAX = 20
ATOMIC_BYTES_MAX = 1 << 20
WRITE_BYTES = 64
"""The fixed overhead in bytes that size limits count for each write, on top of its value."""


class Key(NamedTuple):
    """The key of a stored object."""

    resource: str
    """A resource name such as "pods" or "deployments.apps".

    Names that start with "~" are internal, such as ClusterIP allocations and join tokens. They are
    stored and watched like the others, but never exposed through the API.
    """
    namespace: str
    """Empty for a cluster-scoped object."""
    name: str


class StoreWrite(NamedTuple):
    """A conditional put or delete of one key."""

    key: Key
    value: bytes | None
    """The new value, or None to delete. Deleting an absent key always fails as MISSING."""
    expect: int
    """ANY, ABSENT, or the revision that the key must have."""


class Compare(NamedTuple):
    """A precondition of an atomic commit on a key that it does not write."""

    key: Key
    expect: int
    """ANY, ABSENT, or the revision that the key must have."""


@dataclass(frozen=True, slots=True)
class Commit:
    """A list of writes that is submitted to an engine as one unit."""

    id: bytes
    """16 bytes chosen by the client, or empty. A retry with the same ID gets the first result."""
    writes: Sequence[StoreWrite]
    compares: Sequence[Compare] = ()
    atomic: bool = False
    term: int = 0
    """The leader term in which the commit was decided, or 0 for no fencing.

    The commit is rejected if it is applied in another term.
    """


class WriteRejection(StrEnum):
    """The reason why a write, or a whole atomic commit, was rejected."""

    EXISTS = "exists"  # the write expected ABSENT
    MISSING = "missing"  # the key is absent, but the write is a delete or expects a revision
    STALE = "stale"  # the key has a different revision
    COMPARE = "compare"  # a compare failed
    NOT_DONE = "not done"  # another write in the atomic commit was rejected
    TERM = "term"  # the commit was decided in an earlier term
    LIMIT = "limit"  # the atomic commit exceeds a limit or repeats a key


class StoreWriteOutcome(NamedTuple):
    """The result of one write: its revision, or the reason why it was rejected."""

    revision: int
    rejection: WriteRejection | None = None
    current: int = 0
    """For a rejected write, the key's current revision, or 0 if the key is absent."""


class CommitResult(NamedTuple):
    """The result of a commit, with one outcome per write."""

    outcomes: tuple[StoreWriteOutcome, ...]
    revision: int
    """The store's revision after the commit."""


class Change(NamedTuple):
    """One applied write, as the cache and watchers see it."""

    revision: int
    key: Key
    value: bytes | None
    """The new value, or None if the key was deleted."""
    previous: bytes | None
    """The previous value, or None if the key was absent."""
    created: int
    """The revision at which the key was created."""
    replaced: int
    """The revision of `previous`, or 0 if the key was absent."""
    end: int
    """The last revision of the commit that made this change."""


LARGE_VALUE_BYTES = 16 << 10
"""A control node keeps only one copy of a value that is larger than this."""


class ReloadableValue(bytes):
    """A large value that its reader need not keep, because the engine has it in another form."""

    reload: Callable[[], bytes]
    """Returns the same bytes again, in any thread and also after the object has changed."""

    def __reduce__(self) -> tuple[type[bytes], tuple[bytes]]:
        return bytes, (bytes(self),)  # An API worker gets the plain value.


class StoreRow(NamedTuple):
    """One stored object at a given revision."""

    key: Key
    value: bytes
    revision: int
    created: int
    """The revision at which the key was created."""


class Compact(NamedTuple):
    """A command that raises the history floor.

    Changes at or below the floor may be discarded, but the state at the floor stays readable.
    """

    floor: int


class Epoch(NamedTuple):
    """A command that skips ahead to the revision `first`, unless the store has reached it.

    `epochs` explains it, and the other fields.
    """

    first: int
    began_at: int
    written_at: int


class HashCheck(NamedTuple):
    """A command that carries the leader's revision and checksum after the log entry at `index`.

    A member whose state differed at that index must exit.
    """

    index: int  # type: ignore[assignment]  # tuple.index is not used
    revision: int
    checksum: int


def limit_violation(commit: Commit) -> str:
    """Return a message that names the limit that the commit violates, or an empty string."""
    if not commit.atomic:
        return "only an atomic commit can have compares" if commit.compares else ""
    if len(commit.writes) > ATOMIC_WRITES_MAX:
        return f"an atomic commit has at most {ATOMIC_WRITES_MAX} writes"
    if len(commit.compares) > ATOMIC_COMPARES_MAX:
        return f"an atomic commit has at most {ATOMIC_COMPARES_MAX} compares"
    if sum(map(size, commit.writes)) > ATOMIC_BYTES_MAX:
        return f"an atomic commit has at most {ATOMIC_BYTES_MAX} bytes"
    keys = {write.key for write in commit.writes} | {compare.key for compare in commit.compares}
    if len(keys) < len(commit.writes) + len(commit.compares):
        return "an atomic commit must not repeat a key"
    return ""


def size(write: StoreWrite) -> int:
    """Return the size of a write in bytes, as all limits count it."""
    return WRITE_BYTES + len(write.value or b"")
