"""A client whose event loop was blocked, as by a question, makes its next call as usual."""

from __future__ import annotations

import asyncio
import time

import pytest

from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.link import PING_AFTER_S
from tests.api.transport.servers import holdfast_server


class JumpingLoop(asyncio.SelectorEventLoop):
    """An event loop that can act as if it had been blocked."""

    blocked_s = 0.0

    def time(self) -> float:
        return time.monotonic() + self.blocked_s


@pytest.mark.parametrize("iterations", range(5))
def test_a_call_avoids_the_connection_that_the_server_dropped_meanwhile(iterations: int) -> None:
    loop = JumpingLoop()

    async def scenario() -> None:
        async with (
            holdfast_server() as (_, address, server),
            GrpcChannel(address, ping_after_s=PING_AFTER_S) as channel,
        ):
            echo = channel.unary_unary("/t.T/Echo")
            await echo(b"before")
            (link,) = server._links
            link._send_ping(1)
            link.abort("the peer has not answered")
            loop.blocked_s += 45
            for _ in range(iterations):
                await asyncio.sleep(0)
            assert await echo(b"after") == b"after"

    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        runner.run(scenario())
