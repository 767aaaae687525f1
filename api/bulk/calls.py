"""Make the API calls of one batch concurrently, and return a result or an error for each."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from holdfast.api.errors import ApiError

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.client.events import Write

ResultT = TypeVar("ResultT")


async def gather_results(calls: Iterable[Awaitable[ResultT]]) -> list[ResultT | ApiError]:
    """Await the calls concurrently and return each result or ApiError, in order.

    Any other exception is raised.
    """

    async def capture(call: Awaitable[ResultT]) -> ResultT | ApiError:
        try:
            return await call
        except ApiError as error:
            return error

    return await asyncio.gather(*map(capture, calls))


async def create(
    client: Client, writes: Sequence[Write], *, whole: bool, dry_run: bool = False
) -> list[Any]:
    """Create one batch of objects, and return the object or the ApiError for each.

    With `whole`, the objects are returned as the server stored them, which takes one call each.
    Otherwise a single request creates them all, and they are returned as sent, with their generated
    names. A batch of one object is always returned as stored.
    """
    if whole or len(writes) == 1:
        return await gather_results(
            client.create(write.resource, write.message, write.namespace, dry_run=dry_run)
            for write in writes
        )
    results: list[Any] = []
    for write, outcome in zip(writes, await client.batch(writes, dry_run=dry_run), strict=True):
        if outcome.name:
            write.message.metadata.name = outcome.name
        results.append(outcome.error or write.message)
    return results


async def write_together(client: Client, writes: Sequence[Write], *, dry_run: bool = False) -> None:
    """Make all of at most 100 writes, or none. Raises ApiError."""
    for outcome in await client.batch(writes, atomic=True, dry_run=dry_run):
        if outcome.error is not None:
            raise outcome.error
