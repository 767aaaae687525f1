"""The health rules of PersistentVolumeClaims and PersistentVolumes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.kinds.columns.storage import class_of, node_of
from holdfast.api.objects import fault_events, readiness
from holdfast.api.objects.storage import claims, matching, replicated
from holdfast.control.cache.indexes import CLAIM
from holdfast.control.controllers.persistentvolume import local_provisioner
from holdfast.control.planning import event_history, pod_problems
from holdfast.control.planning.diagnosis import generic, signals
from holdfast.control.planning.diagnosis.context import (
    NAMED_MAX,
    DiagnosisContext,
    detail_suffix,
    format_names,
)
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState, reason_code

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry

WAITING = ("WaitForFirstConsumer", "WaitForPodScheduled")
"""The reasons of the Events that say only that a claim waits for its pod."""
PROVISIONING_S = 60.0
"""How long a claim may wait for its volume."""


def waiting_pods(context: DiagnosisContext, entry: CacheEntry) -> Iterator[CacheEntry]:
    """Yield the pods that an unbound claim waits for, or that cannot mount a bound claim."""
    if claims.is_bound(entry.message):
        yield from (pod for pod in _pods_using(context, entry) if _cannot_mount(pod.message, entry))
    elif not diagnose_blockers(context, entry).problems:
        yield from _pods_using(context, entry)


def _cannot_mount(pod: core.Pod, claim: CacheEntry) -> bool:
    failed = pod_problems.mount_failure(pod).volumes
    return any(
        volume.name in failed and claims.name_of(pod, volume) == claim.key.name
        for volume in filter(claims.is_claim, pod.spec.volumes)
    )


def diagnose_claim(
    context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Examine a PersistentVolumeClaim. `pods` are the pods that `waiting_pods` found for it."""
    diagnosis = diagnose_configuration(context, entry, pods)
    message: core.PersistentVolumeClaim = entry.message
    _check_growth(context, entry, diagnosis)
    if context.is_brief:
        return diagnosis
    if claims.is_bound(message):
        size = message.status.capacity.get(matching.STORAGE)
        diagnosis.summary = f"it is bound to the volume {message.spec.volumeName}"
        diagnosis.summary += f" ({size.string})" if size is not None else ""

        if pods:
            diagnosis.note(
                "FailedMount",
                f"it is bound, but cannot be mounted by {format_names(p.key.name for p in pods)}",
            )
        for user in _pods_using(context, entry)[:NAMED_MAX]:
            reported = signals.diagnose(context, user, as_server=False).problems
            diagnosis.problems += [
                problem.about(f"pod/{user.key.name}", state=ProblemState.NOTICE)
                for problem in reported
                if entry.key in problem.origins
            ]
        generic.add_warnings(context, entry, diagnosis, ("ProvisioningFailed", "FailedBinding"))
    elif not diagnosis.problems and pods:
        names = format_names(pod.key.name for pod in pods)
        diagnosis.note(
            "WaitForPodScheduled",
            f"it gets its volume as soon as a pod that uses it has a node: {names}",
        )
    elif not diagnosis.problems:
        diagnosis.note(
            "WaitForFirstConsumer",
            f'it is Pending until a pod uses it, because its storage class "{class_of(message)}" '
            "creates a volume where the first pod runs (WaitForFirstConsumer)",
        )
    return diagnosis


