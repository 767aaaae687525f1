"""The metrics that kube-scheduler and kube-controller-manager have. Only the leader serves them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from prometheus_client.metrics_core import Metric

from holdfast.api.objects.pods.defaults import SCHEDULER
from holdfast.control.controllers.workqueue import WorkQueue
from holdfast.control.monitoring.families import counter, gauge, histogram
from holdfast.control.scheduler.loop import SchedulerLoop


def scheduler_families(scheduler: SchedulerLoop) -> Iterator[Metric]:
    """Yield the `scheduler_*` metrics."""
    core, labels = scheduler.core, ("profile", "result")
    durations = {(SCHEDULER, result): b for result, b in scheduler.attempt_durations_s.items()}
    attempts = {key: sum(buckets.counts) for key, buckets in durations.items()}
    yield counter("scheduler_schedule_attempts_total", "Attempts to place a pod.", labels, attempts)
    text = "Duration of attempts to place a pod, including the binding."
    yield histogram("scheduler_scheduling_attempt_duration_seconds", text, labels, durations)
    pending = {(queue,): count for queue, count in core.pending.items()}
    yield gauge("scheduler_pending_pods", "Pods that wait for a node.", ("queue",), pending)
    text = "Attempts to make room for a pod by preemption."
    yield counter("scheduler_preemption_attempts_total", text, (), {(): core.preemption_attempts})
    text = "Pods that must leave for one preempting pod."
    yield histogram("scheduler_preemption_victims", text, (), {(): core.preemption_victims})


def workqueue_families(workqueues: Mapping[str, WorkQueue], now: float) -> Iterator[Metric]:
    """Yield the `workqueue_*` metrics of the queues by controller name. `now` is Unix seconds."""
    label = ("name",)
    queues = {(name,): queue for name, queue in workqueues.items()}
    depths = {name: len(queue) for name, queue in queues.items()}
    yield gauge("workqueue_depth", "Keys that are ready to be reconciled.", label, depths)
    adds = {name: queue.adds for name, queue in queues.items()}
    yield counter("workqueue_adds_total", "Keys that became ready.", label, adds)
    retries = {name: queue.retries for name, queue in queues.items()}
    yield counter(
        "workqueue_retries_total", "Reconciles that failed or conflicted.", label, retries
    )
    waits = {name: queue.queue_durations_s for name, queue in queues.items()}
    yield histogram("workqueue_queue_duration_seconds", "Wait of ready keys.", label, waits)
    work = {name: queue.work_durations_s for name, queue in queues.items()}
    text = "Duration of reconciles, including their writes."
    yield histogram("workqueue_work_duration_seconds", text, label, work)
    ages = {
        name: [max(0.0, now - taken_at) for taken_at in queue.taken_times]
        for name, queue in queues.items()
    }
    yield gauge(
        "workqueue_unfinished_work_seconds",
        "Total age of the reconciles in progress.",
        label,
        {name: sum(ages_s) for name, ages_s in ages.items()},
    )
    yield gauge(
        "workqueue_longest_running_processor_seconds",
        "Age of the oldest reconcile in progress.",
        label,
        {name: max(ages_s, default=0) for name, ages_s in ages.items()},
    )
