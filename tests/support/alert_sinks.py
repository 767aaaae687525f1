"""A mail server and a webhook that keep their alerts, and a proxy. Each serves in threads."""

from __future__ import annotations

import base64
import contextlib
import email
import email.policy
import json
import select
import socket
import socketserver
import threading
from http.server import BaseHTTPRequestHandler
from typing import Any, NamedTuple, Self
from urllib.parse import urlsplit

from tests.support.hollow_cluster import HollowCluster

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
        self.body = b"ok"
        self.answers = threading.Event()
        """While it is clear, the server keeps what it gets, but does not answer yet."""
        self.answers.set()


class LoopbackProxy(_Sink):
    """An HTTP proxy with a password, which connects only to this machine."""

    def __init__(self) -> None:
        super().__init__("127.0.0.2", _ProxyHandler)
        self.url = f"http://ops:p%40ss@{self.address}"
        self.requests: list[str] = []
        """The method and target of every request."""


class _ProxyHandler(socketserver.StreamRequestHandler):
    server: LoopbackProxy
    rbufsize = 0

    def handle(self) -> None:
        head = b""
        while (line := self.rfile.readline()).strip():
            head += line
        method, target, *_ = head.decode().split()
        self.server.requests.append(f"{method} {target}")
        url = urlsplit(f"//{target.removeprefix('http://')}")
        if base64.b64encode(b"ops:p@ss") not in head:
            self.wfile.write(b"HTTP/1.0 407 wrong\r\n\r\n")
        elif url.hostname in ("localhost", "127.0.0.1"):
            with socket.create_connection(("127.0.0.1", url.port)) as server:
                if method == "CONNECT":
                    self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")
                else:
                    server.sendall(head + line)
                self._relay(server)

    def _relay(self, server: socket.socket) -> None:
        peers = {server: self.connection, self.connection: server}
        with contextlib.suppress(ConnectionError):
            while data := (source := select.select(peers, (), ())[0][0]).recv(1 << 16):
                peers[source].sendall(data)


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
        self.send_header("Content-Length", str(len(sink.body)))
        self.end_headers()
        self.wfile.write(sink.body)

    def do_GET(self) -> None:
        self.do_POST()

    def log_message(self, *_arguments: Any, **_keywords: Any) -> None:
        """Log nothing."""


def declare_receiver(user: HollowCluster, name: str, **annotations: str) -> None:
    """Create a receiver without a Secret, which is a problem at once."""
    receiver = {
        "apiVersion": "holdfast.dev/v1",
        "kind": "AlertReceiver",
        "spec": {"secretName": "lost"},
    }
    metadata = {"name": name, "annotations": annotations}
    user.run("create", "-f", "-", stdin=json.dumps({**receiver, "metadata": metadata}))
