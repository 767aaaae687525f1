"""Printer columns of workloads, their templates and revisions, PodGroups and disruption budgets.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.kinds import cells
from holdfast.api.kinds.columns import waiting
from holdfast.api.kinds.kind import AGE, NAME, Column

if TYPE_CHECKING:
    from holdfast.api.apps.v1 import apps_pb2 as apps
    from holdfast.api.batch.v1 import batch_pb2 as batch
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.policy.v1 import policy_pb2 as policy
    from holdfast.api.scheduling.v1alpha2 import scheduling_pb2 as scheduling

_ROLLOUT_NOTES = {
    "RevisionFailed": " (rolled back)",
    "CanaryStarting": " (canary)",
    "CanaryStep": " (canary)",
    "CanaryPaused": " (canary paused)",
}
"""By the reason of the condition RolledBack or RolloutAnalysis."""


def rollout_note(workload: Any) -> str:
    """Return the text to append to the cell that counts the workload's updated pods."""
    return "".join(
        _ROLLOUT_NOTES.get(condition.reason, "") for condition in workload.status.conditions
    )


def _ready(workload: apps.Deployment | apps.StatefulSet, _now: float) -> str:
    note = " (waiting)" if waiting.is_reported(workload) else ""
    return f"{workload.status.readyReplicas}/{workload.spec.replicas}{note}"


def _node_selector(daemon_set: apps.DaemonSet, _now: float) -> str:
    node_selector = daemon_set.spec.template.spec.nodeSelector
    return cells.joined(f"{key}={value}" for key, value in sorted(node_selector.items()))


def _pod_labels(item: core.PodTemplate, _now: float) -> str:
    return cells.labels(item.template.metadata.labels.items())


def _controller(revision: apps.ControllerRevision, _now: float) -> str:
    """Format the controlling owner like `daemonset.apps/agent`."""
    for owner in revision.metadata.ownerReferences:
        if owner.controller:
            group = owner.apiVersion.rpartition("/")[0]
            return f"{owner.kind.lower()}{'.' if group else ''}{group}/{owner.name}"
    return cells.NONE


def _job_status(job: batch.Job) -> str:
    true_types = {
        condition.type for condition in job.status.conditions if condition.status == "True"
    }
    if true_types & {"Complete", "Failed"}:
        return "Complete" if "Complete" in true_types else "Failed"
    if job.metadata.HasField("deletionTimestamp"):
        return "Terminating"
    return next(
        (k for k in ("Suspended", "FailureTarget", "SuccessCriteriaMet") if k in true_types),
        "Waiting" if waiting.is_reported(job) else "Running",
    )


def _completions(job: batch.Job) -> str:
    if job.spec.HasField("completions"):
        return f"{job.status.succeeded}/{job.spec.completions}"
    suffix = f" of {job.spec.parallelism}" if job.spec.parallelism > 1 else ""
    return f"{job.status.succeeded}/1{suffix}"


def _duration(job: batch.Job, now: float) -> str:
    started_at = job.status.startTime.seconds
    return (
        cells.duration((job.status.completionTime.seconds or now) - started_at)
        if started_at
        else ""
    )


def _last_schedule(cron_job: batch.CronJob, now: float) -> str:
    last = cron_job.status.lastScheduleTime
    return cells.age(last, now) if last.seconds else cells.NONE


def _pod_spec_of(cron_job: batch.CronJob) -> core.PodSpec:
    return cron_job.spec.jobTemplate.spec.template.spec


def _scheduled_status(group: scheduling.PodGroup) -> str:
    statuses = [c.status for c in group.status.conditions if c.type == "PodGroupScheduled"]
    return statuses[0] if statuses else "<unknown>"


def _budget_limit(spec: policy.PodDisruptionBudgetSpec, field: str) -> str:
    """Format a budget's `minAvailable` or `maxUnavailable`."""
    if not spec.HasField(field):  # type: ignore[arg-type]
        return "N/A"
    bound = getattr(spec, field)
    return bound.strVal if bound.type == 1 else str(bound.intVal)  # IntOrString type 1 is a string


