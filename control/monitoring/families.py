"""Builds Prometheus metric families from plain numbers by label values."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import Any

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.metrics_core import Metric

from holdfast.system.metrics.histogram import BucketCounts

LabelValues = Any
"""A tuple of strings, with one for each label name."""


def gauge(
    name: str, text: str, labels: Sequence[str], values: Mapping[LabelValues, float]
) -> Metric:
    """Return a gauge. `text` is its help text."""
    family = GaugeMetricFamily(name, text, labels=labels)
    for label_values, value in values.items():
        family.add_metric(label_values, value)
    return family


def counter(
    name: str, text: str, labels: Sequence[str], values: Mapping[LabelValues, float]
) -> Metric:
    """Return a counter. `text` is its help text."""
    family = CounterMetricFamily(name, text, labels=labels)
    for label_values, value in values.items():
        family.add_metric(label_values, value)
    return family


def histogram(
    name: str, text: str, labels: Sequence[str], values: Mapping[LabelValues, BucketCounts]
) -> Metric:
    """Return a histogram. Its bounds are written as Go writes them, because queries match `le`."""
    family = HistogramMetricFamily(name, text, labels=labels)
    for label_values, buckets in values.items():
        bounds = [*(f"{bound:g}" for bound in buckets.bounds), "+Inf"]
        cumulative = list(zip(bounds, accumulate(buckets.counts.copy()), strict=True))
        family.add_metric(label_values, cumulative, buckets.sum)
    return family
