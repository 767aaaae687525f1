"""Epochs, which keep the revisions of a lost history from being assigned a second time.

A disk that is restored from a snapshot looks like one after a power cut, so no member can tell that
later revisions existed. Every leader therefore begins its term with an epoch: the revision skips
ahead to the current time, in microseconds. A cluster writes less than once a microsecond, so all
revisions of a lost history lie in the gap, and a client that presents one must list again.
Revisions from before the gap stay valid, so an ordinary election interrupts no watch.

The gaps are an ordinary row, whose change is the first of the new epoch.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import NamedTuple

from holdfast.control.store.commands import Epoch, Key, StoreRow

KEY = Key("~epochs", "", "cluster")
PER_SECOND = 1_000_000
"""The revisions in a second. An epoch begins at a multiple of this."""
GAPS_MAX = 64
"""Beyond this many gaps, the oldest two become one, and the revisions between them expire."""
CLOCK_BEHIND_S = 60
"""A clock that is further behind the revision is not relied on."""
RANDOM_SECONDS = 4_096
"""Without a reliable clock, an epoch begins at one of this many seconds."""
REVISION_MAX = 1 << 53
"""No revision above this is skipped on request. The clock reaches it in the year 2255."""
_RESTORE_DISTANCE = 1 << 32
"""No epoch has this many changes, but a restore, a recovery and a migration each skip as many."""
_GAP = struct.Struct("<qqqq?")


class RevisionGap(NamedTuple):
    """The revisions between two epochs, which this history has never assigned."""

    last: int
    """The last revision before the gap."""
    first: int
    """The first revision after it."""
    began_at: int
    """When the later epoch began, in Unix seconds."""
    written_at: int
    """When its leader's disk was last written before its process started, or 0 if unknown."""
    is_expected: bool
    """Whether revisions in it are no surprise, as after the restore of a backup."""


def gaps(row: Callable[[Key], StoreRow | None]) -> Sequence[RevisionGap]:
    """Return a store's gaps, oldest first, using `row` to look up their row."""
    stored = row(KEY)
    return _decode(stored.value) if stored else ()


@lru_cache(4)
def _decode(value: bytes) -> Sequence[RevisionGap]:
    return tuple(map(RevisionGap._make, _GAP.iter_unpack(value)))


def encode_with(known: Sequence[RevisionGap], last: int, epoch: Epoch) -> bytes:
    """Return the row's value once `epoch` has followed the revision `last`."""
    is_restored = last - (known[-1].first if known else 0) >= _RESTORE_DISTANCE
    kept = [*known, RevisionGap(last, epoch.first, epoch.began_at, epoch.written_at, is_restored)]
    if len(kept) > GAPS_MAX:
        kept[:2] = [kept[1]._replace(last=kept[0].last, is_expected=True)]
    return b"".join(_GAP.pack(*gap) for gap in kept)


def first_revision(after: int, now: float, randomness: Callable[[int], int]) -> int:
    """Return where an epoch begins that follows the revision `after`, at the Unix time `now`."""
    second = after // PER_SECOND + 1
    if second > now + CLOCK_BEHIND_S:
        second += randomness(RANDOM_SECONDS)
    return max(second, int(now)) * PER_SECOND


def gap_with(known: Sequence[RevisionGap], revision: int) -> RevisionGap | None:
    """Return the gap that contains a revision, or None."""
    return next((gap for gap in known if gap.last < revision < gap.first), None)


def is_lost(known: Sequence[RevisionGap], latest: int, revision: int) -> bool:
    """Return whether a revision is no part of the history that ends at `latest`."""
    return revision > latest or gap_with(known, revision) is not None


def changes_between(known: Sequence[RevisionGap], after: int, upto: int) -> int:
    """Return the number of changes after one revision, up to another."""
    skipped = (min(gap.first - 1, upto) - max(gap.last, after) for gap in known)
    return upto - after - sum(count for count in skipped if count > 0)


def revision_before(known: Sequence[RevisionGap], latest: int, changes: int) -> int:
    """Return the revision that the given number of changes has followed."""
    for gap in reversed(known):
        if latest - changes >= gap.first:
            break
        latest, changes = gap.last, changes - (latest - gap.first + 1)
    return latest - changes


def lost_changes(kept: int, lost: int) -> int:
    """Return how many changes at least led from the revision `kept` to the revision `lost`.

    If an epoch may have begun between them, only the changes since then can be counted.
    """
    return min(lost - kept, lost % PER_SECOND)
