"""Tests how a port-forward connection ends, and that it does not block the others."""

from __future__ import annotations

import asyncio
import struct
from types import SimpleNamespace
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.transport.spdy import SpdyConnection, SpdyData
from holdfast.control.access.request_credentials import RequestCredentials
from holdfast.control.rest.messages import RestRequest
from holdfast.control.rest.streams import channels, portforward


class _StalledPod:
    """A fake pod and its stream, which accepts no data and closes when `closes` is set."""

    def __init__(self) -> None:
        self.closes = asyncio.Event()

    def check(self, *_: object) -> None:
        """Succeed, because the pod exists."""

    async def open(self, *_: object) -> _StalledPod:
        return self

    async def read(self) -> None:
        await self.closes.wait()

    async def write(self, _frame: object) -> None:
        await asyncio.Future()

    def finish(self) -> None:
        """Do nothing, because there is nothing to release."""


class _Uploader:
    """A fake WebSocket that uploads more frames than the port-forward queue holds.

    When the queue is full, it closes the pod's stream.
    """

    protocol = channels.V4

    def __init__(self, pod: _StalledPod) -> None:
        self.sent = 0
        self._pod = pod

    async def receive(self) -> bytes | None:
        await asyncio.sleep(0)
        self.sent += 1
        if self.sent == portforward.WAITING_MAX + 2:  # One more frame is in flight to the pod.
            self._pod.closes.set()
        return b"\x00data" if self.sent < 3 * portforward.WAITING_MAX else None

    async def send(self, _data: bytes) -> None:
        """Discard the data."""


class _AnsweringPod(_StalledPod):
    """A fake pod that sends an answer, closes its direction, and waits for the client's end."""

    def __init__(self) -> None:
        super().__init__()
        self._frames = [wire.Frame(end=True), wire.Frame(data=b"answer")]

    async def read(self) -> Any:
        return self._frames.pop() if self._frames else await super().read()

    def cut(self) -> None:
        """Do nothing, because there is nothing to release."""


class _Kubectl:
    """A fake socket that opens one connection, and resets it when the pod has finished sending."""

    protocol = portforward.TUNNEL

    def __init__(self) -> None:
        self.received: list[Any] = []
        self._framing = SpdyConnection()
        self._messages: asyncio.Queue[bytes | None] = asyncio.Queue()
        for kind in ("error", "data"):  # These are the streams 1 and 3.
            self._messages.put_nowait(self._framing.open({"streamtype": kind, "port": "80"})[1])

    async def receive(self) -> bytes | None:
        return await self._messages.get()

    async def send(self, data: bytes) -> None:
        for event in self._framing.receive(data):
            self.received.append(event)
            if event == SpdyData(3, b"", True):
                self._messages.put_nowait(struct.pack(">HHIII", 0x8003, 3, 8, 3, 5))  # RST_STREAM
            elif event == SpdyData(1, b"", True):
                self._messages.put_nowait(None)


async def _forward(pod: Any, client: Any) -> None:
    """Serve a port-forward session until the client disconnects."""
    headers = {"Upgrade": "websocket", "Connection": "Upgrade"}
    request = RestRequest("GET", "/", {"ports": ["80"]}, headers, RequestCredentials())
    target = SimpleNamespace(namespace="default", name="web")
    context: Any = SimpleNamespace(request=request, target=target, identity=None)
    async with asyncio.timeout(10):
        await portforward.handle(pod, context).serve(client)


async def test_the_client_sees_the_end_of_the_answer_before_it_closes() -> None:
    client = _Kubectl()
    await _forward(_AnsweringPod(), client)
    assert client.received == [
        SpdyData(3, b"answer", False),
        SpdyData(3, b"", True),
        SpdyData(1, b"", True),
    ]


async def test_the_pod_closes_a_connection_whose_upload_queue_is_full() -> None:
    pod = _StalledPod()
    client = _Uploader(pod)
    await _forward(pod, client)
    assert client.sent == 3 * portforward.WAITING_MAX


def test_a_long_port_number_is_rejected() -> None:
    with pytest.raises(ApiError, match="between 1 and 65535"):
        portforward._port("0000000019999999999")
