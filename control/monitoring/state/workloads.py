"""The `kube_*` metrics of the kinds that manage pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator

from holdfast.control.monitoring.state import samples
from holdfast.control.monitoring.state.samples import (
    CREATED,
    GENERATION,
    LABELS,
    OBSERVED_GENERATION,
    OWNER,
    StateFamily,
    StateKind,
    info,
    number,
    optional_number,
    timestamp,
)


def _status(**fields: str) -> Iterator[StateFamily]:
    """Yield a family "status_NAME" for each name and numeric field of the status."""
    return (number(f"status_{name}", f"status.{field}") for name, field in fields.items())


_COMMON = (CREATED, LABELS, GENERATION, OBSERVED_GENERATION)
_REPLICAS = tuple(
    _status(
        replicas="replicas",
        replicas_ready="readyReplicas",
        replicas_available="availableReplicas",
        replicas_updated="updatedReplicas",
    )
)

KINDS = (
    StateKind(
        "deployments.apps",
        "kube_deployment",
        "deployment",
        (
            *_COMMON,
            *_REPLICAS,
            *_status(replicas_unavailable="unavailableReplicas"),
            number("spec_replicas", "spec.replicas"),
            number("spec_paused", "spec.paused"),
            samples.conditions(with_reason=True),
        ),
    ),
    StateKind(
        "replicasets.apps",
        "kube_replicaset",
        "replicaset",
        (
            *_COMMON,
            OWNER,
            number("spec_replicas", "spec.replicas"),
            *_status(replicas="replicas", ready_replicas="readyReplicas"),
        ),
    ),
    StateKind(
        "statefulsets.apps",
        "kube_statefulset",
        "statefulset",
        (
            *_COMMON,
            *_REPLICAS,
            *_status(replicas_current="currentReplicas"),
            number("replicas", "spec.replicas"),
            info("status_current_revision", revision="status.currentRevision"),
            info("status_update_revision", revision="status.updateRevision"),
        ),
    ),
    StateKind(
        "daemonsets.apps",
        "kube_daemonset",
        "daemonset",
        (
            *_COMMON,
            *_status(
                current_number_scheduled="currentNumberScheduled",
                desired_number_scheduled="desiredNumberScheduled",
                updated_number_scheduled="updatedNumberScheduled",
                number_available="numberAvailable",
                number_misscheduled="numberMisscheduled",
                number_ready="numberReady",
                number_unavailable="numberUnavailable",
            ),
        ),
    ),
    StateKind(
        "jobs.batch",
        "kube_job",
        "job_name",
        (
            CREATED,
            LABELS,
            OWNER,
            info("info"),
            optional_number("spec_completions", "spec.completions"),
            optional_number("spec_parallelism", "spec.parallelism"),
            *_status(active="active", succeeded="succeeded", failed="failed"),
            timestamp("status_start_time", "status.startTime"),
            timestamp("status_completion_time", "status.completionTime"),
            samples.condition("complete", "Complete"),
            samples.condition("failed", "Failed"),
        ),
    ),
    StateKind(
        "cronjobs.batch",
        "kube_cronjob",
        "cronjob",
        (
            CREATED,
            LABELS,
            info("info", schedule="spec.schedule", concurrency_policy="spec.concurrencyPolicy"),
            number("spec_suspend", "spec.suspend"),
            StateFamily(
                "status_active",
                "The number of running Jobs.",
                lambda cron_job: (("", len(cron_job.status.active)),),
            ),
            timestamp("status_last_schedule_time", "status.lastScheduleTime"),
            timestamp("status_last_successful_time", "status.lastSuccessfulTime"),
        ),
    ),
    StateKind(
        "horizontalpodautoscalers.autoscaling",
        "kube_horizontalpodautoscaler",
        "horizontalpodautoscaler",
        (
            LABELS,
            GENERATION,
            info(
                "info",
                scaletargetref_api_version="spec.scaleTargetRef.apiVersion",
                scaletargetref_kind="spec.scaleTargetRef.kind",
                scaletargetref_name="spec.scaleTargetRef.name",
            ),
            number("spec_min_replicas", "spec.minReplicas"),
            number("spec_max_replicas", "spec.maxReplicas"),
            *_status(current_replicas="currentReplicas", desired_replicas="desiredReplicas"),
            samples.conditions(),
        ),
    ),
    StateKind(
        "poddisruptionbudgets.policy",
        "kube_poddisruptionbudget",
        "poddisruptionbudget",
        (
            CREATED,
            OBSERVED_GENERATION,
            *_status(
                current_healthy="currentHealthy",
                desired_healthy="desiredHealthy",
                expected_pods="expectedPods",
                pod_disruptions_allowed="disruptionsAllowed",
            ),
        ),
    ),
)
