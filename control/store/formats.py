"""The storage format version that the members of a cluster write.

The version is an ordinary row, so it is part of the log, snapshots and backups. The leader raises
it once all control nodes support a newer one, and `migrations` then upgrades each member's
database.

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
_USER_VERSION_OFFSET = 1
"""The offset between a format and SQLite's `user_version`: format 1 files have version 2."""


APPLICATIONS = 5
"""The first format whose releases all know objectives, Operations, dependencies, automatic
rollbacks and configuration in revisions."""
DATA_PROTECTION = 6
"""The first format whose releases all know scheduled backups, volume snapshots, volume moves and
federation."""
LIFECYCLE = 7
"""The first format whose releases all know alerts, and the rotation of the CA and of the token
signing key."""
ANY_NETWORK = 8
"""The first format whose releases all know the encryption between nodes."""
REPLICATED_VOLUMES = 9
"""The first format whose releases all know the storage pool."""
NODE_POOLS = 10
"""The first format whose releases all know node pools, and join tokens for one name."""
STORED_IMAGES = 11
"""The first format whose releases all keep images."""
EPOCHS = 12
"""The first format whose releases all apply the command that begins an epoch."""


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


def until(number: int) -> str:
    """Return the end of a sentence that says until when a feature of a format is unavailable."""
    return (
        f"until the cluster writes data format {number}: run `holdfast upgrade finish` after the "
        "last control node is upgraded to this release"
    )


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
