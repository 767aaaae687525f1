"""Ordinary HTTPS clients, which know nothing of Holdfast but the gateway's address."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from html.parser import HTMLParser
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

import requests
import urllib3

from tests.machines.namespaces import Namespace

ANSWER_S = 60.0
PAUSE_S = 0.2
"""How long a steady visitor waits between two requests."""


class _HiddenFields(HTMLParser):
    def __init__(self, page: str) -> None:
        super().__init__()
        self.values: dict[str, str] = {}
        self.feed(page)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        named = dict(attrs)
        if tag == "input" and named.get("type") == "hidden" and named.get("name"):
            self.values[named["name"]] = named.get("value") or ""


class StackBrowser(requests.Session):
    """A session for which every host resolves to the gateway. It retries nothing."""

    def __init__(self, home: Namespace, gateway: str, host: str, ca_file: Path) -> None:
        super().__init__()
        self._arguments = home, gateway, host, ca_file
        self._origin = f"https://{host}"
        self.trust_env, self.verify = False, str(ca_file)

        class Connection(urllib3.connection.HTTPSConnection):
            def _new_conn(self) -> socket.socket:
                with home.entered():
                    return socket.create_connection((gateway, 443), ANSWER_S)

        class Pool(urllib3.HTTPSConnectionPool):
            ConnectionCls = Connection

        del self.adapters["http://"]
        self.adapters["https://"].poolmanager.pool_classes_by_scheme = {"https": Pool}

    def another(self) -> StackBrowser:
        """Return a session with its own connections and cookies."""
        return StackBrowser(*self._arguments)

    def visit(self, path: str, method: str = "GET", **options: Any) -> requests.Response:
        """Send a request that must succeed, and follow its redirects."""
        url = urljoin(self._origin, path)
        options.setdefault("headers", {"Origin": self._origin} if method == "POST" else {})
        response = self.request(method, url, timeout=ANSWER_S, **options)
        assert response.ok, f"{method} {url}: {response.status_code} {response.text[:1000]}"
        return response

    def submit(
        self, page: str, fields: dict[str, str], action: str = "", **options: Any
    ) -> requests.Response:
        """Fill in a page's form, whose hidden fields include its token against forgery."""
        hidden = _HiddenFields(self.visit(page).text).values
        return self.visit(action or page, "POST", data=hidden | fields, **options)


@dataclass
class VisitCounts:
    """What steady visitors have seen."""

    answered: int = 0
    failures: list[str] = field(default_factory=list)


@contextlib.contextmanager
def steady_visits(
    browser: StackBrowser, *visits: Callable[[StackBrowser], object]
) -> Iterator[VisitCounts]:
    """Repeat each visit in its own session during the block, and require that none fails.

    Every second visit of a session opens a new connection.
    """
    counts, stop = VisitCounts(), threading.Event()

    def repeat(visit: Callable[[StackBrowser], object]) -> None:
        with browser.another() as own:
            own.cookies.update(browser.cookies)
            is_reused = False
            while not stop.wait(PAUSE_S):
                try:
                    visit(own)
                    counts.answered += 1
                except Exception as error:
                    counts.failures.append(f"{time.strftime('%T')} {error!r:.400}")
                if not (is_reused := not is_reused):
                    own.close()

    threads = [threading.Thread(target=repeat, args=(visit,)) for visit in visits]
    for thread in threads:
        thread.start()
    try:
        yield counts
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    assert counts.answered and not counts.failures, counts
