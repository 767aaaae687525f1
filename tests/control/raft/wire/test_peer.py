"""Tests for `RaftPeer`: messages that must stay in order share one gRPC stream."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any, cast

from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.server import GrpcServer
from holdfast.api.transport.status import StatusCode
from holdfast.control.raft.messages import EntryType, MessageType, RaftEntry, RaftMessage
from holdfast.control.raft.shell.interfaces import LocalMember
from holdfast.control.raft.wire import codec
from holdfast.control.raft.wire.peer import RaftPeer
from holdfast.control.raft.wire.transport import NAME


class RecordingServer(asyncio.Event):
    """A Raft server that records each stream's messages. The event is set when all have arrived."""

    def __init__(self, count: int) -> None:
        super().__init__()
        self.streams: dict[str, list[RaftMessage]] = {"Beats": [], "Appends": []}
        self._remaining = count

    def handler(self) -> ServiceHandler:
        methods: dict[str, Any] = {
            name: MethodHandler.stream_stream(self._method(received))
            for name, received in self.streams.items()
        }
        return ServiceHandler(NAME, methods)

    def _method(self, received: list[RaftMessage]) -> Any:
        async def method(requests: AsyncIterator[bytes], _context: Any) -> None:
            async for data in requests:
                decoded = codec.decode(data)
                received.extend(decoded)
                self._remaining -= len(decoded)
                if not self._remaining:
                    self.set()

        return method


async def test_an_empty_append_does_not_overtake_one_with_entries() -> None:
    sent = [
        RaftMessage(kind, to=2, sender=1, term=1, entries=entries)
        for kind, entries in (
            (MessageType.APP, [RaftEntry(1, 1, EntryType.NORMAL, b"a")]),
            (MessageType.APP, []),
            (MessageType.HEARTBEAT, []),
        )
    ]
    recorder, server = RecordingServer(len(sent)), GrpcServer()
    server.add_services([recorder.handler()])
    address = await server.listen("127.0.0.1:0")
    no_member = cast(LocalMember, None)  # No stream fails here, so it is never called.
    peer = RaftPeer(2, address, no_member, lambda: None, ())
    for message in sent:
        peer.put(message)
    try:
        await asyncio.wait_for(recorder.wait(), 5)
        assert recorder.streams == {"Appends": sent[:2], "Beats": sent[2:]}
    finally:
        await peer.close()
        await server.stop()


class Unreachable(asyncio.Event):
    """A `LocalMember` that sets its event when a peer is reported unreachable."""

    def unreachable(self, _member: int) -> None:
        self.set()


class RejectingServer:
    """A Raft server that aborts every stream immediately."""

    def handler(self) -> ServiceHandler:
        methods: dict[str, Any] = {"Beats": MethodHandler.stream_stream(self._end)}
        return ServiceHandler(NAME, methods)

    async def _end(self, _requests: AsyncIterator[bytes], context: Any) -> None:
        await context.abort(StatusCode.PERMISSION_DENIED, "not you")


async def test_a_close_waits_for_connections_that_broke_just_before() -> None:
    server, local_member = GrpcServer(), Unreachable()
    server.add_services([RejectingServer().handler()])
    address = await server.listen("127.0.0.1:0")
    peer = RaftPeer(2, address, cast(LocalMember, local_member), lambda: None, ())
    peer.put(RaftMessage(MessageType.HEARTBEAT, to=2, sender=1, term=1))
    await asyncio.wait_for(local_member.wait(), 5)
    closing = [task for task in asyncio.all_tasks() if "Channel.close" in repr(task.get_coro())]
    await peer.close()
    assert closing
    assert [task.cancelled() for task in closing] == [False]
    await server.stop()
