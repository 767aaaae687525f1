"""Adds the traces of changes, and the export of spans, to a control node."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from prometheus_client.core import CounterMetricFamily
from prometheus_client.metrics_core import Metric

from holdfast.control.cluster.manager import (
    ControlManager,
)
from holdfast.control.features.tracing.exporter import SpanExporter
from holdfast.control.features.tracing.service import TracesService
from holdfast.control.features.tracing.tracer import ChangeTracer
from holdfast.control.manager import Component


def create_exporter(manager: ControlManager) -> SpanExporter | None:
    """Return an exporter, or None if there is no OpenTelemetry collector."""
    collector = manager.config.collector
    return SpanExporter(collector, manager.rng.random) if collector else None


def register(manager: ControlManager) -> None:
    """Observe the commits and the nodes' reports, unless tracing is switched off."""
    hooks, cache, sessions, tracer = manager.hooks, manager.cache, manager.sessions, None
    if exporter := manager.shared(create_exporter):
        hooks.components.append(Component("span-exporter", run=lambda _: exporter.run()))
        hooks.metrics.append(partial(metrics, exporter))
    if manager.config.tracing:
        tracer = sessions.progress = ChangeTracer(
            cache, manager.clock, manager.rng.getrandbits, sessions.proxies_revision, exporter
        )
        manager.registry.observers.append(tracer.on_commit)
        hooks.components.append(Component("tracer", run=tracer.lead, needs_leadership=True))
    hooks.services.append(lambda rpc: [TracesService(tracer, cache, *rpc).handler()])


def metrics(exporter: SpanExporter) -> Iterator[Metric]:
    """Yield the exporter's counters."""
    text = "Spans that the collector accepted."
    yield CounterMetricFamily("holdfast_spans_exported", text, exporter.exported)
    text = "Spans that were not exported."
    yield CounterMetricFamily("holdfast_spans_dropped", text, exporter.dropped)
