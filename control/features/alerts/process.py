"""Runs one sender process. The URL reaches it only through its standard input."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from collections.abc import AsyncIterator

import orjson

from holdfast.control.features.alerts.sender import protocol
from holdfast.control.features.alerts.sender.protocol import SendOrder, SendResult
from holdfast.control.library_process import start_module
from holdfast.system.process import concurrency

_TIMED_OUT = SendResult(protocol.TIMED_OUT)


class SenderProcess:
    """A sender that has checked its order, and waits for the word to carry it out."""

    def __init__(self, child: asyncio.subprocess.Process | None, checked: SendResult) -> None:
        self.checked = checked
        self._child = child

    async def send(self) -> SendResult:
        """Deliver, unless the check has failed. Call it at most once."""
        if self._child is None or self.checked.error:
            return self.checked
        result = await _exchange(self._child, b"", protocol.SEND_TIMEOUT_S)
        return protocol.with_advice(result, self.checked.service)


@contextlib.asynccontextmanager
async def start_sender(order: SendOrder) -> AsyncIterator[SenderProcess]:
    """Yield a sender, and end it after the block."""
    try:
        child = await start_module(f"{__package__}.sender", uses_proxy=True)
    except OSError as error:
        yield SenderProcess(
            None, SendResult(f"the leader cannot start a process: {error.strerror}")
        )
        return
    try:
        yield SenderProcess(
            child, await _exchange(child, orjson.dumps(order), protocol.START_TIMEOUT_S)
        )
    finally:
        with contextlib.suppress(ProcessLookupError):
            child.kill()
        await child.wait()


async def _exchange(child: asyncio.subprocess.Process, line: bytes, timeout_s: float) -> SendResult:
    assert child.stdin is not None and child.stdout is not None
    if not child.stdin.is_closing():
        child.stdin.write(line + b"\n")
    try:
        async with concurrency.timeout(timeout_s):
            if answer := await child.stdout.readline():
                return SendResult(**orjson.loads(answer))
            code = await child.wait()
    except TimeoutError:
        return _TIMED_OUT
    return (
        _TIMED_OUT
        if code == -signal.SIGALRM
        else SendResult(f"the sending process ended with the code {code}")
    )
