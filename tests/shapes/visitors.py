"""Visit a project's site through the gateway, as browsers and a CA do. No request is repeated."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import socket
import ssl
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from tests.machines.namespaces import Namespace
from tests.shapes.checks import PAGE, STYLESHEET, VisitorRequest
from tests.shapes.projects import ProjectShape

REQUEST_S = 90.0
VISITORS = 2
PAUSE_S = 0.8
"""The time between two visits of one visitor."""
_CHALLENGE = "/.well-known/acme-challenge/token"


class SiteVisitors:
    """The visitors of one site."""

    def __init__(self, shape: ProjectShape, home: Namespace, address: str, host: str) -> None:
        self._shape, self._home, self._address, self._host = shape, home, address, host
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.check_hostname, self._tls.verify_mode = False, ssl.CERT_NONE
        self._numbers = itertools.count(1)
        self._orders: list[str] = []
        self.log: list[tuple[float, str]] = []
        """The failed requests, each with the time at which it was sent."""

    @contextlib.contextmanager
    def load(self) -> Iterator[list[VisitorRequest]]:
        """Keep visiting during the block. The list is complete after it."""
        requests: list[VisitorRequest] = []
        stop = threading.Event()

        def keep_visiting(delay_s: float) -> None:
            while not stop.wait(delay_s):
                requests.extend(self.visit())
                delay_s = PAUSE_S

        with ThreadPoolExecutor(VISITORS) as pool:
            futures = [pool.submit(keep_visiting, n * PAUSE_S / VISITORS) for n in range(VISITORS)]
            try:
                yield requests
            finally:
                stop.set()
        for future in futures:
            future.result()

    def visit(self) -> list[VisitorRequest]:
        """Load the page and its asset. Some visitors then order, or look at an earlier order."""
        requests = [page := self._send("GET", PAGE)]
        if page.has_failed:
            return requests
        if self._shape.has_frontend:  # Its page is a file that keeps its name.
            requests.append(page := self._send("GET", STYLESHEET))
        if self._shape.assets and not page.has_failed:
            requests.append(self._asset_of(page.body))
        number = next(self._numbers)
        if number % 3 == 1:
            order = f"order-{number}"
            requests.append(self._send("POST", f"/orders/{order}", order))
            if not requests[-1].has_failed:
                self._orders.append(order)
        elif number % 3 == 2 and self._orders:
            requests += self._look_at(self._orders[number // 7 % len(self._orders)])
        return requests

    def inspect(self, open_page: int | None) -> list[VisitorRequest]:
        """Ask for everything once. `open_page` is the version of a page from before the release."""
        requests = [each for _ in range(4) for each in self.visit()]
        for order in (*self._orders[:1], *self._orders[-2:]):
            requests += self._look_at(order)
        if self._shape.assets:
            requests.append(self._send("GET", STYLESHEET))
            if open_page:
                requests.append(self._asset_of(str(open_page)))
        if self._shape.front == "https":
            requests.append(self._send("GET", _CHALLENGE, "challenge", is_secure=False))
        return requests

    def _asset_of(self, version: str) -> VisitorRequest:
        return self._send("GET", f"/assets/app-{version}.css", version)

    def _look_at(self, order: str) -> list[VisitorRequest]:
        folders = ("orders", "uploads") if self._shape.has_uploads else ("orders",)
        return [self._send("GET", f"/{folder}/{order}", order) for folder in folders]

    def _send(
        self, method: str, path: str, expected: str = "", *, is_secure: bool = True
    ) -> VisitorRequest:
        sent_at = time.time()
        with contextlib.closing(http.client.HTTPConnection(self._host)) as connection:
            try:
                with self._home.entered():
                    address = self._address, 443 if is_secure else 80
                    connection.sock = socket.create_connection(address, REQUEST_S)
                if is_secure:
                    connection.sock = self._tls.wrap_socket(
                        connection.sock, server_hostname=self._host
                    )
                connection.request(method, path)
                response = connection.getresponse()
                status, body = response.status, response.read().decode(errors="replace")
                target = urlsplit(response.headers.get("Location", ""))
                if not is_secure and target.scheme == "https":
                    return self._send(method, target.path, expected)
            except (OSError, http.client.HTTPException) as error:
                status, body = 0, repr(error)
        request = VisitorRequest(method, path, status, body, expected)
        if request.has_failed:
            self.log.append((sent_at, f"{request} (after {time.time() - sent_at:.1f} s)"))
        return request
