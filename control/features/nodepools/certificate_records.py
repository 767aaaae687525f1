"""Deletes the rows about the certificates of a pool's former machines, whose names never return."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.identity import NODE_PREFIX, for_gateway, for_node
from holdfast.control.access import node_certificates, revocations
from holdfast.control.store.commands import Commit, StoreWrite
from holdfast.control.timeslice import Slices, collect

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheEntry

REVOCATION_S = 400 * 86400
"""It exceeds the lifetime of any client certificate, even one from a CertificateSigningRequest."""
ROWS_MAX = 100


async def prune(cache: Cache, name: str, now: float, term: int) -> None:
    """Keep one row about a forgotten node, and delete its pool's expired ones. Raises StoreError.

    A node's revocation covers its gateway, and no expired certificate is renewed without a Node.
    """
    prefix = f"{for_node(name).name.rpartition('-')[0]}-"

    def if_expired(row: CacheEntry) -> CacheEntry | None:
        is_expired = (
            row.key.name.startswith(prefix)
            and revocations.time_ms(row.data) / 1000 + REVOCATION_S < now
            and not cache.get("nodes", "", row.key.name.removeprefix(NODE_PREFIX))
        )
        return row if is_expired else None

    rows = [
        cache.get(revocations.RESOURCE, "", for_gateway(name).name),
        cache.get(node_certificates.RESOURCE, "", name),
        *await collect(map(if_expired, cache.list(revocations.RESOURCE)), Slices()),
    ]
    if writes := [StoreWrite(row.key, None, row.revision) for row in rows[:ROWS_MAX] if row]:
        await cache.engine.commit(Commit(b"", writes, term=term))
