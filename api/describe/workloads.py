"""The `describe` output for Deployments, ReplicaSets, DaemonSets and Jobs, in kubectl's layout.

`found` is the object to describe.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

from holdfast.api.describe import parts, pods
from holdfast.api.describe.layout import Fields
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.kinds import cells
from holdfast.api.objects import configuration, intorstring, reloader
from holdfast.api.rollout import status

PHASES = ("Running", "Pending", "Succeeded", "Failed")

_ROLLOUT_KINDS = ("DaemonSet", "Deployment", "StatefulSet")


def deployment(found: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a Deployment with its new and old ReplicaSets."""
    spec, status = found.spec, found.status
    return [
        *parts.name_fields(found),
        ("CreationTimestamp", parts.format_time(found.metadata.creationTimestamp)),
        *parts.labels_and_annotations(found),
        ("Selector", cells.selector(spec.selector)),
        (
            "Replicas",
            f"{spec.replicas} desired | {status.updatedReplicas} updated | "
            f"{status.replicas} total | {status.availableReplicas} available | "
            f"{status.unavailableReplicas} unavailable",
        ),
        ("StrategyType", spec.strategy.type),
        ("MinReadySeconds", str(spec.minReadySeconds)),
        *_strategy(spec.strategy),
        ("Paused", parts.format_bool(spec.paused)),
        *configuration_fields(found),
        ("Pod Template", pods.describe_template(spec.template)),
        ("Conditions", parts.conditions_table(status.conditions)),
        *_replica_sets(found, related),
        *rollout_fields(found),
        ("Events", parts.events_table(related.events, now)),
    ]


def _strategy(strategy: Any) -> Fields:
    if not strategy.HasField("rollingUpdate"):
        return []
    rolling = strategy.rollingUpdate
    unavailable = intorstring.to_text(rolling.maxUnavailable)
    surge = intorstring.to_text(rolling.maxSurge)
    return [("RollingUpdateStrategy", f"{unavailable} max unavailable, {surge} max surge")]


def _replica_sets(deployment: Any, related: RelatedObjects) -> Fields:
    """List the newest ReplicaSet as the new one, and older ones while they have pods."""
    replica_sets = [
        item for _revision, item in status.replica_set_revisions(deployment, related.replica_sets)
    ]
    old = [item for item in replica_sets[:-1] if item.spec.replicas or item.status.replicas]
    return [
        ("OldReplicaSets", [_replica_set(item) for item in old]),
        ("NewReplicaSet", [_replica_set(item) for item in replica_sets[-1:]]),
    ]


def _replica_set(item: Any) -> str:
    return f"{item.metadata.name} ({item.status.replicas}/{item.spec.replicas} replicas created)"


