"""Customers who keep ordering from a site through the gateways, and remember what it confirmed."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import re
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from tests.machines.namespaces import Namespace
from tests.shapes.checks import PAGE, VisitorRequest
from tests.shapes.power_cuts.checks import OutageSample
from tests.shapes.projects import ProjectShape

REQUEST_S = 10.0
"""A request that waits longer has failed."""
LISTING_S = 120.0
INTERVAL_S = 1.5
"""A visit begins this often, whether or not the earlier ones have ended."""
_VISITS_MAX = 16
_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
_TLS.check_hostname, _TLS.verify_mode = False, ssl.CERT_NONE


class VisitFailedError(Exception):
    """A request has not got what it asked for."""


class SiteVisit(http.client.HTTPConnection):
    """One browser's connection to a gateway. It repeats no request."""

    def __init__(self, home: Namespace, gateway: str, host: str, timeout_s: float) -> None:
        super().__init__(host, timeout=timeout_s)
        self._home, self._gateway = home, gateway
        self.sent_at = time.time()
        """When the last request began."""

    def connect(self) -> None:
        with self._home.entered():
            self.sock = socket.create_connection((self._gateway, 443), self.timeout)
        self.sock = _TLS.wrap_socket(self.sock, server_hostname=self.host)

    def ask(self, method: str, path: str, expected: str = "", upload: str = "") -> str:
        """Return the body of the answer. `upload` is sent as the file `order` of a form."""
        self.sent_at, body, headers = time.time(), None, {}
        if upload:
            disposition = 'Content-Disposition: form-data; name="order"; filename="order.txt"'
            body = f"--part\r\n{disposition}\r\n\r\n{upload}\r\n--part--\r\n"
            headers["Content-Type"] = "multipart/form-data; boundary=part"
        try:
            self.request(method, path, body, headers)
            response = self.getresponse()
            status, text = response.status, response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            status, text = 0, repr(error)
        if (request := VisitorRequest(method, path, status, text, expected)).has_failed:
            raise VisitFailedError(f"{request} (at {self._gateway})")
        return text


Shopping = Callable[[SiteVisit, str, Callable[[], None]], None]
"""Makes the requests of a visit with this order, and calls back once the order is confirmed."""


def shop_drawn(
    shape: ProjectShape, visit: SiteVisit, order: str, confirm: Callable[[], None]
) -> None:
    """Visit a drawn project."""
    version = visit.ask("GET", PAGE)
    if shape.assets:
        visit.ask("GET", f"/assets/app-{version}.css", version)
    visit.ask("POST", f"/orders/{order}", order)
    confirm()
    if shape.has_uploads:
        visit.ask("GET", f"/uploads/{order}", order)


def shop_laravel(visit: SiteVisit, order: str, confirm: Callable[[], None]) -> None:
    """Visit the Laravel project."""
    if not (link := re.search(r'href="(.+?\.css)"', page := visit.ask("GET", "/"))):
        raise VisitFailedError(f"the page has no stylesheet: {page[:120]}")
    visit.ask("GET", link[1])
    path = visit.ask("POST", "/orders", upload=order)
    confirm()
    visit.ask("GET", path, order)


class SiteCustomers:
    """The customers of one site. `gateways` returns the addresses that its DNS record has."""

    def __init__(
        self, home: Namespace, host: str, gateways: Callable[[], Sequence[str]], shop: Shopping
    ) -> None:
        self._home, self._host, self._gateways, self._shop = home, host, gateways, shop
        self._numbers = itertools.count(1)
        self.samples: list[OutageSample] = []
        """All visits under load, on the clock of `time.time`."""
        self.orders: list[str] = []
        """The orders that the site has confirmed."""

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Keep visiting during the block, through each gateway in turn."""
        stop = threading.Event()

        def visit_through(turn: int) -> None:
            if not stop.is_set():
                gateways = self._gateways()
                self.samples.append(self.visit(gateways[turn % len(gateways)]))

        def keep_visiting() -> None:
            with ThreadPoolExecutor(_VISITS_MAX) as pool:
                visits = []
                while not stop.wait(INTERVAL_S):
                    visits.append(pool.submit(visit_through, len(visits)))
            for each in visits:
                each.result()

        with ThreadPoolExecutor(1) as pool:
            visiting = pool.submit(keep_visiting)
            try:
                yield
            finally:
                stop.set()
        visiting.result()

    def visit(self, gateway: str) -> OutageSample:
        """Load the page and its asset, place an order, and fetch its upload."""
        order = f"order-{next(self._numbers)}"
        with contextlib.closing(SiteVisit(self._home, gateway, self._host, REQUEST_S)) as visit:
            try:
                self._shop(visit, order, lambda: self.orders.append(order))
            except VisitFailedError as error:
                return OutageSample(visit.sent_at, str(error))
        return OutageSample(time.time())

    def stored(self, store: str) -> list[str]:
        """Return the orders that the site has in a store. Raises VisitFailedError."""
        gateway = self._gateways()[0]
        with contextlib.closing(SiteVisit(self._home, gateway, self._host, LISTING_S)) as visit:
            return visit.ask("GET", f"/stored/{store}").split()
