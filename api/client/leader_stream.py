"""Keeps a stream to the leader open, through redirects, elections and outages."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, TypeVar

import structlog

from holdfast.api.client import Client
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.errors import ApiError, Reason
from holdfast.api.transport.status import EOF, RpcError

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import RoutingUpdate
    from holdfast.api.rpc.v1.policies_pb2 import PolicyUpdate

Update = TypeVar("Update", "PolicyUpdate", "RoutingUpdate")

RETRY_MIN_S = 0.05
RETRY_MAX_S = 2.0
STABLE_S = 5.0
"""After a stream that lasted this long, the backoff starts again from `RETRY_MIN_S`."""

log = structlog.get_logger()


async def follow_leader(
    client: Client,
    name: str,
    run_stream: Callable[[Client], Awaitable[None]],
    on_forbidden: Callable[[str], None] | None = None,
) -> None:
    """Call `run_stream` again whenever it ends, until cancelled. `name` is for the log.

    `run_stream` makes one call on `client.channel`, and may raise RpcError or ApiError.
    `on_forbidden` gets the message with which the leader denies this caller.
    """
    clock = asyncio.get_running_loop().time
    backoff = JitteredBackoff(RETRY_MIN_S, RETRY_MAX_S)
    last_message = ""
    while True:
        started_at = clock()
        error = await try_stream(client, run_stream)
        if clock() - started_at >= STABLE_S:
            backoff.reset()
            last_message = ""
        if error is not None and error.reason is not Reason.NOT_LEADER:
            if error.message != last_message:
                log.info("stream ended", stream=name, why=error.message)
                last_message = error.message
            if error.reason is Reason.FORBIDDEN and on_forbidden is not None:
                on_forbidden(error.message)
        await asyncio.sleep(backoff.next_s(random.random()))  # noqa: S311


async def try_stream(
    client: Client, run_stream: Callable[[Client], Awaitable[None]]
) -> ApiError | None:
    """Run one stream, point the client to the best control node, and return the error, if any."""
    address = client.address
    try:
        await client.reach()
        address = client.address
        await run_stream(client)
    except ApiError as error:
        return error
    except RpcError as error:
        return client.refusal(error, address)  # This follows a redirect to the leader.
    return None


async def read_update(stream: Any, update_type: type[Update], bytes_max: int) -> Update | None:
    """Return the next update with all its parts merged, or None at the end of the stream."""
    update, size_bytes = update_type(), 0
    while (part := await stream.read()) is not EOF:
        size_bytes += part.ByteSize()
        if size_bytes > bytes_max:
            raise ApiError(Reason.TOO_LARGE, f"an update exceeds {bytes_max} bytes")
        update.MergeFrom(part)
        if not part.continued:
            update.continued = False
            return update
    return None
