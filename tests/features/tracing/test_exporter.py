"""Test the export of spans to collectors that use OpenTelemetry's own messages."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import grpc
import pytest
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as service

from holdfast.api.features.tracing.otlp_spans import ExportedSpan
from holdfast.api.values import traceparent
from holdfast.control.features.tracing.exporter import QUEUE_SPANS_MAX, SpanExporter, SpanSource
from holdfast.control.trace_settings import GRPC, CollectorSettings, pop_collector
from tests.support.async_waiting import until
from tests.support.collector import FakeCollector, attributes

TRACE_ID, SPAN_ID = "ab" * 16, "cd" * 8
SPAN = ExportedSpan(TRACE_ID, SPAN_ID, "", "Pull", 5, 2, {"a": "b", "n": 3}, "not found").encode()
SOURCE = SpanSource("test")
HEADERS = (("authorization", "Bearer x"),)


async def export(settings: CollectorSettings, count: int = 1) -> SpanExporter:
    """Return an exporter once it has exported or dropped `count` spans."""
    exporter = SpanExporter(settings, lambda: 0.0)
    exporter.add(SOURCE, [SPAN] * count)
    running = asyncio.create_task(exporter.run())
    await until(lambda: exporter.exported + exporter.dropped >= count or running.done())
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    return exporter


@pytest.mark.parametrize(("status", "exported"), [(503, 1), (400, 0)])
async def test_only_a_transient_error_is_retried(status: int, exported: int) -> None:
    collector = FakeCollector()
    collector.statuses = [status]
    with collector.serving():
        exporter = await export(CollectorSettings(f"{collector.url}/v1/traces", headers=HEADERS))
    assert (exporter.exported, exporter.dropped) == (exported, 1 - exported)
    assert collector.authorizations == ["Bearer x"] * (1 + exported)
    for span in collector.spans(TRACE_ID):
        assert (span.start_time_unix_nano, span.end_time_unix_nano) == (5000, 7000)
        assert (span.status.code, span.status.message) == (2, "not found")
        assert attributes(span) == {"a": "b", "n": 3}


async def test_grpc_with_a_partial_success() -> None:
    names: list[str] = []

    async def handle(request: Any, context: Any) -> Any:
        assert HEADERS[0] in map(tuple, context.invocation_metadata())
        names.extend(span.name for span in request.resource_spans[0].scope_spans[0].spans)
        return service.ExportTraceServiceResponse(partial_success={"rejected_spans": 1})

    serialize: Callable[[Any], bytes] = service.ExportTraceServiceResponse.SerializeToString
    method = grpc.unary_unary_rpc_method_handler(
        handle, service.ExportTraceServiceRequest.FromString, serialize
    )
    name = service.DESCRIPTOR.services_by_name["TraceService"].full_name
    server = grpc.aio.server(
        handlers=[grpc.method_handlers_generic_handler(name, {"Export": method})]
    )
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        exporter = await export(CollectorSettings(f"http://127.0.0.1:{port}", GRPC, HEADERS), 3)
    finally:
        await server.stop(None)
    assert (names, exporter.exported, exporter.dropped) == (["Pull"] * 3, 2, 1)


def test_a_full_queue_drops_and_counts() -> None:
    exporter = SpanExporter(CollectorSettings("http://collector.invalid"), lambda: 0.0)
    exporter.add(SOURCE, [SPAN] * (QUEUE_SPANS_MAX + 2))
    exporter.add(SOURCE, [SPAN])
    assert exporter.dropped == 3


def test_settings_from_flags_and_the_environment(tmp_path: Path) -> None:
    assert pop_collector({}, {}) is None
    (file := tmp_path / "headers").write_text("X-Key = a=b\n\n")
    environ = {
        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://b/custom",
        "OTEL_EXPORTER_OTLP_HEADERS": "Authorization=Bearer%20x",
    }
    assert pop_collector({}, environ) == CollectorSettings("http://b/custom", headers=HEADERS)
    flags = {"otlp_endpoint": "http://a:4318/", "otlp_headers_file": file}
    expected = CollectorSettings("http://a:4318/v1/traces", headers=(*HEADERS, ("x-key", "a=b")))
    assert pop_collector(flags, environ) == expected


@pytest.mark.parametrize(
    ("flags", "variable", "message"),
    [
        ({"otlp_endpoint": "jaeger:4318"}, {}, "--otlp-endpoint must be a URL"),
        ({"otlp_endpoint": "http://a:x"}, {}, "--otlp-endpoint must be a URL"),
        ({"otlp_endpoint": "http://ann:secret@a"}, {}, "must not contain credentials"),
        ({"gateway_trace_ratio": float("nan")}, {}, "between 0 and 1"),
        ({}, {"HEADERS": "secret"}, "header 1 must be NAME=VALUE"),
        ({}, {"PROTOCOL": "http/json"}, "must be http/protobuf or grpc"),
        ({}, {"TIMEOUT": "1s"}, "milliseconds"),
    ],
)
def test_invalid_settings(flags: dict[str, Any], variable: dict[str, str], message: str) -> None:
    variables = {"ENDPOINT": "http://a", **variable}
    environ = {f"OTEL_EXPORTER_OTLP_{name}": value for name, value in variables.items()}
    with pytest.raises(ValueError, match=message) as error:
        pop_collector(dict(flags), environ)
    assert "secret" not in str(error.value)


@pytest.mark.parametrize(
    ("header", "is_sampled"),
    [
        (f"00-{TRACE_ID}-{SPAN_ID}-03", True),
        (f"00-{TRACE_ID}-{SPAN_ID}-02", False),
        (f"01-{TRACE_ID}-{SPAN_ID}-01-more", True),
        (f"00-{TRACE_ID}-{SPAN_ID}-01-more", None),
        (f"ff-{TRACE_ID}-{SPAN_ID}-01", None),
        (f"00-{'0' * 32}-{SPAN_ID}-01", None),
        (f"00-{TRACE_ID.upper()}-{SPAN_ID}-01", None),
    ],
)
def test_traceparent(header: str, is_sampled: bool | None) -> None:
    expected = None if is_sampled is None else (TRACE_ID, SPAN_ID, is_sampled)
    assert traceparent.parse(header) == expected
