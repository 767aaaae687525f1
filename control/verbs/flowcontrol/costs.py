"""Estimate the cost of a request in seats: one by default, more for large lists and bodies.

A seat is the unit of concurrency in flow control. A request occupies its seats while it runs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

OBJECTS_PER_SEAT = 100
BYTES_PER_SEAT = 100_000
LISTED_BYTES_PER_SEAT = 250_000
SEATS_MAX = 16
"""The most seats that one request can take. It is half of one user's limit, so a user can run two
of the largest lists at a time.
"""
_INDEXED = ("metadata.name=", "spec.nodeName=")
"""Field selectors that an index serves, so that only the matching objects are examined."""


def seats(objects: int, fields: str = "", limit: int = 0, size_bytes: int = 0) -> int:
    """Return the seats for a list or batch of `objects` objects, which have `size_bytes`.

    `fields` is the list's field selector, and `limit` is its page size or 0.
    """
    if fields and any(prefix in fields for prefix in _INDEXED):
        return 1
    examined = min(objects, limit) if limit > 0 else objects
    by_size = size_bytes * examined // max(1, objects) // LISTED_BYTES_PER_SEAT
    return min(SEATS_MAX, 1 + max(examined // OBJECTS_PER_SEAT, by_size))


def body_seats(size: int | None) -> int:
    """Return the seats for a request body of `size` bytes. None means that the size is unknown."""
    return SEATS_MAX if size is None else min(SEATS_MAX, 1 + size // BYTES_PER_SEAT)