def _check_growth(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report a volume that will be full within a day, for as long as its node repeats that."""
    event = next(
        (e for e in context.events(entry) if e.reason == fault_events.VOLUME_FILLING), None
    )
    if event and context.now < event_history.seen_at(event) + 2 * fault_events.FILLING_REPEAT_S:
        diagnosis.report(
            event.reason,
            event_history.message_of(event),
            "delete files from the volume, or make it larger",
            since=event.firstTimestamp.seconds,
            label="Filling up",
            blocks=False,
            topic="space",
        )


def diagnose_configuration(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Return a claim's obstacles, and the ways in which its volume differs from its request."""
    diagnosis = diagnose_blockers(context, entry)
    explained = [condition_type for _, condition_type in context.rules.populators]
    for condition in entry.message.status.conditions:
        if condition.status != "True" or condition.type in explained:
            continue
        if condition.type == local_provisioner.NOT_HONORED:
            diagnosis.note(condition.type, condition.message)
        else:
            diagnosis.note(
                reason_code(condition.type, "ClaimCondition"),
                f"it has the condition {condition.type}{detail_suffix(condition.message)}",
            )
    return diagnosis


def diagnose_blockers(context: DiagnosisContext, entry: CacheEntry) -> Diagnosis:
    """Return what keeps pods from using a claim. Waiting for the first pod is no obstacle."""
    diagnosis = Diagnosis()
    message: core.PersistentVolumeClaim = entry.message
    if message.metadata.HasField("deletionTimestamp"):
        users = format_names(pod.key.name for pod in _pods_using(context, entry))
        diagnosis.note(
            "ClaimDeleted", f"it is being deleted{users and f' once no pod uses it: {users}'}"
        )
    elif message.status.phase == "Lost":
        diagnosis.report(
            "Lost",
            f"its volume {message.spec.volumeName} was deleted or belongs to another claim",
            "restore the PersistentVolume, or delete the claim and create it again, empty",
            state=ProblemState.FAILED,
        )
    elif (diagnosis := _missing_data(context, entry)).problems or claims.is_bound(message):
        _check_data_node(context, message, diagnosis)
    else:
        _explain_unbound(context, entry, diagnosis)
        since = message.metadata.creationTimestamp.seconds
        state = context.lasting_after(since, PROVISIONING_S)
        diagnosis.update(state=state, since=since, label=message.status.phase)
    class_name = class_of(message) if message.status.phase == "Pending" else ""
    if class_name and context.cluster.get(claims.CLASSES, "", class_name) is None:
        diagnosis.update(state=context.failed_after(message.metadata.creationTimestamp.seconds))
    return diagnosis


def is_being_provisioned(context: DiagnosisContext, entry: CacheEntry) -> bool:
    """Return whether a provisioner or a populator is expected to give a claim its volume."""
    claim: core.PersistentVolumeClaim = entry.message
    return not claims.is_bound(claim) and (
        claims.PROVISIONER in claim.metadata.annotations
        or bool(_missing_data(context, entry).problems)
    )


def _missing_data(context: DiagnosisContext, entry: CacheEntry) -> Diagnosis:
    diagnosis = Diagnosis()
    for add_progress, _ in context.rules.populators:
        add_progress(context, entry, diagnosis)
    return diagnosis


def _pods_using(context: DiagnosisContext, entry: CacheEntry) -> list[CacheEntry]:
    pods = context.by_index("pods", CLAIM, f"{entry.key.namespace}/{entry.key.name}")
    return [pod for pod in pods if not readiness.pod_finished(pod.message)]


def has_local_data(context: DiagnosisContext, pod: core.Pod) -> bool:
    """Return whether one of a pod's claims has its data on a single node."""
    return bool(data_nodes(context, pod))


def data_nodes(context: DiagnosisContext, pod: core.Pod) -> set[str]:
    """Return the names of the nodes that hold the data of a pod's claims."""
    namespace = pod.metadata.namespace
    used = (context.cluster.get(claims.CLAIMS, namespace, name) for name in claims.used_by(pod))
    return {_node_of(context, claim.message) for claim in filter(None, used)} - {""}


def _node_of(context: DiagnosisContext, claim: core.PersistentVolumeClaim) -> str:
    """Return the name of the node that holds a claim's data, or "".

    This bypasses the caller's permissions, because the scheduler discloses the node in pod statuses
    anyway.
    """
    volume = context.cluster.get(claims.VOLUMES, "", claim.spec.volumeName)
    return node_of(volume.message) if volume is not None else ""


def _check_data_node(
    context: DiagnosisContext, claim: core.PersistentVolumeClaim, diagnosis: Diagnosis
) -> None:
    """Report a bound claim whose data is on a node that is gone or not ready."""
    name = _node_of(context, claim)
    if not name:
        return
    node = context.cluster.get("nodes", "", name)
    if node is None:
        diagnosis.note(
            "DataNodeGone",
            f"its data is on the node {name}, which is no longer in the cluster",
            f"join {name} again, or delete the claim to start again without its data",
        )
    elif not readiness.node_ready(node.message):
        diagnosis.note(
            "DataNodeNotReady",
            f"its data is on the node {name}, which is not ready; no other node has a copy",
        )


def _explain_unbound(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report why a claim has no volume yet."""
    claim: core.PersistentVolumeClaim = entry.message
    class_name = class_of(claim)
    storage_class = context.cluster.get(claims.CLASSES, "", class_name)
    latest = next((e for e in context.events(entry) if e.reason not in WAITING), None)
    reported = event_history.message_of(latest) if latest is not None else ""
    if claim.spec.volumeName:
        wanted = claim.spec.volumeName
        missing = context.is_missing(claims.VOLUMES, "", wanted)
        suffix = ", which does not exist" if missing else detail_suffix(reported)
        diagnosis.report("VolumeNotBound", f"it asks for the volume {wanted}{suffix}")
    elif not class_name:
        diagnosis.report(
            "NoStorageClass",
            f"it has no storage class, and no existing volume offers {_format_request(claim)}",
            f"create the claim again with a storageClassName{_available_classes_text(context)}",
        )
    elif storage_class is None and class_name == replicated.CLASS:
        diagnosis.report(
            "StorageClassNotFound",
            f'its storage class "{class_name}" does not exist until replicated volumes are on',
            "an administrator can turn them on, with an empty disk or a file on three nodes",
            "holdfast storage enable --size 50Gi",
        )
    elif storage_class is None:
        diagnosis.report(
            "StorageClassNotFound",
            f'its storage class "{class_name}" does not exist',
            f'create the storage class "{class_name}", or create the claim again with another '
            f"storageClassName{_available_classes_text(context)}",
        )
    elif storage_class.message.provisioner == claims.NO_PROVISIONER:
        all_volumes = (candidate.message for candidate in context.cluster.list(claims.VOLUMES))
        if matching.find_best_volume(claim, all_volumes) is None:
            diagnosis.report(
                "NoMatchingVolume",
                f'its storage class "{class_name}" creates no volumes, and no available volume of '
                f"that class offers {_format_request(claim)}",
                "create a PersistentVolume that matches the claim",
            )
    elif latest is not None and latest.type == "Warning":
        diagnosis.report("ProvisioningFailed", f"its volume cannot be created: {reported}")
    elif provisioner := claim.metadata.annotations.get(claims.PROVISIONER):
        diagnosis.report(
            "WaitingForProvisioner",
            f'it waits for the provisioner "{provisioner}" of its storage class "{class_name}" to '
            "create its volume",
            f'check that the provisioner "{provisioner}" is installed and running',
        )
    elif storage_class.message.volumeBindingMode != claims.WAIT:
        diagnosis.report("VolumeNotBound", f"it has no volume yet{detail_suffix(reported)}")


def _format_request(claim: core.PersistentVolumeClaim) -> str:
    size = claim.spec.resources.requests.get(matching.STORAGE)
    return f"{size.string if size else 0} with {', '.join(claim.spec.accessModes)}"


def _available_classes_text(context: DiagnosisContext) -> str:
    """Return the end of a hint that lists the cluster's storage classes, or ""."""
    names = format_names(storage_class.key.name for storage_class in context.list(claims.CLASSES))
    return f" (the cluster has {names})" if names else ""


def _way_to_reuse(volume: core.PersistentVolume) -> tuple[str, str]:
    """Return a hint and its command. Without a `claimRef`, any claim could get the data."""
    name = volume.metadata.name
    if claims.is_builtin(volume):
        return "give it back to a claim of that name", f"holdfast volume adopt {name}"
    patch = '{"spec":{"claimRef":{"uid":null}}}'
    return "reserve it for a new claim of that name", f"holdfast patch pv/{name} -p '{patch}'"


def volume(context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]) -> Diagnosis:
    """Examine a PersistentVolume."""
    diagnosis = Diagnosis()
    message: core.PersistentVolume = entry.message
    reference, phase = message.spec.claimRef, message.status.phase
    claim_name = f"{reference.namespace}/{reference.name}"
    if phase == "Released" and message.spec.persistentVolumeReclaimPolicy == "Retain":
        diagnosis.note(
            "Retained",
            f"its claim {claim_name} was deleted; it keeps the data (Retain) and takes no other "
            "claim",
            *_way_to_reuse(message),
        )
    elif phase == "Released":
        diagnosis.note(
            "Released",
            f"its claim {claim_name} was deleted, and its reclaim policy is still to be applied",
        )
    elif phase == "Failed":
        diagnosis.report(
            "ReclaimFailed",
            f"it could not be reclaimed{detail_suffix(message.status.message)}",
            steps=[
                RecoveryStep(
                    "remove its data yourself, and then delete it",
                    (f"holdfast delete pv/{entry.key.name}",),
                    erases="the record of where its data is",
                )
            ],
            since=message.status.lastPhaseTransitionTime.seconds,
            blocks=False,
        )
    if context.is_brief:
        return diagnosis
    if name := node_of(message):
        node = context.get("nodes", "", name)
        if context.is_missing("nodes", "", name):
            diagnosis.note(
                "DataNodeGone", f"its data is on the node {name}, which is not in the cluster"
            )
        elif node is not None and not readiness.node_ready(node.message):
            diagnosis.note(
                "DataNodeNotReady", f"its data is on the node {name}, which is not ready"
            )
    if claims.may_share_data(message):
        diagnosis.note(
            "SharedDirectory",
            "its volume handle holds an unexpanded template, so it may share its directory",
        )
    generic.add_warnings(context, entry, diagnosis)
    diagnosis.summary = (
        f"it is bound to {claim_name}" if phase == "Bound" else "it is available for a claim"
    )
    return diagnosis
