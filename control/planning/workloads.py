"""Explains in sentences why a workload has fewer pods than it wants, from its status and Events.

It covers what prevents pods from being created. The problems of existing pods are reported by
`pod_problems`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.objects import readiness, run_states
from holdfast.api.objects.storage.claims import CLAIMS
from holdfast.control.planning.diagnosis.result import HealthProblem, join_causes
from holdfast.control.planning.event_history import latest_warnings
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

DEPLOYMENTS, SETS = "deployments.apps", "replicasets.apps"
STATEFUL_SETS = "statefulsets.apps"
DAEMON_SETS = "daemonsets.apps"
JOBS, CRON_JOBS = "jobs.batch", "cronjobs.batch"
OWNERS = (DEPLOYMENTS, SETS, STATEFUL_SETS, DAEMON_SETS, JOBS, CRON_JOBS, "replicationcontrollers")
"""The workload resources: those whose objects own pods, directly or through ReplicaSets or Jobs."""
OWNERS_BY_KIND = {kinds.by_resource(resource).kind: resource for resource in OWNERS}
BEING_DELETED = "it is being deleted"

WorkloadCheck = Callable[["ClusterView", Any], Iterator[HealthProblem]]
ROLLING = (DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS)
TERMINATING = "Terminating"
REPLICA_FAILED = "ReplicaFailed"
QUOTA_EXCEEDED = "QuotaExceeded"
PODS_REJECTED = "PodsRejected"
REJECTIONS = (QUOTA_EXCEEDED, PODS_REJECTED)
"""The reasons for which a workload's pods cannot be created."""
_QUOTAS = "resourcequotas"
_GUARDS = {
    _QUOTAS: r"(?:exceeded|failed) quota: ([\w.-]+)",
    "validatingadmissionpolicies.admissionregistration.k8s.io": r"AdmissionPolicy '([^']+)'",
    "validatingadmissionpolicybindings.admissionregistration.k8s.io": r"with binding '([^']+)'",
}


def pods_of(view: ClusterView, entry: CacheEntry) -> Iterator[CacheEntry]:
    """Yield a workload's pods, including those of its ReplicaSets or Jobs."""
    uid = entry.message.metadata.uid
    yield from view.by_index("pods", "owner", uid)
    for child_resource in {DEPLOYMENTS: (SETS,), CRON_JOBS: (JOBS,)}.get(entry.key.resource, ()):
        for owned in view.by_index(child_resource, "owner", uid):
            yield from view.by_index("pods", "owner", owned.message.metadata.uid)


def template_of(entry: CacheEntry) -> Any:
    """Return a workload's pod template."""
    spec = entry.message.spec
    return (spec.jobTemplate.spec if entry.key.resource == CRON_JOBS else spec).template


def describe(view: ClusterView, entry: CacheEntry, failed_create: str = "") -> list[HealthProblem]:
    """Return the problems of the workload itself. `rejection_reason` explains `failed_create`."""
    message = entry.message
    if message.metadata.HasField("deletionTimestamp"):
        return [HealthProblem(TERMINATING, BEING_DELETED)]
    check: WorkloadCheck = _BY_RESOURCE.get(entry.key.resource, _scaled_to_zero)
    if rejected := rejection_reason(view, entry, failed_create):
        guards = guards_in(rejected, entry.key.namespace)
        reason = QUOTA_EXCEEDED if any(key.resource == _QUOTAS for key in guards) else PODS_REJECTED
        return [HealthProblem(reason, f"its pods cannot be created: {rejected}", origins=guards)]
    return [*check(view, message)]


def guards_in(error: str, namespace: str) -> tuple[Key, ...]:
    """Return the quotas and policies that rejected a write.

    Conditions and Events keep only the text of the error, which is in Kubernetes' words.
    """
    return tuple(
        Key(resource, namespace if resource == _QUOTAS else "", name)
        for resource, pattern in _GUARDS.items()
        for name in re.findall(pattern, error)
    )


def rejection_reason(view: ClusterView, entry: CacheEntry, failed_create: str = "") -> str:
    """Return the error with which a workload's missing pods are rejected, or "" if there is none.

    A quota or a policy may cause it, for example. If the view holds no Events, as in a simulation,
    pass the message of the workload's FailedCreate Event as `failed_create`.
    """
    if entry.key.resource == CRON_JOBS:
        return ""  # it creates Jobs, not pods, and its status has no conditions
    for condition in entry.message.status.conditions:
        failure = (condition.type, condition.status) == ("ReplicaFailure", "True")
        if failure or condition.reason == "ReplicaSetCreateError":
            return str(condition.message)
    if entry.key.resource not in (STATEFUL_SETS, DAEMON_SETS, JOBS):
        return ""
    reported = failed_create or latest_warnings(view, entry.message.metadata.uid).get(
        "FailedCreate", ""
    )
    reported = re.sub("^Error creating( claim)?: ", "", reported)
    # An error about creating a StatefulSet's claim applies only while that claim is missing.
    if claim := re.search(rf'{CLAIMS} "([^"]+)"', reported):
        return "" if view.get(CLAIMS, entry.key.namespace, claim[1]) else reported
    return reported if reported and _needs_more_pods(view, entry) else ""


