"""Presents the objectives as Prometheus metrics. The exporter calls this from its own thread.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

if TYPE_CHECKING:
    from prometheus_client.metrics_core import Metric

    from holdfast.control.features.objectives.controllers import ObjectiveController

_LABELS = ("namespace", "slo")


def metric_families(controller: ObjectiveController, now: float) -> list[Metric]:
    """Return the current values. Ratios are left out for periods without requests."""

    def counter(name: str, text: str) -> CounterMetricFamily:
        return CounterMetricFamily(f"holdfast_slo_{name}", text, labels=_LABELS)

    def gauge(name: str, text: str, *labels: str) -> GaugeMetricFamily:
        return GaugeMetricFamily(f"holdfast_slo_{name}", text, labels=(*_LABELS, *labels))

    requests = counter("requests", "Requests that the objective covers.")
    bad_requests = counter("bad_requests", "Requests that failed or were too slow.")
    target = gauge("target_ratio", "The share of requests that must be good.")
    attainment = gauge("attainment_ratio", "The share of good requests in the objective's window.")
    budget = gauge("error_budget_remaining_ratio", "The share of the error budget that is left.")
    burn_rate = gauge("burn_rate", "The share of bad requests over the allowed share.", "window")
    states = controller.states.copy()
    for key, state in states.items():
        labels, ratio = (key.namespace, key.name), state.level.ratio
        requests.add_metric(labels, state.requests)
        bad_requests.add_metric(labels, state.bad_requests)
        target.add_metric(labels, ratio)
        counts = state.ledger.last(state.ledger.window_s, now)
        if counts.total:
            attainment.add_metric(labels, 1 - counts.bad / counts.total)
            budget.add_metric(labels, 1 - counts.burn_rate(ratio))
        for window, period in state.ledger.burn_counts(now).items():
            burn_rate.add_metric((*labels, window), period.burn_rate(ratio))
    return [requests, bad_requests, target, attainment, budget, burn_rate] if states else []
