"""The gRPC service of a benchmark process that runs only the store engine, with no API server.

It has three methods:

- `Commit` takes an encoded store transaction (`records.encode([commit])`). It returns one signed
  64-bit revision per write, or 0 for a rejected write.
- `Stand` is the status method. It returns JSON with `leads` (whether the member is the leader) and
  `revision`.
- `Names` returns the names of all keys, after a read barrier.

A member that is not the leader rejects `Commit` and `Names` with FAILED_PRECONDITION, without any
effect.
"""

from __future__ import annotations

import asyncio
import json
import struct
from collections.abc import Awaitable, Callable

from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.transport.status import StatusCode
from holdfast.control.store import records
from holdfast.control.store.commands import Commit
from holdfast.control.store.engine import Engine, NotLeaderError, StoreError

NAME = "bench.Members"
COMMIT, STAND, NAMES = (f"/{NAME}/{one}" for one in ("Commit", "Stand", "Names"))
RESOURCE = "~bench"


def handler(engine: Engine) -> ServiceHandler:
    """Return the gRPC handler that serves `engine`."""
    methods = {
        "Commit": lambda data: _commit(engine, data),
        "Stand": lambda _: _status(engine),
        "Names": lambda _: _names(engine),
    }
    return ServiceHandler(
        NAME,
        {
            name: MethodHandler.unary_unary(_with_status_codes(method))
            for name, method in methods.items()
        },
    )


def _with_status_codes(
    method: Callable[[bytes], Awaitable[bytes]],
) -> Callable[..., Awaitable[bytes]]:
    async def handle(data: bytes, context: ServerCall) -> bytes:
        try:
            return await method(data)
        except NotLeaderError as error:
            await context.abort(StatusCode.FAILED_PRECONDITION, str(error))
        except StoreError as error:
            await context.abort(StatusCode.UNAVAILABLE, str(error))

    return handle


async def _commit(engine: Engine, data: bytes) -> bytes:
    [commit] = records.decode(data)
    assert isinstance(commit, Commit)
    result = await engine.commit(commit)
    return struct.pack(
        f"<{len(result.outcomes)}q", *(outcome.revision for outcome in result.outcomes)
    )


async def _status(engine: Engine) -> bytes:
    status = engine.status()
    return json.dumps({"leads": status.leader, "revision": status.revision}).encode()


async def _names(engine: Engine) -> bytes:
    await engine.barrier()
    names = []
    for number, row in enumerate(engine.rows(RESOURCE)):
        names.append(row.key.name)
        if number % 1_000 == 0:
            await asyncio.sleep(0)
    return "\n".join(names).encode()