def _needs_more_pods(view: ClusterView, entry: CacheEntry) -> bool:
    """Return whether the controller still needs to create a pod, so that a rejection matters."""
    spec, status = entry.message.spec, entry.message.status
    if entry.key.resource == DAEMON_SETS:
        owned = len(view.by_index("pods", "owner", entry.message.metadata.uid))
        return bool(max(owned, status.currentNumberScheduled) < status.desiredNumberScheduled)
    if entry.key.resource == STATEFUL_SETS:
        in_order = spec.podManagementPolicy != "Parallel"
        waits_for_readiness = in_order and status.readyReplicas < status.replicas
        return bool(status.replicas < spec.replicas) and not waits_for_readiness
    if spec.suspend or any(readiness.is_true(status.conditions, e) for e in ("Complete", "Failed")):
        return False
    remaining = spec.completions - status.succeeded
    if not spec.HasField("completions"):
        remaining = 0 if status.succeeded else spec.parallelism
    return bool(status.active < min(spec.parallelism, remaining))


def _scaled_to_zero(_view: ClusterView, message: Any) -> Iterator[HealthProblem]:
    """Report a workload that is scaled to zero replicas."""
    if hasattr(message.spec, "replicas") and message.spec.replicas == 0:
        yield HealthProblem("ScaledToZero", "it is scaled to 0 replicas")


def describe_final_exit(pod: str, container: str, exit_code: int) -> str:
    """Return the sentence about a pod that has failed, and is not replaced."""
    return (
        f'pod {pod}: container "{container}" ended with exit code {exit_code}, and its restart'
        " policy leaves it stopped"
    )


def _deployment(view: ClusterView, message: Any) -> Iterator[HealthProblem]:
    if failure := run_states.failure_of(message):
        yield HealthProblem(REPLICA_FAILED, describe_final_exit(*failure[:3]))
    elif not run_states.has_completed(message):
        yield from _scaled_to_zero(view, message)
    if message.spec.paused:
        yield HealthProblem(
            "Paused", "its rollout is paused: `holdfast rollout resume` continues it"
        )


def _stateful_set(view: ClusterView, message: Any) -> Iterator[HealthProblem]:
    yield from _scaled_to_zero(view, message)
    spec = message.spec
    if spec.podManagementPolicy == "Parallel" or message.status.replicas >= spec.replicas:
        return
    start = spec.ordinals.start
    for number in range(start, start + spec.replicas):
        name = f"{message.metadata.name}-{number}"
        pod = view.get("pods", message.metadata.namespace, name)
        if pod is None:
            return
        if not readiness.pod_ready(pod.message):
            yield HealthProblem(
                "WaitingInOrder",
                f"its pods are created in order: those after {name} wait until that one is ready",
            )
            return


def _job(_view: ClusterView, message: Any) -> Iterator[HealthProblem]:
    for type_, text in (
        ("Failed", "it failed"),
        ("Complete", "it is complete"),
        ("Suspended", "it is suspended (spec.suspend)"),
    ):
        condition = readiness.condition(message.status.conditions, type_)
        if condition is not None and condition.status == "True":
            detail = f": {condition.message}" if condition.message and type_ == "Failed" else ""
            yield HealthProblem(type_, text + detail)
            return
    wanted = message.spec.completions
    if wanted > message.status.succeeded + message.status.active > message.status.succeeded:
        yield HealthProblem(
            "ParallelismReached",
            f"{message.status.succeeded} of its {wanted} pods are done; no more than "
            f"{message.spec.parallelism} run at a time (spec.parallelism)",
        )


def _cron_job(_view: ClusterView, message: Any) -> Iterator[HealthProblem]:
    if message.spec.suspend:
        yield HealthProblem("Suspended", "it is suspended (spec.suspend)")


def _daemon_set(_view: ClusterView, message: Any) -> Iterator[HealthProblem]:
    status = message.status
    if status.observedGeneration == message.metadata.generation and not (
        status.desiredNumberScheduled
    ):
        yield HealthProblem(
            "NoEligibleNode",
            "no node is eligible for it: see its node selector, its affinity and its tolerations",
        )


_BY_RESOURCE: dict[str, WorkloadCheck] = {
    DEPLOYMENTS: _deployment,
    STATEFUL_SETS: _stateful_set,
    JOBS: _job,
    CRON_JOBS: _cron_job,
    DAEMON_SETS: _daemon_set,
}


def explain_missing_member(view: ClusterView, namespace: str, name: str) -> str:
    """Explain why the StatefulSet pod `name` does not exist yet.

    Return "" if `name` is not the name of a pod that some StatefulSet should have.
    """
    owner, _, ordinal = name.rpartition("-")
    entry = view.get(STATEFUL_SETS, namespace, owner) if ordinal.isdecimal() else None
    if entry is None:
        return ""
    spec = entry.message.spec
    if not 0 <= int(ordinal) - spec.ordinals.start < spec.replicas:
        return ""
    reasons = join_causes(describe(view, entry)) or "it comes next"
    return f"it has not been created yet; its StatefulSet {owner}: {reasons}"


def pod_counts(entry: CacheEntry) -> tuple[int, int, int]:
    """Return the numbers of a workload's desired, ready and updated pods."""
    resource, spec, status = entry.key.resource, entry.message.spec, entry.message.status
    if resource == CRON_JOBS:
        return 0, 0, 0
    if resource == JOBS:
        return status.active, status.ready, status.active
    if resource == DAEMON_SETS:
        return status.desiredNumberScheduled, status.numberReady, status.updatedNumberScheduled
    return spec.replicas, status.readyReplicas, getattr(status, "updatedReplicas", status.replicas)


def message_of(view: ClusterView, namespace: str, resource: str, name: str) -> Any:
    """Return an object of any kind, or None."""
    entry = view.get(resource, namespace, name)
    return None if entry is None else entry.message
