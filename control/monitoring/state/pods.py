"""The `kube_pod_*` metrics.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from operator import attrgetter
from typing import TYPE_CHECKING

from holdfast.control.monitoring.state import samples
from holdfast.control.monitoring.state.samples import Samples, StateFamily, StateKind, label

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import ContainerStatus, Pod

_REASONS = (
    *("Evicted", "NodeAffinity", "NodeLost", "PreemptionByScheduler", "SchedulingGated"),
    *("Shutdown", "TerminationByKubelet", "UnexpectedAdmissionError"),
)
_REASON_LABELS = [(reason, label("reason", reason)) for reason in _REASONS]


def _info(pod: Pod) -> Samples:
    spec, status = pod.spec, pod.status
    owner = next((owner for owner in pod.metadata.ownerReferences if owner.controller), None)
    text = samples.labels(
        host_ip=status.hostIP,
        pod_ip=status.podIP,
        node=spec.nodeName,
        created_by_kind=owner.kind if owner else "",
        created_by_name=owner.name if owner else "",
        priority_class=spec.priorityClassName,
        host_network="true" if spec.hostNetwork else "false",
    )
    return ((text, 1),)


def _reasons(pod: Pod) -> Samples:
    status = pod.status
    reasons = {status.reason, *[condition.reason for condition in status.conditions]}
    return [(text, int(reason in reasons)) for reason, text in _REASON_LABELS]


def _unschedulable(pod: Pod) -> Samples:
    for condition in pod.status.conditions:
        if condition.type == "PodScheduled" and condition.status == "False":
            return samples.PRESENT
    return ()


def _claims(pod: Pod) -> Samples:
    for volume in pod.spec.volumes:
        if claim := volume.volumeSource.persistentVolumeClaim.claimName:
            yield label("volume", volume.name) + label("persistentvolumeclaim", claim), 1


def _container_info(pod: Pod) -> Samples:
    images = {container.name: container.image for container in pod.spec.containers}
    for status in pod.status.containerStatuses:
        text = samples.labels(
            container=status.name,
            image_spec=images.get(status.name, ""),
            image=status.image,
            image_id=status.imageID,
            container_id=status.containerID,
        )
        yield text, 1


def _resources(field: str) -> StateFamily:
    """Return the family of the containers' "requests" or "limits"."""

    def read(pod: Pod) -> Samples:
        spec = pod.spec
        for container in spec.containers:
            if amounts := getattr(container.resources, field):
                shared = label("container", container.name) + label("node", spec.nodeName)
                yield from samples.resource_samples(amounts, shared)

    return StateFamily(f"container_resource_{field}", f"The {field} of a container.", read)


def _container_families(prefix: str, statuses_path: str) -> list[StateFamily]:
    """Return the families of the containers, or the init containers, at `statuses_path`."""
    statuses = attrgetter(statuses_path)

    def value(name: str, text: str, read: Callable[[ContainerStatus], int | None]) -> StateFamily:
        return StateFamily(
            f"{prefix}_status_{name}",
            text,
            lambda pod: [
                (label("container", status.name), int(number))
                for status in statuses(pod)
                if (number := read(status)) is not None
            ],
        )

    def reason(name: str, path: str) -> StateFamily:
        read = attrgetter(f"{path}.reason")
        return StateFamily(
            f"{prefix}_status_{name}_reason",
            f"Always 1. The label is a container's {path}.reason.",
            lambda pod: [
                (label("container", status.name) + label("reason", text), 1)
                for status in statuses(pod)
                if (text := read(status))
            ],
        )

    def state(name: str) -> StateFamily:
        text = f"Whether a container is {name}."
        return value(name, text, lambda status: status.state.HasField(name))  # type: ignore[arg-type]

    return [
        value("ready", "Whether a container is ready.", attrgetter("ready")),
        value("restarts_total", "Restarts of a container.", attrgetter("restartCount")),
        value("last_terminated_exitcode", "The exit code of the previous run.", _last_exit_code),
        *map(state, ("running", "waiting", "terminated")),
        reason("waiting", "state.waiting"),
        reason("terminated", "state.terminated"),
        reason("last_terminated", "lastState.terminated"),
    ]


def _last_exit_code(status: ContainerStatus) -> int | None:
    last = status.lastState
    return last.terminated.exitCode if last.HasField("terminated") else None


PODS = StateKind(
    "pods",
    "kube_pod",
    "pod",
    (
        StateFamily("info", "Always 1. The labels say where a pod runs and who made it.", _info),
        samples.CREATED,
        samples.OWNER,
        samples.timestamp("start_time", "status.startTime"),
        samples.timestamp("deletion_timestamp", "metadata.deletionTimestamp"),
        samples.one_of(
            "status_phase",
            "phase",
            "status.phase",
            ("Pending", "Succeeded", "Failed", "Unknown", "Running"),
        ),
        samples.one_of(
            "status_qos_class",
            "qos_class",
            "status.qosClass",
            ("BestEffort", "Burstable", "Guaranteed"),
        ),
        samples.condition("status_ready", "Ready"),
        samples.condition("status_scheduled", "PodScheduled"),
        StateFamily("status_reason", "1 for the reasons in a pod's status.", _reasons),
        StateFamily("status_unschedulable", "1 if a pod could not be scheduled.", _unschedulable),
        StateFamily(
            "spec_volumes_persistentvolumeclaims_info", "Always 1, for each claim.", _claims
        ),
        StateFamily("container_info", "Always 1. The labels name the image.", _container_info),
        _resources("requests"),
        _resources("limits"),
        *_container_families("container", "status.containerStatuses"),
        *_container_families("init_container", "status.initContainerStatuses"),
    ),
    has_uid=True,
)
