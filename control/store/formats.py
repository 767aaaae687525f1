"""The storage format version that the members of a cluster write.

The version is an ordinary row, so it is part of the log, snapshots and backups. The leader raises
it once all control nodes support a newer one, and `control.migrations` then upgrades the objects
and each member's database. A running control node may assume `release.OLDEST_FORMAT`, so only
later formats have gates. An earlier one has a constant if opening an old store depends on it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from holdfast.api import release
from holdfast.control.store.commands import Key, StoreRow
from holdfast.control.store.engine import FatalStoreError

KEY = Key("~formats", "", "cluster")
"""The key of the row that holds the format. The "~" prefix marks an internal resource."""
PENDING = "~migrations"
"""The resource with a row for each format whose migration of objects has not finished."""
EPOCHS = 12
"""The format from which the log may hold the command that begins an epoch."""
APPLICATIONS = 13
"""The format from which a cluster has Applications, and Services with stable addresses."""
_USER_VERSION_OFFSET = 1
"""The offset between a format and SQLite's `user_version`: format 1 files have version 2."""


class RowLookup(Protocol):
    """The cache, or a view of it."""

    def get(self, resource: str, namespace: str, name: str) -> Any:
        """Return the cache's entry, or None."""


def from_value(value: bytes | None) -> int:
    """Return the cluster's format, given the value of its row or None if there is no row."""
    return int(value) if value else release.FIRST


def current(row: Callable[[Key], StoreRow | None]) -> int:
    """Return the cluster's format, using `row` to look up its row."""
    format_row = row(KEY)
    return from_value(format_row.value if format_row else None)


def in_view(view: RowLookup) -> int:
    """Return the cluster's format, as the cache has it."""
    entry = view.get(*KEY)
    return from_value(entry.data if entry else None)


def pending_key(number: int) -> Key:
    """Return the key of the row that exists until the objects are migrated to a format."""
    return Key(PENDING, "", str(number))


def is_migrated(view: RowLookup, number: int) -> bool:
    """Return whether the cluster writes this format or a later one, and has migrated to it."""
    return in_view(view) >= number and view.get(*pending_key(number)) is None


def file_version(number: int) -> int:
    """Return the SQLite `user_version` of a database in the given format."""
    return number + _USER_VERSION_OFFSET


def file_format(version: int) -> int:
    """Return the format of a database with the given `user_version`."""
    return version - _USER_VERSION_OFFSET


def check(name: str, number: int) -> None:
    """Raise FatalStoreError if this release does not support storage format `number`.

    `name` identifies the database or other source of that format in the error message.
    """
    if not release.FIRST <= number <= release.KNOWN:
        raise FatalStoreError(
            f"{name} has format {number}, and this program (holdfast {release.BASE_VERSION}) "
            f"supports formats {release.FIRST} to {release.KNOWN}: use a newer release"
        )
