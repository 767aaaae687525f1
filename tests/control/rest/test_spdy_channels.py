"""Tests for exec channels over SPDY, driven by a fake client."""

from __future__ import annotations

import asyncio

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.transport import spdy
from holdfast.control.rest.streams import channels, spdy_channels


class Client:
    """A fake client connection, as the server sees it.

    `said` queues the data that the client sends to the server. None in the queue is a disconnect.
    """

    protocol = spdy_channels.PROTOCOL

    def __init__(self) -> None:
        self.framing = spdy.SpdyConnection()
        self.said: asyncio.Queue[bytes | None] = asyncio.Queue()
        self.received: list[spdy.Event] = []

    def open(self, kind: str) -> int:
        stream, data = self.framing.open({"streamtype": kind})
        self.said.put_nowait(data)
        return stream

    async def receive(self) -> bytes | None:
        return await self.said.get()

    async def send(self, data: bytes) -> None:
        self.received += self.framing.receive(data)


async def test_channels_are_streams() -> None:
    client = Client()
    error, stdin, stdout = map(client.open, ("error", "stdin", "stdout"))
    socket = spdy_channels.SpdyChannels(client)
    await socket.open({"error": True, "stdin": True, "stdout": True, "resize": False})
    client.said.put_nowait(client.framing.send(stdin, b"in", end=True))
    assert await socket.receive() == bytes((channels.STDIN,)) + b"in"
    assert await socket.receive() == bytes((channels.CLOSE, channels.STDIN))
    await socket.send(bytes((channels.STDOUT,)) + b"x" * 40_000)
    await socket.send(bytes((channels.STDERR,)) + b"nobody asked")
    await socket.send(bytes((channels.ERROR,)) + b"{}")
    pieces = [(event.stream, len(event.data), event.end) for event in client.received]
    assert pieces == [
        (stdout, 32768, False), (stdout, 7232, False), (stdout, 0, True), (error, 2, True),
    ]  # fmt: skip


async def test_client_that_asks_for_a_terminal_may_open_stderr_instead_of_resize() -> None:
    client = Client()
    error, stdout, stderr = map(client.open, ("error", "stdout", "stderr"))
    socket = spdy_channels.SpdyChannels(client)
    await socket.open({"error": True, "stdout": True, "stderr": False, "resize": True})
    await socket.send(bytes((channels.ERROR,)) + b"{}")
    assert [event.stream for event in client.received if event.end] == [stdout, stderr, error]


@pytest.mark.parametrize("kinds", [("error",), ("error", "error"), ("other",)])
async def test_client_that_opens_the_wrong_streams_is_rejected(kinds: tuple[str, ...]) -> None:
    client = Client()
    for kind in kinds:
        client.open(kind)
    client.said.put_nowait(None)
    with pytest.raises(ApiError, match="did not open all"):
        await spdy_channels.SpdyChannels(client).open({"error": True, "stdout": True})


async def test_client_that_opens_no_streams_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spdy_channels, "OPENING_S", 0.01)
    with pytest.raises(ApiError) as refused:
        await spdy_channels.SpdyChannels(Client()).open({"error": True})
    assert refused.value.reason is Reason.TIMEOUT


def test_protocol_v1_reports_only_failures() -> None:
    """The first protocol version sends no message on success, and plain text on failure."""
    success, failure = channels.exit_message(0), channels.exit_message(3)
    assert channels.in_version(success, channels.V4) == success
    assert channels.in_version(success, channels.V1) is None
    v1_message = channels.in_version(failure, channels.V1)
    assert v1_message == b"\x03command terminated with non-zero exit code: exit status 3"
