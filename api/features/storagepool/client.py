"""Read and change the StoragePool, and wait for the result. All functions raise ApiError."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.messages import copy_of
from holdfast.api.objects.storage.replicated import POOL_NAME, POOLS

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool

POLL_S = 0.5
CONFLICTS_MAX = 10


async def find_pool(client: Client, *, stale: bool = False) -> StoragePool | None:
    """Return the pool, or None if there is none."""
    with tolerating(Reason.NOT_FOUND):
        return await client.get(POOLS, POOL_NAME, stale=stale)
    return None


async def get_pool(client: Client) -> StoragePool:
    """Return the pool, which must exist."""
    if (pool := await find_pool(client)) is None:
        message = "replicated volumes are off: turn them on with `holdfast storage enable`"
        raise ApiError(Reason.NOT_FOUND, message)
    return pool


async def edit_pool(
    client: Client, edit: Callable[[StoragePool], None]
) -> tuple[StoragePool, StoragePool]:
    """Change the spec, and return the old pool and the new one. `edit` may be called again."""
    for _ in range(CONFLICTS_MAX):
        old = await get_pool(client)
        if old.metadata.HasField("deletionTimestamp"):
            message = "the pool is being deleted: wait for that with `holdfast storage disable`"
            raise ApiError(Reason.CONFLICT, message)
        edit(new := copy_of(old))
        with tolerating(Reason.CONFLICT):
            return old, old if new == old else await client.update(POOLS, new)
    raise ApiError(Reason.CONFLICT, "the pool keeps changing: try again")


async def wait_for(pending: Callable[[], Awaitable[Sequence[str]]], timeout_s: float) -> None:
    """Poll until nothing is pending, even across a change of the leader."""
    from holdfast.api.bulk.object_watch import TRANSIENT_REASONS

    clock = asyncio.get_running_loop().time
    deadline = clock() + timeout_s
    while True:
        waits: Sequence[str] = ["the cluster does not respond"]
        with tolerating(*TRANSIENT_REASONS):
            waits = await pending()
        if not waits:
            return
        if clock() >= deadline:
            message = (
                f"the change is not complete after {timeout_s:g} s: {'; '.join(waits)}. It goes "
                "on, and `holdfast storage status` says what you can do"
            )
            raise ApiError(Reason.TIMEOUT, message)
        await asyncio.sleep(POLL_S)
