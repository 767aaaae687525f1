"""Applies a new pod's PriorityClass and RuntimeClass to its spec.

This is the work of Kubernetes' Priority and RuntimeClass admission plugins.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.rules.classes import PREEMPT
from holdfast.control.registry.drafts import RegistryView

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

PRIORITIES = "priorityclasses.scheduling.k8s.io"
RUNTIMES = "runtimeclasses.node.k8s.io"


def admit(pod: core.Pod, view: RegistryView) -> None:
    """Set a new pod's priority, overhead and scheduling constraints from its classes.

    Raises ApiError Forbidden if a class does not exist, or if the pod contradicts it.
    """
    _apply_priority_class(pod, view)
    _apply_runtime_class(pod, view)


def _forbidden(pod: core.Pod, detail: str) -> ApiError:
    name = pod.metadata.name
    message = f'pods "{name}" is forbidden: {detail}'
    return ApiError(Reason.FORBIDDEN, message, kind="Pod", name=name)


def _apply_priority_class(pod: core.Pod, view: RegistryView) -> None:
    spec, name = pod.spec, pod.spec.priorityClassName
    if name:
        entry = view.get(PRIORITIES, "", name)
        if entry is None:
            raise _forbidden(pod, f"no PriorityClass with name {name} was found")
        priority_class = entry.message
    else:
        defaults = (item.message for item in view.list(PRIORITIES) if item.message.globalDefault)
        priority_class = min(defaults, key=lambda item: int(item.value), default=None)
    value = priority_class.value if priority_class is not None else 0
    policy = priority_class.preemptionPolicy if priority_class is not None else PREEMPT
    if spec.HasField("priority") and spec.priority != value:
        raise _forbidden(
            pod,
            f"spec.priority is {spec.priority}, but its priority class gives it"
            f" {value}: leave it out",
        )
    if spec.HasField("preemptionPolicy") and spec.preemptionPolicy != policy:
        raise _forbidden(
            pod,
            f"spec.preemptionPolicy is {spec.preemptionPolicy}, but its priority"
            f" class gives it {policy}: leave it out",
        )
    spec.priority, spec.preemptionPolicy = value, policy
    if priority_class is not None:
        spec.priorityClassName = priority_class.metadata.name


def _apply_runtime_class(pod: core.Pod, view: RegistryView) -> None:
    spec = pod.spec
    entry = view.get(RUNTIMES, "", spec.runtimeClassName) if spec.runtimeClassName else None
    if spec.runtimeClassName and entry is None:
        raise _forbidden(pod, f'RuntimeClass "{spec.runtimeClassName}" not found')
    runtime_class = entry.message if entry is not None else None
    class_overhead = runtime_class.overhead.podFixed if runtime_class is not None else {}
    if spec.overhead and dict(spec.overhead) != dict(class_overhead):
        raise _forbidden(pod, "spec.overhead does not match its RuntimeClass: leave it out")
    if runtime_class is None:
        return
    for name, value in class_overhead.items():
        spec.overhead.get_or_create(name).CopyFrom(value)
    for key, value in runtime_class.scheduling.nodeSelector.items():
        if spec.nodeSelector.get(key, value) != value:
            raise _forbidden(
                pod,
                f"its RuntimeClass needs nodes with {key}={value}, but its own"
                f" nodeSelector says {spec.nodeSelector.get(key)}",
            )
        spec.nodeSelector[key] = value
    for toleration in runtime_class.scheduling.tolerations:
        if toleration not in spec.tolerations:
            spec.tolerations.append(toleration)
