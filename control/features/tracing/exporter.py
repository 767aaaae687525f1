"""Sends spans to an OpenTelemetry collector, by OTLP over HTTP or gRPC.

Producers only append to a bounded queue, so a slow or dead collector delays nothing. One batch is
in flight at a time. Every span that does not reach the collector is counted in `dropped`.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from typing import NamedTuple
from urllib.parse import urlsplit

import h11
import structlog
from google.protobuf.message import DecodeError

from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.otlp.v1 import otlp_pb2 as otlp
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.control.trace_settings import GRPC, CollectorSettings
from holdfast.system.http import client as http
from holdfast.system.http.connection import get_header
from holdfast.system.network.ip_families import host_port
from holdfast.system.process import concurrency

QUEUE_SPANS_MAX = 10_000
SPAN_BYTES_MAX = 4096
BATCH_SPANS_MAX = 512
BATCH_DELAY_S = 0.2
"""How long a batch that is not full waits for more spans."""
ATTEMPTS_MAX = 6
RETRY_FIRST_S = 1.0
RETRY_MAX_S = 30.0
RESPONSE_BYTES_MAX = 64 << 10
_EXPORT = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
_GRPC_PORT = 4317
_RETRIED_STATUSES = (429, 502, 503, 504)
_RETRIED_CODES = (
    StatusCode.CANCELLED,
    StatusCode.DEADLINE_EXCEEDED,
    StatusCode.ABORTED,
    StatusCode.OUT_OF_RANGE,
    StatusCode.UNAVAILABLE,
    StatusCode.DATA_LOSS,
)

log = structlog.get_logger()


class SpanSource(NamedTuple):
    """The program that a span comes from: OpenTelemetry's resource."""

    service: str
    node: str = ""


class _ExportError(Exception):
    """The collector did not accept a batch."""

    def __init__(self, message: str, *, is_transient: bool, retry_after_s: float = 0.0) -> None:
        super().__init__(message)
        self.is_transient = is_transient
        self.retry_after_s = retry_after_s


class SpanExporter:
    """The queue of spans for one collector. Start `run` as a task."""

    def __init__(self, settings: CollectorSettings, chance: Callable[[], float]) -> None:
        """`chance` returns a random number in [0, 1)."""
        self.settings = settings
        self.exported = 0
        self.dropped = 0
        self._chance = chance
        self._queue: deque[tuple[SpanSource, bytes]] = deque()
        self._has_spans = asyncio.Event()
        self._problem = ""
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._channel: GrpcChannel | None = None
        url = urlsplit(settings.url)
        if is_tls := url.scheme == "https":
            self._tls = ssl.create_default_context(cafile=settings.ca_file or None)
        if settings.protocol == GRPC:
            self._tls.set_alpn_protocols(["h2"])
            address = host_port(url.hostname or "", url.port or (443 if is_tls else _GRPC_PORT))
            self._channel = GrpcChannel(address, self._tls if is_tls else None)

    def add(self, source: SpanSource, spans: Sequence[bytes]) -> None:
        """Queue serialized OTLP spans, and drop those that do not fit."""
        room = QUEUE_SPANS_MAX - len(self._queue)
        accepted = [(source, span) for span in spans[:room] if len(span) <= SPAN_BYTES_MAX]
        self.dropped += len(spans) - len(accepted)
        self._queue += accepted
        self._has_spans.set()

    async def run(self) -> None:
        """Send batches until cancelled."""
        try:
            while True:
                await self._has_spans.wait()
                await asyncio.sleep(0 if len(self._queue) >= BATCH_SPANS_MAX else BATCH_DELAY_S)
                count = min(len(self._queue), BATCH_SPANS_MAX)
                batch = [self._queue.popleft() for _ in range(count)]
                if not self._queue:
                    self._has_spans.clear()
                if batch:
                    rejected = await self._deliver(_encode(batch), count)
                    self.exported += count - rejected
                    self.dropped += rejected
        finally:
            if self._channel is not None:
                await self._channel.close()

    async def _deliver(self, request: bytes, count: int) -> int:
        """Send a batch of `count` spans with retries, and return how many of them are lost."""
        backoff = JitteredBackoff(RETRY_FIRST_S, RETRY_MAX_S)
        for attempt in range(1, ATTEMPTS_MAX + 1):
            try:
                response = await (self._call if self._channel else self._post)(request)
            except _ExportError as error:
                if self._problem != str(error):
                    self._problem = str(error)
                    log.warning("spans not exported", why=self._problem)
                if not error.is_transient or attempt == ATTEMPTS_MAX:
                    break
                await asyncio.sleep(max(backoff.next_s(self._chance()), error.retry_after_s))
            else:
                self._problem, rejected = "", 0
                with contextlib.suppress(DecodeError):
                    reply = otlp.ExportTraceServiceResponse.FromString(response)
                    rejected = reply.partial_success.rejected_spans
                return min(max(rejected, 0), count)
        return count

    async def _post(self, request: bytes) -> bytes:
        url = self.settings.url
        headers = {name.lower(): value for name, value in http.default_headers(url)}
        headers |= {**dict(self.settings.headers), "content-type": "application/x-protobuf"}
        try:
            async with (
                concurrency.timeout(self.settings.timeout_s),
                http.post(url, list(headers.items()), request, self._tls) as (head, connection),
            ):
                body = await connection.read_up_to(RESPONSE_BYTES_MAX)
        except (OSError, ValueError, h11.ProtocolError) as error:
            text = str(error) or "the collector did not respond in time"
            raise _ExportError(text, is_transient=True) from None
        if head.status_code // 100 != 2:
            delay = get_header(head, "retry-after")
            raise _ExportError(
                f"the collector responded with status {head.status_code}",
                is_transient=head.status_code in _RETRIED_STATUSES,
                retry_after_s=min(float(delay), RETRY_MAX_S) if delay.isdecimal() else 0.0,
            )
        return body

    async def _call(self, request: bytes) -> bytes:
        assert self._channel is not None
        export = self._channel.unary_unary(_EXPORT)
        try:
            response: bytes = await export(request, self.settings.timeout_s, self.settings.headers)
        except RpcError as error:
            text = f"{error.code().name}: {error.details()}"
            raise _ExportError(text, is_transient=error.code() in _RETRIED_CODES) from None
        except ValueError:
            raise _ExportError("a header is not valid in gRPC", is_transient=False) from None
        return response


def _encode(batch: Sequence[tuple[SpanSource, bytes]]) -> bytes:
    by_source = defaultdict(list)
    for source, span in batch:
        by_source[source].append(span)
    request = otlp.ExportTraceServiceRequest()
    for source, spans in by_source.items():
        group = request.resource_spans.add()
        group.resource.attributes.add(key="service.name").value.string_value = source.service
        if source.node:
            group.resource.attributes.add(key="k8s.node.name").value.string_value = source.node
        group.scope_spans.add(spans=spans).scope.name = "holdfast"
    return request.SerializeToString()
