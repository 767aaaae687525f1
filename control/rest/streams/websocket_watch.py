"""Serve a watch over a WebSocket, for browsers and the fabric8 client.

Each event is one text message.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator
from functools import partial

from holdfast.control.rest.messages import (
    RestRequest,
    RestResponse,
    UpgradedSocket,
    UpgradeResponse,
)
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import in_background


def maybe_upgrade(request: RestRequest, watch: RestResponse) -> RestResponse | UpgradeResponse:
    """Return a watch response unchanged, or as a WebSocket upgrade if the client asks for one."""
    if request.headers.get("Upgrade", "").lower() != "websocket":
        return watch
    assert isinstance(watch.body, AsyncGenerator), "a watch comes in parts"
    # Browsers disconnect unless the server accepts one of their subprotocols, so accept the first.
    # The choice does not change what is sent.
    protocol = request.headers.get("Sec-WebSocket-Protocol", "").partition(",")[0].strip()
    return UpgradeResponse((protocol,), partial(_serve, watch.body, watch.duration_s), is_text=True)


async def _serve(
    lines: AsyncGenerator[bytes, None], duration_s: float | None, socket: UpgradedSocket
) -> None:
    async def listen() -> None:
        """Keep receiving, which answers pings and detects that the client has disconnected."""
        while await socket.receive() is not None:
            pass
        if not limit.expired():
            limit.reschedule(0)  # expire the timeout now, which ends the watch

    with contextlib.suppress(TimeoutError):
        async with (
            contextlib.aclosing(lines),
            concurrency.timeout(duration_s) as limit,
            in_background(listen()),
        ):
            async for part in lines:
                for line in part.splitlines(keepends=True):
                    await socket.send(line)
