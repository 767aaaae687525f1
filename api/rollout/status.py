"""Compute the rollout status and the revisions of a workload, following kubectl's rules.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import readiness, terminations

if TYPE_CHECKING:
    from holdfast.api.apps.v1 import apps_pb2 as apps
    from holdfast.api.core.v1 import core_pb2 as core

REVISION = "deployment.kubernetes.io/revision"
CHANGE_CAUSE = "kubernetes.io/change-cause"
PULL_FAILED = "ErrImagePull: "
"""The text that precedes the cause of a failed image pull in a container's waiting state."""

RevisionT = TypeVar("RevisionT")


class RolloutStatus(NamedTuple):
    """The status of a rollout."""

    text: str
    """The progress message, in kubectl's wording."""
    done: bool
    """Whether the rollout has completed successfully."""


def _supervised_status(workload: Any, subject: str, waiting: str) -> RolloutStatus | None:
    """Return the status while dependencies, a canary step or an analysis are pending, or None.

    Raises ApiError if the workload was rolled back.
    """
    from holdfast.api.objects import dependencies, rollouts

    if (action := rollouts.action_of(workload)) and rollouts.policy_of(workload):
        return RolloutStatus(f"{waiting}{action} is requested...", False)
    if failure := rollouts.true_condition(workload, rollouts.ROLLED_BACK):
        raise ApiError(Reason.TIMEOUT, failure.message)
    if dependency_wait := dependencies.waiting_message(workload):
        return RolloutStatus(f"{subject} is {dependency_wait}...", False)
    if analysis := rollouts.true_condition(workload, rollouts.ANALYSIS):
        return RolloutStatus(f"{waiting}{analysis.message}...", False)
    return None


def daemon_set_status(daemon_set: apps.DaemonSet, *, brief: bool = False) -> RolloutStatus:
    """Return a DaemonSet's rollout status. With `brief`, the text has no introduction.

    Raises ApiError if its strategy is OnDelete or it was rolled back.
    """
    name, status = daemon_set.metadata.name, daemon_set.status
    if daemon_set.spec.updateStrategy.type != "RollingUpdate":
        message = f'daemon set "{name}" replaces its pods when they are deleted (OnDelete)'
        raise ApiError(Reason.BAD_REQUEST, message)
    if status.observedGeneration < daemon_set.metadata.generation:
        return RolloutStatus("Waiting for daemon set spec update to be observed...", False)
    waiting = "" if brief else f'Waiting for daemon set "{name}" rollout to finish: '
    if supervised := _supervised_status(daemon_set, f'daemon set "{name}"', waiting):
        return supervised
    updated, wanted = status.updatedNumberScheduled, status.desiredNumberScheduled
    if updated < wanted:
        progress = f"{updated} out of {wanted} new pods have been updated..."
        return RolloutStatus(waiting + progress, False)
    if status.numberAvailable < wanted:
        available = f"{status.numberAvailable} of {wanted} updated pods are available..."
        return RolloutStatus(waiting + available, False)
    return RolloutStatus(f'daemon set "{name}" successfully rolled out', True)


def stateful_set_status(stateful_set: apps.StatefulSet, *, brief: bool = False) -> RolloutStatus:
    """Return a StatefulSet's rollout status. With `brief`, the text has no introduction.

    Raises ApiError if its strategy is OnDelete or it was rolled back.
    """
    name, spec, status = stateful_set.metadata.name, stateful_set.spec, stateful_set.status
    if spec.updateStrategy.type != "RollingUpdate":
        message = f'statefulset "{name}" replaces its pods when they are deleted (OnDelete)'
        raise ApiError(Reason.BAD_REQUEST, message)
    if status.observedGeneration < stateful_set.metadata.generation:
        return RolloutStatus("Waiting for statefulset spec update to be observed...", False)
    waiting = "" if brief else f'Waiting for statefulset "{name}" rollout to finish: '
    if supervised := _supervised_status(stateful_set, f'statefulset "{name}"', waiting):
        return supervised
    if status.readyReplicas < spec.replicas:
        missing = spec.replicas - status.readyReplicas
        return RolloutStatus(f"Waiting for {missing} pods to be ready...", False)
    wanted = max(0, spec.replicas - spec.updateStrategy.rollingUpdate.partition)
    if status.updatedReplicas < wanted:
        progress = f"{status.updatedReplicas} out of {wanted} new pods have been updated..."
        return RolloutStatus(("" if brief else "Waiting for rollout to finish: ") + progress, False)
    revision = f"{status.updatedReplicas} pods at revision {status.updateRevision}"
    return RolloutStatus(f"statefulset rolling update complete {revision}...", True)


