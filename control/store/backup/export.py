"""Read all objects as of one revision, in chunks, while writes continue.

This uses paginated reads instead of a long database transaction. That works on any engine and does
not block the write-ahead log from restarting, so a slow client holds nothing up. History is
retained for minutes (`history.KEPT_S`). A read that takes longer fails with ExpiredError, and never
mixes two revisions.

The history floor is the oldest revision that can still be read.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterable

from holdfast.control.store.commands import Key, StoreRow
from holdfast.control.store.engine import Engine, rows_per_read

SLICE_BYTES = 256 << 10
"""The target size of one chunk, which takes about 2 ms to encode."""
SLICE_ROWS_FIRST = 16
"""The number of rows in the first chunk, before their average size is known."""
SLICE_ROWS_MAX = 1_000


async def read_chunks(
    engine: Engine,
    revision: int,
    resources: Iterable[str],
    largest_bytes: Callable[[str], int] = lambda _: 0,
) -> AsyncGenerator[tuple[str, list[StoreRow]], None]:
    """Yield (resource, rows) chunks with every object of `resources` at `revision`, in key order.

    The engine must have reached the revision. A chunk has at most SLICE_ROWS_MAX rows and about
    SLICE_BYTES. Raises ExpiredError if the history floor passes the revision before the end.
    `largest_bytes` returns the size of a resource's largest object.
    """
    limit = SLICE_ROWS_FIRST
    for resource in resources:
        after: Key | None = None
        rows_max = rows_per_read(largest_bytes(resource))
        while True:
            limit = min(limit, rows_max)
            rows = await engine.page(resource, "", revision, after, limit)
            if rows:
                yield resource, rows
            if len(rows) < limit:
                break
            after = rows[-1].key
            limit = next_limit(rows)


def next_limit(rows: list[StoreRow]) -> int:
    """Return the number of rows of this average size that fit in a chunk."""
    total = sum(len(row.value) for row in rows)
    return max(1, min(SLICE_ROWS_MAX, SLICE_BYTES * len(rows) // max(total, 1)))
