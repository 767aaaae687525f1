"""The client that h2specd starts for each test case. It makes one call to the server in the URL.

h2specd is the part of h2spec, the HTTP/2 conformance suite, that tests clients.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from urllib.parse import urlsplit

from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError

CALL_S = 1.5
"""The timeout of the call. It is shorter than h2specd's timeout for a test case."""
LINGER_S = 0.3
"""How long the channel stays open after the call, because some cases send more frames then."""


async def _call(address: str) -> None:
    async with GrpcChannel(address) as channel:
        with contextlib.suppress(RpcError):  # h2specd decides the result.
            await channel.unary_unary("/t.T/Echo")(b"x", timeout=CALL_S)
        await asyncio.sleep(LINGER_S)


if __name__ == "__main__":
    asyncio.run(_call(urlsplit(sys.argv[1]).netloc))
