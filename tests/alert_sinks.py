"""A mail server and a webhook that keep the alerts they get. Each serves in threads."""

from __future__ import annotations

import email
import email.policy
import json
import socketserver
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler
from typing import Any, NamedTuple, Self

TOKEN = "open-sesame"
"""The secret part of the webhook's URL."""


class ReceivedAlert(NamedTuple):
    """One accepted notification."""

    id: str
    status: str
    """One of "firing", "resolved" and "test"."""
    title: str
    text: str
    fields: dict[str, Any]
    """A webhook's JSON body, or a mail's headers."""


def wait_for(holds: Callable[[], object], timeout_s: float = 90.0) -> None:
    """Return once a condition holds."""
    deadline = time.monotonic() + timeout_s
    while not holds():
        assert time.monotonic() < deadline, f"it did not happen within {timeout_s} s"
        time.sleep(0.5)


class _Sink(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, host: str, handler: type[socketserver.BaseRequestHandler]) -> None:
        super().__init__((host, 0), handler)
        self.address = f"{host}:{self.server_address[1]}"
        self.received: list[ReceivedAlert] = []

    def with_status(self, status: str) -> list[ReceivedAlert]:
        """Return the notifications of one status."""
        return [item for item in self.received if item.status == status]

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()
        return self

    def __exit__(self, *_error: object) -> None:
        self.shutdown()
        self.server_close()


class MailSink(_Sink):
    """An SMTP server, which rejects the recipient "nobody"."""

    def __init__(self, host: str = "127.0.0.1") -> None:
        super().__init__(host, _MailHandler)
        self.url = f"mailto://{self.address}?from=cluster@example.com&to=ops@example.com"


class WebhookSink(_Sink):
    """An HTTP server for notifications and heartbeats."""

    def __init__(self, host: str = "127.0.0.1") -> None:
        super().__init__(host, _WebhookHandler)
        self.url = f"http://{self.address}/hook?token={TOKEN}"
        self.requests: list[str] = []
        """The method and target of every request, accepted or not."""
        self.code = 200
        self.location = ""
        self.answers = threading.Event()
        """While it is clear, the server keeps what it gets, but does not answer yet."""
        self.answers.set()


class _MailHandler(socketserver.StreamRequestHandler):
    server: MailSink

    def handle(self) -> None:
        self.wfile.write(b"220 ready\r\n")
        for line in map(bytes.lower, self.rfile):
            if line.startswith(b"data"):
                self.wfile.write(b"354 go on\r\n")
                self._read_message()
            self.wfile.write(b"550 unknown\r\n" if b"<nobody@" in line else b"250 ok\r\n")

    def _read_message(self) -> None:
        data = b""
        while (line := self.rfile.readline()) != b".\r\n":
            if not line:
                return
            data += line.removeprefix(b".")
        mail = email.message_from_bytes(data, policy=email.policy.default)
        identity = str(mail["X-Holdfast-Notification"]).strip()
        status, title = identity.rpartition("-")[2], str(mail["Subject"]).strip()
        self.server.received.append(
            ReceivedAlert(identity, status, title, mail.get_content().strip(), dict(mail.items()))
        )


class _WebhookHandler(BaseHTTPRequestHandler):
    server: WebhookSink

    def do_POST(self) -> None:
        sink, code = self.server, self.server.code
        data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        sink.requests.append(f"{self.command} {self.path}")
        if data and code == 200:
            body = json.loads(data)
            identity, status, title, text = (
                body.get(key, "") for key in ("id", "status", "title", "message")
            )
            sink.received.append(ReceivedAlert(identity, status, title, text, body))
        sink.answers.wait(60)
        self.send_response(code)
        self.send_header("Location", sink.location)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"ok")

    def do_GET(self) -> None:
        self.do_POST()

    def log_message(self, *_arguments: Any, **_keywords: Any) -> None:
        """Log nothing."""
