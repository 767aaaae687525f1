"""Send a team's steady requests through the gateway, and record which rows were acknowledged."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait

INTERVAL_S = 0.125
WRITE_EVERY = 4
"""One in this many requests writes a row."""
ANSWER_S = 10.0
PENDING_MAX = 100


def request(gateway: str, host: str, path: str = "/", method: str = "GET") -> str:
    """Return the body of a successful response. Raises AssertionError for any other outcome."""
    try:
        with contextlib.closing(http.client.HTTPConnection(gateway, timeout=ANSWER_S)) as client:
            client.request(method, path, headers={"Host": host})
            response = client.getresponse()
            body = response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        raise AssertionError(f"{method} {host}{path}: {error!r}") from None
    assert response.status == 200, f"{method} {host}{path}: status {response.status}"
    return body


class SteadyLoad:
    """The users of one shop. They send at a fixed rate, whether or not they get answers."""

    def __init__(self, host: str) -> None:
        self.host = host
        self.sent = 0
        self.acknowledged: list[int] = []
        self.failures: list[tuple[float, str]] = []
        """When each failed request began, on the monotonic clock, and what happened to it."""
        self._pending: set[Future[None]] = set()

    @contextlib.contextmanager
    def running(self, gateway: str) -> Iterator[None]:
        """Send requests during the block, from the calling thread's network namespace."""
        stop = threading.Event()
        thread = threading.Thread(target=self._run, args=(gateway, stop))
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()

    def failures_since(self, moment: float) -> list[str]:
        """Wait for the pending requests, and describe the failed ones that began after `moment`."""
        wait(self._pending.copy())
        return [f"after {at - moment:.1f} s, {text}" for at, text in self.failures if at >= moment]

    def _run(self, gateway: str, stop: threading.Event) -> None:
        with ThreadPoolExecutor(PENDING_MAX) as pool:
            for number in itertools.count(1):
                if stop.wait(INTERVAL_S):
                    return
                self.sent = number
                future = pool.submit(self._send, gateway, number)
                self._pending.add(future)
                future.add_done_callback(self._pending.discard)

    def _send(self, gateway: str, number: int) -> None:
        began = time.monotonic()
        try:
            if number % WRITE_EVERY:
                request(gateway, self.host)
            else:
                request(gateway, self.host, f"/rows/{number}", "POST")
                self.acknowledged.append(number)
        except AssertionError as error:
            self.failures.append((began, str(error)))
