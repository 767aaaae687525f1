"""Migrate a member's database to the cluster's storage format, one format at a time.

Migrations run when the store opens, and whenever the cluster's format is raised. Each one is a
transaction that also records its format number, so an interrupted migration resumes on the next
open. Until a database is migrated, the previous release can open it, so you can downgrade a machine
for as long as the cluster writes the old format.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable

from holdfast.control.store import formats
from holdfast.control.store.disk import DatabaseConnection

MIGRATIONS: dict[int, Callable[[sqlite3.Connection], None]] = {}
"""The schema migration for each format. Formats 2 to 13 need none."""


async def migrate(database: DatabaseConnection, name: str) -> int:
    """Migrate a database to the cluster's storage format, and return the number of that format.

    The cluster's format is read from the database's row at `formats.KEY`. `name` identifies the
    database in errors. Raises FatalStoreError if this release does not support the format.
    """
    current, wanted = await database.run(_read_formats)
    formats.check(name, wanted)
    for format_number in range(current + 1, wanted + 1):
        await database.transact(_migrate_to, format_number)
    return wanted


def _read_formats(connection: sqlite3.Connection) -> tuple[int, int]:
    """Return the database's format and the cluster's format."""
    (version,) = connection.execute("PRAGMA user_version").fetchone()
    row = connection.execute(
        "SELECT value FROM changes WHERE resource = ? AND namespace = ? AND name = ?"
        " ORDER BY revision DESC LIMIT 1",
        formats.KEY,
    ).fetchone()
    return formats.file_format(version), formats.from_value(row[0] if row else None)


def _migrate_to(connection: sqlite3.Connection, format_number: int) -> None:
    if format_number in MIGRATIONS:
        MIGRATIONS[format_number](connection)
    connection.execute(f"PRAGMA user_version = {formats.file_version(format_number)}")
