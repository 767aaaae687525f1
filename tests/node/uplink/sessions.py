"""A fake of the leader's Sessions service."""

from __future__ import annotations

import asyncio

from holdfast.api.client import Write, WriteVerb
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import not_leader
from holdfast.api.grpc_status import abort
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.transport.status import EOF

INTERVAL_MS = 300


class FakeSessionsService:
    """A Sessions service that replies as the test specifies and records what it receives."""

    def __init__(self):
        self.received = []
        self.welcome = wire.Welcome(beat_interval_ms=INTERVAL_MS)
        self.streams = 0
        self.leader = None  # If set, clients are redirected to this leader.
        self.error = None  # If set, the next message ends the stream with this error.
        self.may_welcome = asyncio.Event()
        self.may_welcome.set()
        self.answer = None  # Builds the reply to a batch number. If None, writes end the stream.
        self.leaving = asyncio.Queue()  # Heartbeats that ask for a pod to be drained.

    async def Open(self, _requests, context):  # noqa: N802
        self.streams += 1
        await context.read()
        if self.leader is not None:
            await abort(context, not_leader("another leads", [self.leader]))
        await self.may_welcome.wait()
        await context.write(wire.ControlMessage(welcome=self.welcome))
        while (message := await context.read()) is not EOF:
            self.received.append(message)
            if self.error is not None:
                await abort(context, self.error)
            if message.beat.leaving:
                self.leaving.put_nowait((message.beat, context))
            if message.HasField("writes"):
                if self.answer is None:
                    return
                await context.write(self.answer(message.writes.number))


def write(name="n1"):
    node = core.Node()
    node.metadata.name = name
    return Write(WriteVerb.UPDATE, "nodes", message=node, subresource="status")
