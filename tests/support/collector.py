"""An OTLP/HTTP collector for tests, which decodes spans with OpenTelemetry's own messages."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest


class FakeCollector(HTTPServer):
    """Listens on loopback, and keeps what it receives."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.statuses: list[int] = []
        """The statuses with which to reject the next requests."""
        self.authorizations: list[str] = []
        self.received: list[tuple[str, Any]] = []
        """The spans, each with the name of its service."""

    def spans(self, trace_id: str) -> list[Any]:
        """Return the spans of a trace."""
        return [span for _, span in self.received if span.trace_id.hex() == trace_id]

    @contextlib.contextmanager
    def serving(self) -> Iterator[None]:
        """Serve in a thread during the block, and close the socket afterwards."""
        thread = threading.Thread(target=self.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield
        finally:
            self.shutdown()
            thread.join()
            self.server_close()


class _Handler(BaseHTTPRequestHandler):
    server: FakeCollector

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status = self.server.statuses.pop(0) if self.server.statuses else 200
        if (self.path, self.headers["Content-Type"]) != ("/v1/traces", "application/x-protobuf"):
            status = 404
        self.server.authorizations.append(self.headers.get("Authorization", ""))
        if status == 200:
            self.server.received += [
                (attributes(group.resource)["service.name"], span)
                for group in ExportTraceServiceRequest.FromString(body).resource_spans
                for scope in group.scope_spans
                for span in scope.spans
            ]
        self.send_response(status)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        """Log nothing."""


def attributes(message: Any) -> dict[str, Any]:
    """Return the attributes of a span or a resource."""
    return {
        item.key: getattr(item.value, item.value.WhichOneof("value")) for item in message.attributes
    }
