"""A watch over a WebSocket, as browsers and the Java client fabric8 ask for it: a text message an
event.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from functools import partial

from holdfast.control.rest.messages import Request, Response, Socket, Upgrade


def carried(request: Request, watch: Response) -> Response | Upgrade:
    """The answer to a watch, in the way that the client asks for."""
    if request.headers.get("Upgrade", "").lower() != "websocket":
        return watch
    assert isinstance(watch.body, AsyncGenerator), "a watch comes in parts"
    # Browsers hang up unless a protocol that they name is agreed on; it changes nothing here.
    named = request.headers.get("Sec-WebSocket-Protocol", "").partition(",")[0].strip()
    return Upgrade((named,), partial(_serve, watch.body, watch.lasts_s), is_text=True)


async def _serve(lines: AsyncGenerator[bytes, None], lasts_s: float | None, socket: Socket) -> None:
    async def listen() -> None:
        """Only who receives answers pings, and hears of the end."""
        while await socket.receive() is not None:
            pass
        if not limit.expired():
            limit.reschedule(0)

    with contextlib.suppress(TimeoutError):
        async with contextlib.aclosing(lines), asyncio.timeout(lasts_s) as limit:
            listening = asyncio.create_task(listen())
            try:
                async for part in lines:
                    for line in part.splitlines(keepends=True):
                        await socket.send(line)
            finally:
                listening.cancel()
                await asyncio.gather(listening, return_exceptions=True)
