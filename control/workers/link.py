"""The two socket pairs between a control process and one API worker.

`WorkerLink` carries calls and notifications in both directions, in order. The messages of one event
loop iteration are sent as one frame. `SocketChannel` carries open sockets.

Messages are pickled. That is safe because the pairs have no address: only the two processes hold
them, and both run the same code as the same user.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import itertools
import os
import pickle
import socket
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar, cast

from holdfast.api.errors import ApiError
from holdfast.control.store.engine import StoreError, UnknownOutcomeError
from holdfast.control.verbs.errors import to_api_error
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import shield
from holdfast.system.process.file_descriptors import wait_writable

NOTE_BYTES_MAX = 160 << 10
"""The limit on a socket's note. The largest certificate that TLS accepts fits."""
_LENGTH_BYTES = 8
_NOTIFY, _CALL, _RESULT, _ERROR, _CANCEL = range(5)
_Message = tuple[int, int, str, Any]
"""The type, the number of the call, the name of the handler, and the arguments or the result."""
_Result = TypeVar("_Result")


def outlive_callers(work: Coroutine[Any, Any, _Result]) -> asyncio.Task[_Result]:
    """Start a task for callers to shield. Its failure is not logged if they have all left."""
    task = asyncio.create_task(work)
    task.add_done_callback(lambda done: done.cancelled() or done.exception())
    return task


def notification_frame(name: str, *arguments: Any) -> bytes:
    """Encode a notification once, for `WorkerLink.send_frame` of several links."""
    return _frame([(_NOTIFY, 0, name, arguments)])


def _frame(messages: list[_Message]) -> bytes:
    data = pickle.dumps(messages, pickle.HIGHEST_PROTOCOL)
    return len(data).to_bytes(_LENGTH_BYTES) + data


def pack_error(name: str, error: Exception) -> Any:
    """Return an error of the handler `name` in a form that can be sent. A bug is also logged."""
    if isinstance(error, StoreError):
        return error
    api_error = to_api_error(name, error)
    return [getattr(api_error, field.name) for field in dataclasses.fields(ApiError)]


def unpack_error(packed: Any) -> Exception:
    """Return the StoreError or ApiError that was passed to `pack_error`."""
    return packed if isinstance(packed, StoreError) else ApiError(*packed)


