"""Clients that keep sending requests to the gateway of a real cluster."""

from __future__ import annotations

import contextlib
import http.client
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from tests.support.cluster import Cluster

WAIT_S = 300
PATHS = ("/cgi-bin/item", *("/",) * 9)
"""A tenth of the requests go to a script that responds with $STATUS."""


class GatewayClients:
    """Sends requests to the gateway, and records the time and the status of each response."""

    def __init__(self, lab: Cluster) -> None:
        service = ("--namespace=kube-system", "service/holdfast-ingress")
        lab.holdfast("wait", "--for=create", *service, f"--timeout={WAIT_S}s")
        self._lab = lab
        self._address = lab.holdfast("get", *service, "-o", "jsonpath={.spec.clusterIP}")
        self.responses: list[tuple[float, int]] = []

    def get(self, name: str, path: str = "/") -> int:
        """Return the response's status, or 0 if there is none."""
        connection = http.client.HTTPConnection(self._address, timeout=30)
        try:
            with self._lab.home.entered():
                connection.connect()
            connection.request("GET", path, headers={"Host": f"{name}.example"})
            response = connection.getresponse()
            response.read()
            return response.status
        except (OSError, http.client.HTTPException):
            return 0
        finally:
            connection.close()

    @contextlib.contextmanager
    def load(self, streams: Sequence[tuple[str, float]]) -> Iterator[None]:
        """Send a stream of requests for each workload name and number of requests a second."""
        stop = threading.Event()

        def send(name: str, rate: float) -> None:
            started_at, count = time.monotonic(), 0
            while not stop.wait(started_at + count / rate - time.monotonic()):
                status = self.get(name, PATHS[count % len(PATHS)])
                self.responses.append((time.monotonic(), status))
                count += 1

        with ThreadPoolExecutor(len(streams)) as pool:
            futures = [pool.submit(send, *stream) for stream in streams]
            try:
                yield
            finally:
                stop.set()
        for future in futures:
            future.result()
