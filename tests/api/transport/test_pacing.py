"""Test that a server starts a limited number of calls in each iteration of the event loop."""

from __future__ import annotations

import asyncio
from itertools import pairwise

from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.pacing import STARTS_MAX, CallPacer
from tests.api.transport.servers import holdfast_server


async def test_burst_of_calls_starts_over_several_iterations() -> None:
    count = 4 * STARTS_MAX
    async with holdfast_server() as (handlers, address, _), GrpcChannel(address) as channel:
        await channel.connect()
        echo = channel.unary_unary("/t.T/Echo")
        replies = asyncio.gather(*(echo(b"%d" % number) for number in range(count)))
        started = [0]
        while not replies.done():
            await asyncio.sleep(0)
            started.append(len(handlers.seen))
        assert await replies == [b"%d" % number for number in range(count)]
    assert max(after - before for before, after in pairwise(started)) <= STARTS_MAX


class _Call:
    def __init__(self, started: list[_Call]) -> None:
        self._started = started

    def start(self) -> None:
        self._started.append(self)


async def test_calls_start_in_order_unless_they_are_withdrawn() -> None:
    started: list[_Call] = []
    pacer, calls = CallPacer(), [_Call(started) for _ in range(3 * STARTS_MAX)]
    for call in calls[:-1]:
        pacer.submit(call)
    pacer.withdraw(calls.pop(STARTS_MAX))
    await asyncio.sleep(0)
    pacer.submit(calls[-1])
    await asyncio.sleep(0)
    assert started == calls
