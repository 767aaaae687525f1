"""A connection to a port of a pod for somebody far away: frames on one side, a socket on the other.

Each direction ends for itself, as TCP's do: a server may answer after its client has said all.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.runtime.interface import Connection

READ_BYTES = 64 << 10


async def serve(connection: Connection, stream: Any) -> None:
    """Join a dialled stream to a connection until both directions have ended; it is closed here.

    Cancelled when the client goes. Raises ApiError when the pod resets the connection.
    """
    reader, writer = connection
    upward = asyncio.create_task(_upward(stream, writer))
    try:
        await stream.write(wire.Frame())  # connected: from here on nothing is lost
        while data := await reader.read(READ_BYTES):
            await stream.write(wire.Frame(channel=wire.STDOUT, data=data))
        await stream.write(wire.Frame(channel=wire.STDOUT, end=True))
        await upward
    except OSError as error:
        message = f"the pod broke off the connection: {error.strerror}"
        raise ApiError(Reason.UNAVAILABLE, message) from None
    finally:
        upward.cancel()
        writer.close()  # before any wait, which may be cancelled too
        await asyncio.gather(upward, return_exceptions=True)
        with contextlib.suppress(OSError):
            await writer.wait_closed()


async def _upward(stream: Any, writer: asyncio.StreamWriter) -> None:
    """The client's bytes, until it has said all or the pod hears no more."""
    ended = False
    with contextlib.suppress(OSError):
        while not ended:
            frame = await stream.read()
            if frame.channel == wire.STDIN:
                writer.write(frame.data)
                await writer.drain()
                ended = frame.end
        writer.write_eof()