def deployment_status(deployment: apps.Deployment, *, brief: bool = False) -> RolloutStatus:
    """Return a Deployment's rollout status. With `brief`, the text has no introduction.

    Raises ApiError if it exceeded its progress deadline or was rolled back.
    """
    name, spec, status = deployment.metadata.name, deployment.spec, deployment.status
    if status.observedGeneration < deployment.metadata.generation:
        return RolloutStatus("Waiting for deployment spec update to be observed...", False)
    waiting = "" if brief else f'Waiting for deployment "{name}" rollout to finish: '
    if supervised := _supervised_status(deployment, f'deployment "{name}"', waiting):
        return supervised
    for condition in status.conditions:
        if condition.type == "Progressing" and condition.reason == "ProgressDeadlineExceeded":
            message = f'deployment "{name}" exceeded its progress deadline: {condition.message}'
            raise ApiError(Reason.TIMEOUT, message)
    wanted = spec.replicas
    if status.updatedReplicas < wanted:
        new = f"{status.updatedReplicas} out of {wanted} new replicas have been updated..."
        return RolloutStatus(waiting + new, False)
    if status.replicas > status.updatedReplicas:
        old = f"{status.replicas - status.updatedReplicas} old replicas are pending termination..."
        return RolloutStatus(waiting + old, False)
    if status.availableReplicas < status.updatedReplicas:
        available = f"{status.availableReplicas} of {status.updatedReplicas} updated replicas"
        return RolloutStatus(f"{waiting}{available} are available...", False)
    return RolloutStatus(f'deployment "{name}" successfully rolled out', True)


def pod_problem(pod: core.Pod) -> str:
    """Return what keeps a pod from running, or "" if nothing does.

    Pods with the same cause get the same text, so callers can deduplicate it. It is for the
    progress lines of clients. A control node uses its health rules instead.
    """
    scheduled = readiness.condition(pod.status.conditions, "PodScheduled")
    if scheduled is not None and scheduled.status == "False":
        return str(scheduled.message or scheduled.reason)
    for status in terminations.statuses_to_blame(pod):
        waiting, terminated = status.state.waiting, status.lastState.terminated
        if status.state.HasField("terminated"):
            terminated = status.state.terminated
        has_crashed = terminated.exitCode and not terminations.was_stopped(terminated)
        if waiting.reason == "CrashLoopBackOff" or (has_crashed and not status.ready):
            reason = f"{terminated.reason or 'Error'}, exit code {terminated.exitCode}"
            return f'container "{status.name}" ended: {reason}'
        if waiting.reason not in (
            "",
            "ContainerCreating",
            "PodInitializing",
            readiness.NODE_STOPPED,
        ):
            reason = f"{waiting.reason}: {waiting.message}".rstrip(": ")
            # Drop the back-off prefix, so that a failing pull has the same text between attempts.
            return f'container "{status.name}": {reason[max(0, reason.find(PULL_FAILED)) :]}'
    return ""


def readiness_problem(pod: core.Pod) -> str:
    """Return a message naming the containers that run but are not ready, or "" if none do."""
    names = [
        status.name
        for status in pod.status.containerStatuses
        if status.state.HasField("running") and not status.ready
    ]
    return (
        f"not ready: the readiness probe of {', '.join(names)} has not succeeded" if names else ""
    )


def revision_of(workload: apps.ReplicaSet | apps.Deployment) -> int:
    """Return the number in the revision annotation, or 0 if there is none."""
    text = workload.metadata.annotations.get(REVISION, "")
    return int(text) if text.isdigit() else 0


def replica_set_revisions(
    deployment: apps.Deployment, replica_sets: Iterable[apps.ReplicaSet]
) -> list[tuple[int, apps.ReplicaSet]]:
    """Return a Deployment's ReplicaSets with their revision numbers, oldest first."""
    uid = deployment.metadata.uid
    owned = [
        replica_set
        for replica_set in replica_sets
        if any(o.controller and o.uid == uid for o in replica_set.metadata.ownerReferences)
    ]
    return sorted(((revision_of(rs), rs) for rs in owned), key=lambda pair: pair[0])


def controller_revisions(
    owner: apps.DaemonSet | apps.StatefulSet, candidates: Iterable[apps.ControllerRevision]
) -> list[tuple[int, apps.ControllerRevision]]:
    """Return the `candidates` that `owner` controls, with their numbers, oldest first."""
    from holdfast.api.objects import owners

    uid = owner.metadata.uid
    owned = [revision for revision in candidates if owners.is_controlled_by(revision.metadata, uid)]
    return sorted(((revision.revision, revision) for revision in owned), key=lambda pair: pair[0])


def find_revision(
    workload: apps.Deployment | apps.DaemonSet | apps.StatefulSet,
    revisions: list[tuple[int, RevisionT]],
    revision_number: int,
    word: str = "deployment",
) -> RevisionT:
    """Return revision `revision_number`, or if that is 0, the previous one that has not failed.

    `revisions` holds the workload's (number, revision) pairs, oldest first. `word` is the
    workload's kind as it appears in error messages. Raises ApiError if that revision does not
    exist.
    """
    name = workload.metadata.name
    if revision_number:
        for number, candidate in revisions:
            if number == revision_number:
                return candidate
        available = ", ".join(str(number) for number, _ in revisions) or "none"
        message = (
            f'revision {revision_number} of {word} "{name}" was not found; available revisions: '
            f"{available}"
        )
        raise ApiError(Reason.NOT_FOUND, message)
    earlier = [candidate for _, candidate in revisions[:-1] if not _has_failed(candidate)]
    if not earlier:
        message = f'{word} "{name}" has no earlier revision to go back to'
        raise ApiError(Reason.NOT_FOUND, message)
    return earlier[-1]


def _has_failed(revision: Any) -> bool:
    from holdfast.api.objects import rollouts

    record = rollouts.record_of(revision)
    return record is not None and record.phase is rollouts.RevisionPhase.FAILED
