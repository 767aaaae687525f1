"""Encodes spans for an OpenTelemetry collector. The control node and the gateway both produce them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from holdfast.api.otlp.v1 import otlp_pb2 as otlp


class ExportedSpan(NamedTuple):
    """A span that has ended. The IDs are in hexadecimal digits."""

    trace_id: str
    span_id: str
    parent_id: str
    """Empty for the root of a trace."""
    name: str
    start_us: int
    """In Unix microseconds."""
    duration_us: int
    attributes: Mapping[str, str | int]
    error: str = ""
    is_server: bool = False
    """Whether the span is the handling of a request."""

    def encode(self) -> bytes:
        """Return the serialized OTLP Span. Raises ValueError if an ID is not hexadecimal."""
        span = otlp.Span(
            trace_id=bytes.fromhex(self.trace_id),
            span_id=bytes.fromhex(self.span_id),
            parent_span_id=bytes.fromhex(self.parent_id),
            name=self.name,
            kind=otlp.Span.SPAN_KIND_SERVER if self.is_server else otlp.Span.SPAN_KIND_INTERNAL,
            start_time_unix_nano=self.start_us * 1000,
            end_time_unix_nano=(self.start_us + self.duration_us) * 1000,
        )
        for key, value in self.attributes.items():
            if isinstance(value, int):
                span.attributes.add(key=key).value.int_value = value
            elif value:
                span.attributes.add(key=key).value.string_value = value
        if self.error:
            span.status.code, span.status.message = otlp.SpanStatus.STATUS_CODE_ERROR, self.error
        return span.SerializeToString()
