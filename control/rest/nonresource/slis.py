"""Render /metrics/slis, which reports the results of /healthz, /livez and /readyz to Prometheus.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable

from holdfast.api.errors import ApiError
from holdfast.system.metrics.exposition import MetricFamily, MetricsText, format_labels

_HEALTHCHECK = MetricFamily("kubernetes_healthcheck", "1 if a health check passes, otherwise 0.")


def render(check_ready: Callable[[], None]) -> bytes:
    """Return the metrics. `check_ready` raises ApiError while /readyz fails."""
    try:
        check_ready()
    except ApiError:
        is_ready = False
    else:
        is_ready = True
    text = MetricsText()
    for endpoint, passes in (("healthz", True), ("livez", True), ("readyz", is_ready)):
        text.add(_HEALTHCHECK, passes, format_labels(name="ping", type=endpoint))
    return text.encode()
