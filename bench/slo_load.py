"""The open-loop load of the `slo` benchmark: requests leave on schedule, answered or not."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

TIMEOUT_S = 30.0
SHAPES: dict[str, Callable[[float], float]] = {
    "step": lambda progress: 2.0 if 1 / 3 <= progress < 2 / 3 else 1.0,
    "ramp": lambda progress: 2.5 - 3 * abs(progress - 0.5),
    "spikes": lambda progress: 2.0 if 0.7 <= progress * 4 % 1 < 0.85 else 1.0,
}
"""The multiple of the base rate at each point of a run, which goes from 0 to 1."""
_PEAK = 2.5


class SentRequest(NamedTuple):
    """One request, as the client saw it."""

    finished_at: float
    """In Unix seconds."""
    duration_s: float
    succeeded: bool


def arrivals(shape: str, base_rate: float, seconds: float) -> Iterator[float]:
    """Yield the times of a Poisson process with a shape. They are the same on every call."""
    rng, at = random.Random(shape), 0.0
    while (at := at + rng.expovariate(base_rate * _PEAK)) < seconds:
        if rng.random() * _PEAK < SHAPES[shape](at / seconds):
            yield at


class LoadClient:
    """Sends requests for one host through the gateway, on as many connections as it takes."""

    def __init__(self, port: int, host: str) -> None:
        self._port = port
        self._host = host
        self._idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []
        self.sent: list[SentRequest] = []

    async def replay(self, times: Iterator[float]) -> None:
        """Send a request at each time, in seconds from now, and wait for all responses."""
        start = time.monotonic()
        async with asyncio.TaskGroup() as requests:
            for at in times:
                await asyncio.sleep(start + at - time.monotonic())
                requests.create_task(self._send())
        for _, writer in self._idle:
            writer.close()

    async def _send(self) -> None:
        while self._idle and self._idle[-1][0].at_eof():
            self._idle.pop()[1].close()
        writer, succeeded, started = None, False, time.monotonic()
        try:
            async with asyncio.timeout(TIMEOUT_S):
                reader, writer = (
                    self._idle.pop()
                    if self._idle
                    else await asyncio.open_connection("127.0.0.1", self._port)
                )
                writer.write(f"GET / HTTP/1.1\r\nHost: {self._host}\r\n\r\n".encode())
                succeeded = (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200")
        except (OSError, asyncio.IncompleteReadError):
            pass
        self.sent.append(SentRequest(time.time(), time.monotonic() - started, succeeded))
        if writer is not None and succeeded:
            self._idle.append((reader, writer))
        elif writer is not None:
            writer.close()