_TEMPLATE = (
    Column("Containers", "string", 1, lambda o, _now: cells.containers(o.spec.template.spec)),
    Column("Images", "string", 1, lambda o, _now: cells.images(o.spec.template.spec)),
    Column("Selector", "string", 1, lambda o, _now: cells.selector(o.spec.selector)),
)

DEPLOYMENTS = (
    NAME,
    Column("Ready", "string", 0, _ready),
    Column(
        "Up-to-date", "integer", 0, lambda o, _now: f"{o.status.updatedReplicas}{rollout_note(o)}"
    ),
    Column("Available", "integer", 0, lambda o, _now: str(o.status.availableReplicas)),
    AGE,
    *_TEMPLATE,
)

REPLICA_SETS = (
    NAME,
    Column("Desired", "integer", 0, lambda o, _now: str(o.spec.replicas)),
    Column("Current", "integer", 0, lambda o, _now: str(o.status.replicas)),
    Column("Ready", "integer", 0, lambda o, _now: str(o.status.readyReplicas)),
    AGE,
    *_TEMPLATE,
)

DAEMON_SETS = (
    NAME,
    Column("Desired", "integer", 0, lambda o, _now: str(o.status.desiredNumberScheduled)),
    Column("Current", "integer", 0, lambda o, _now: str(o.status.currentNumberScheduled)),
    Column("Ready", "integer", 0, lambda o, _now: str(o.status.numberReady)),
    Column(
        "Up-to-date",
        "integer",
        0,
        lambda o, _now: f"{o.status.updatedNumberScheduled}{rollout_note(o)}",
    ),
    Column("Available", "integer", 0, lambda o, _now: str(o.status.numberAvailable)),
    Column("Node Selector", "string", 0, _node_selector),
    AGE,
    *_TEMPLATE,
)

POD_TEMPLATES = (
    NAME,
    Column("Containers", "string", 0, lambda o, _now: cells.containers(o.template.spec)),
    Column("Images", "string", 0, lambda o, _now: cells.images(o.template.spec)),
    Column("Pod Labels", "string", 0, _pod_labels),
)

REVISIONS = (
    NAME,
    Column("Controller", "string", 0, _controller),
    Column("Revision", "integer", 0, lambda o, _now: str(o.revision)),
    AGE,
)

JOBS = (
    NAME,
    Column("Status", "string", 0, lambda o, _now: _job_status(o)),
    Column("Completions", "string", 0, lambda o, _now: _completions(o)),
    Column("Duration", "string", 0, _duration),
    AGE,
    *_TEMPLATE,
)

STATEFUL_SETS = (
    NAME,
    Column("Ready", "string", 0, lambda o, now: _ready(o, now) + rollout_note(o)),
    AGE,
    *_TEMPLATE[:2],
)

CRON_JOBS = (
    NAME,
    Column("Schedule", "string", 0, lambda o, _now: o.spec.schedule),
    Column("Timezone", "string", 0, lambda o, _now: o.spec.timeZone or cells.NONE),
    Column("Suspend", "boolean", 0, lambda o, _now: str(o.spec.suspend)),
    Column("Active", "integer", 0, lambda o, _now: str(len(o.status.active))),
    Column("Last Schedule", "string", 0, _last_schedule),
    AGE,
    Column("Containers", "string", 1, lambda o, _now: cells.containers(_pod_spec_of(o))),
    Column("Images", "string", 1, lambda o, _now: cells.images(_pod_spec_of(o))),
    Column(
        "Selector", "string", 1, lambda o, _now: cells.selector(o.spec.jobTemplate.spec.selector)
    ),
)

POD_GROUPS = (
    NAME,
    Column(
        "Min Count",
        "string",
        0,
        lambda o, _now: str(o.spec.schedulingPolicy.gang.minCount or "<none>"),
    ),
    Column("Scheduled", "string", 0, lambda o, _now: _scheduled_status(o)),
    AGE,
)
BUDGETS = (
    NAME,
    Column("Min Available", "string", 0, lambda o, _now: _budget_limit(o.spec, "minAvailable")),
    Column("Max Unavailable", "string", 0, lambda o, _now: _budget_limit(o.spec, "maxUnavailable")),
    Column("Allowed Disruptions", "integer", 0, lambda o, _now: str(o.status.disruptionsAllowed)),
    AGE,
)
