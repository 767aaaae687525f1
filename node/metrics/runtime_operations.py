"""Count and time the calls of the container runtime, for kubelet_runtime_operations_*."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable
from typing import Any, cast

from holdfast.runtime.interface import ContainerRuntimeError, Runtime
from holdfast.system.metrics.exposition import MetricFamily, MetricsText, format_labels
from holdfast.system.metrics.histogram import BucketCounts

OPERATION_TYPES = {
    "version": "version",
    "conditions": "status",
    "run_sandbox": "run_podsandbox",
    "sandbox_status": "podsandbox_status",
    "stop_sandbox": "stop_podsandbox",
    "remove_sandbox": "remove_podsandbox",
    "list_sandboxes": "list_podsandbox",
    "create_container": "create_container",
    "start_container": "start_container",
    "stop_container": "stop_container",
    "remove_container": "remove_container",
    "container_status": "container_status",
    "list_containers": "list_containers",
    "update_resources": "update_container",
    "exec_sync": "exec_sync",
    "reopen_log": "reopen_container_log",
    "image_status": "image_status",
    "pull_image": "pull_image",
    "list_images": "list_images",
    "remove_image": "remove_image",
}
"""The kubelet's `operation_type` of each method of `Runtime` that is measured."""
_CALLS = MetricFamily("kubelet_runtime_operations_total", "Calls of the container runtime.")
_ERRORS = MetricFamily("kubelet_runtime_operations_errors_total", "Calls that failed.")
_DURATION = MetricFamily("kubelet_runtime_operations_duration_seconds", "Duration of the calls.")


class InstrumentedRuntime:
    """Forwards everything to a runtime, and measures the methods in `OPERATION_TYPES`."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._durations: defaultdict[str, BucketCounts] = defaultdict(BucketCounts)
        self._errors: Counter[str] = Counter()

    def __getattr__(self, name: str) -> Any:
        attribute = getattr(self._runtime, name)
        operation_type = OPERATION_TYPES.get(name)
        return self._timed(attribute, operation_type) if operation_type else attribute

    def collect(self, text: MetricsText) -> None:
        """Add the metrics of the operation types that have been used."""
        for operation_type, histogram in self._durations.items():
            labels = format_labels(operation_type=operation_type)
            text.add(_CALLS, sum(histogram.counts), labels)
            text.add(_ERRORS, self._errors[operation_type], labels)
            text.add_histogram(_DURATION, histogram, labels)

    def _timed(
        self, method: Callable[..., Awaitable[Any]], operation_type: str
    ) -> Callable[..., Awaitable[Any]]:
        async def call(*args: Any, **kwargs: Any) -> Any:
            started_at = time.monotonic()
            try:
                return await method(*args, **kwargs)
            except ContainerRuntimeError:
                self._errors[operation_type] += 1
                raise
            finally:
                self._durations[operation_type].observe(time.monotonic() - started_at)

        return call


def instrument(runtime: Runtime) -> Runtime:
    """Return an `InstrumentedRuntime`, with the type that it stands in for."""
    return cast(Runtime, InstrumentedRuntime(runtime))