def replica_set(found: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a ReplicaSet or ReplicationController with its pods counted by phase."""
    return [
        *parts.name_fields(found),
        ("Selector", cells.selector(found.spec.selector)),
        *parts.labels_and_annotations(found),
        *parts.controlled_by(found),
        ("Replicas", f"{found.status.replicas} current / {found.spec.replicas} desired"),
        ("Pods Status", _phases(related)),
        ("Pod Template", pods.describe_template(found.spec.template)),
        ("Conditions", parts.conditions_table(found.status.conditions)),
        ("Events", parts.events_table(related.events, now)),
    ]


def daemon_set(found: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a DaemonSet with the numbers of nodes that run its pods."""
    status, node_selector = found.status, found.spec.template.spec.nodeSelector
    return [
        *parts.name_fields(found),
        ("Selector", cells.selector(found.spec.selector)),
        (
            "Node-Selector",
            cells.joined(f"{key}={value}" for key, value in sorted(node_selector.items())),
        ),
        *parts.labels_and_annotations(found),
        *configuration_fields(found),
        ("Desired Number of Nodes Scheduled", str(status.desiredNumberScheduled)),
        ("Current Number of Nodes Scheduled", str(status.currentNumberScheduled)),
        (
            "Number of Nodes Scheduled with Up-to-date Pods",
            str(status.updatedNumberScheduled),
        ),
        ("Number of Nodes Scheduled with Available Pods", str(status.numberAvailable)),
        ("Number of Nodes Misscheduled", str(status.numberMisscheduled)),
        *rollout_fields(found),
        ("Pods Status", _phases(related)),
        ("Pod Template", pods.describe_template(found.spec.template)),
        ("Events", parts.events_table(related.events, now)),
    ]


def describe_job(found: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a Job with its pods counted by status."""
    spec, status = found.spec, found.status
    started_at, completed_at = status.startTime.seconds, status.completionTime.seconds
    pod_counts = f"{status.active} Active ({status.ready} Ready)"
    fields: Fields = [
        *parts.name_fields(found),
        ("Selector", cells.selector(spec.selector)),
        *parts.labels_and_annotations(found),
        *parts.controlled_by(found),
        ("Parallelism", str(spec.parallelism)),
        ("Completions", str(spec.completions) if spec.HasField("completions") else "<unset>"),
        ("Completion Mode", spec.completionMode),
        ("Suspend", parts.format_bool(spec.suspend)),
        ("Backoff Limit", str(spec.backoffLimit)),
    ]
    if spec.HasField("ttlSecondsAfterFinished"):
        fields.append(("TTL Seconds After Finished", str(spec.ttlSecondsAfterFinished)))
    if started_at:
        fields.append(("Start Time", parts.format_time(status.startTime)))
    if completed_at:
        fields.append(("Completed At", parts.format_time(status.completionTime)))
        fields.append(("Duration", cells.duration(completed_at - started_at)))
    if spec.HasField("activeDeadlineSeconds"):
        fields.append(("Active Deadline Seconds", f"{spec.activeDeadlineSeconds}s"))
    pod_counts += f" / {status.succeeded} Succeeded / {status.failed} Failed"
    fields.append(("Pods Statuses", pod_counts))
    if spec.completionMode == "Indexed":
        fields.append(("Completed Indexes", status.completedIndexes or cells.NONE))
    return [
        *fields,
        ("Pod Template", pods.describe_template(spec.template)),
        ("Conditions", parts.conditions_table(status.conditions)),
        ("Events", parts.events_table(related.events, now)),
    ]


def _phases(related: RelatedObjects) -> str:
    phases = Counter(pod.status.phase for pod in related.pods)
    return " / ".join(f"{phases[phase]} {phase}" for phase in PHASES)


def rollout_fields(message: Any) -> Fields:
    """Return the policy and the state of a supervised workload, and nothing for other objects."""
    from holdfast.api.objects import rollouts

    policy = rollouts.policy_of(message) if message.DESCRIPTOR.name in _ROLLOUT_KINDS else None
    if policy is None:
        return []
    deadline, window = map(rollouts.format_duration, (policy.deadline_s, policy.window_s))
    fields: Fields = [("Auto Rollback", f"{deadline} progress deadline, {window} rollback window")]
    if policy.steps:
        fields.append(("Canary Steps", ", ".join(map(str, policy.steps))))
    fields += [
        ("Rollout", condition.message)
        for condition in message.status.conditions
        if condition.type in (rollouts.ROLLED_BACK, rollouts.ANALYSIS)
    ]
    return fields


def configuration_fields(workload: Any) -> Fields:
    """Return the field "Configuration", or nothing for any object that has not opted in."""
    if workload.DESCRIPTOR.name not in _ROLLOUT_KINDS:
        return []
    record = configuration.record_of(workload)
    lines = [_describe_binding(binding) for binding in record.bindings]
    if record.changed:
        lines.append(f"last rolled out because {record.cause}")
    if record.error:
        lines.append(record.error)
    is_explicit = configuration.ROLL_ON_CHANGE in workload.metadata.annotations
    if not is_explicit and reloader.is_annotated(workload) and reloader.has_patched(workload):
        lines.append("left to Reloader, which has patched the pod template")
    return [("Configuration", lines)] if lines else []


def _describe_binding(binding: configuration.SourceBinding) -> str:
    source = configuration.label(binding.resource, binding.source)
    if binding.used == binding.source:
        state = "read directly until the next rollout" if binding.seen else "does not exist"
        return f"{source} ({state})"
    state = "" if binding.used == binding.seen else ", rolled back to an earlier version"
    return f"{source} (copy {binding.used}{state})"