class WorkerLink(asyncio.Protocol):
    """One end of a link.

    `handlers` serves the other end, by name. The handler of a call may be a coroutine function. The
    handler of a notification must not, and the link closes if it raises.

    The link needs no limit on calls, because each belongs to a request in flight.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self.handlers: dict[str, Callable[..., Any]] = {}
        self.closed: asyncio.Future[None] = self._loop.create_future()
        self._received = bytearray()
        self._outbox: list[_Message] = []
        self._numbers = itertools.count(1)
        self._calls: dict[int, asyncio.Future[Any]] = {}
        self._running: dict[int, asyncio.Task[None]] = {}  # the other end's calls
        self._writable = asyncio.Event()
        self._writable.set()

    async def connect(self, stream: socket.socket) -> None:
        """Take over one end of a stream socket pair."""
        await self._loop.connect_accepted_socket(lambda: self, stream)

    def notify(self, name: str, *arguments: Any) -> None:
        """Run a handler at the other end, without waiting for it."""
        self._send((_NOTIFY, 0, name, arguments))

    async def call(self, name: str, *arguments: Any) -> Any:
        """Return the result of a handler at the other end. Raises StoreError or ApiError.

        Cancelling the call cancels the handler.
        """
        if self.closed.done():
            raise _closed_error()
        number = next(self._numbers)
        result = self._calls[number] = self._loop.create_future()
        self._send((_CALL, number, name, arguments))
        try:
            return await result
        finally:
            if self._calls.pop(number, None) is not None:
                self._send((_CANCEL, number, name, None))
            del result  # avoids a cycle: an error's traceback refers to this frame

    def send_frame(self, frame: bytes) -> None:
        """Send the result of `notification_frame`, after the messages that are waiting."""
        self.flush()
        if not self._transport.is_closing():
            self._transport.write(frame)

    def flush(self) -> None:
        """Send the waiting messages now, instead of in the next event loop iteration."""
        if self._outbox:
            messages, self._outbox = self._outbox, []
            if not self._transport.is_closing():
                self._transport.write(_frame(messages))

    @property
    def backlog_bytes(self) -> int:
        """The size of the frames that wait for the other end to read."""
        return self._transport.get_write_buffer_size()

    async def drain(self) -> None:
        """Wait until the other end has read most of what was sent."""
        await self._writable.wait()

    def close(self) -> None:
        """Close the link once the waiting messages have been sent."""
        self.flush()
        self._transport.close()

    async def wait_closed(self, timeout_s: float | None = None) -> None:
        """Wait until the link has closed, or for `timeout_s`."""
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(timeout_s):
                await shield(self.closed)

    def abort(self) -> None:
        """Close the link at once."""
        if not self.closed.done():
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def connection_lost(self, _error: Exception | None) -> None:
        self.closed.set_result(None)
        self._writable.set()
        self.handlers = {}
        for task in self._running.values():
            task.cancel()
        for result in self._calls.values():
            if not result.done():
                result.set_exception(_closed_error())

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def data_received(self, data: bytes) -> None:
        received = self._received
        received += data
        while len(received) >= _LENGTH_BYTES:
            end = _LENGTH_BYTES + int.from_bytes(received[:_LENGTH_BYTES])
            if len(received) < end:
                return
            messages = pickle.loads(received[_LENGTH_BYTES:end])  # noqa: S301
            del received[:end]
            for message in messages:
                self._receive(*message)

    def _send(self, message: _Message) -> None:
        if not self._outbox:
            self._loop.call_soon(self.flush)
        self._outbox.append(message)

    def _receive(self, type_: int, number: int, name: str, value: Any) -> None:
        if type_ == _NOTIFY:
            self.handlers[name](*value)
        elif type_ == _CALL:
            self._running[number] = self._loop.create_task(self._answer(number, name, value))
        elif type_ == _CANCEL:
            if (task := self._running.pop(number, None)) is not None:
                task.cancel()
        elif (result := self._calls.pop(number, None)) is not None and not result.done():
            if type_ == _RESULT:
                result.set_result(value)
            else:
                result.set_exception(unpack_error(value))

    async def _answer(self, number: int, name: str, arguments: tuple[Any, ...]) -> None:
        try:
            result = self.handlers[name](*arguments)
            is_pending = isinstance(result, Coroutine | asyncio.Future)
            self._send((_RESULT, number, "", await result if is_pending else result))
        except Exception as error:
            self._send((_ERROR, number, "", pack_error(name, error)))
        finally:
            self._running.pop(number, None)


def _closed_error() -> StoreError:
    return UnknownOutcomeError("the control node is stopping")


class SocketChannel:
    """One end of a SOCK_SEQPACKET pair that passes open sockets, each with a short note."""

    def __init__(self, channel: socket.socket) -> None:
        channel.setblocking(False)
        self._channel = channel
        self._sending = asyncio.Lock()

    def receive_with(self, adopt: Callable[[socket.socket, Any], None]) -> None:
        """Call `adopt` with each socket that arrives and its note. It must close the socket."""
        asyncio.get_running_loop().add_reader(self._channel.fileno(), self._receive, adopt)

    def try_send(self, descriptor: int, note: Any = None) -> None:
        """Send a copy of a socket. Raises BlockingIOError if the channel is full, or OSError."""
        socket.send_fds(self._channel, [pickle.dumps(note)], [descriptor])

    async def send(self, descriptor: int, note: Any) -> None:
        """Send a copy of a socket, and wait while the channel is full. Raises OSError."""
        async with self._sending:
            while True:
                try:
                    return self.try_send(descriptor, note)
                except BlockingIOError:
                    await wait_writable(self._channel.fileno())

    def close(self) -> None:
        """Close this end. The sockets that were sent to it and not received are closed too."""
        asyncio.get_running_loop().remove_reader(self._channel.fileno())
        self._channel.close()

    def _receive(self, adopt: Callable[[socket.socket, Any], None]) -> None:
        try:
            note, descriptors, _, _ = socket.recv_fds(self._channel, NOTE_BYTES_MAX, 1)
        except BlockingIOError:
            return
        except ConnectionError:
            note, descriptors = b"", []
        if not note:  # the other process has exited
            asyncio.get_running_loop().remove_reader(self._channel.fileno())
        for descriptor in descriptors:  # there is none if this process has too many open files
            os.set_inheritable(descriptor, False)
            adopt(socket.socket(fileno=descriptor), pickle.loads(note))  # noqa: S301
