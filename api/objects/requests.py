"""A pod's total resource requests and limits, as the scheduler and the node agent count them.

Containers run together, and init containers run one at a time before them. A pod therefore needs
the larger of the containers' sum and the largest init container, plus `spec.overhead`. A sidecar
keeps running alongside the later init containers and the containers. Pod-level resources
(`spec.resources`) override the containers' total. Source: PodRequests in component-helpers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from holdfast.api.values import quantity
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from fractions import Fraction

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.meta.v1 import meta_pb2 as meta

CPU, MEMORY, STORAGE, PODS = "cpu", "memory", "ephemeral-storage", "pods"
Side: TypeAlias = Literal["requests", "limits"]
"""Which half of a ResourceRequirements to read."""


def amount(resource: str, text: str) -> int:
    """Convert a quantity to an integer: millicores for CPU, and whole units otherwise.

    The value is rounded up. Raises `quantity.QuantityError`.
    """
    return quantity.to_milli(text) if resource == CPU else quantity.to_int(text)


def amounts(values: Mapping[str, meta.Quantity]) -> dict[str, int]:
    """Convert a resource list, such as a node's capacity, to integers as `amount` does."""
    return {resource: amount(resource, value.string) for resource, value in values.items()}


def format_amount(resource: str, count: int) -> str:
    """Format an amount as a quantity: "250m" for 250 millicores, or "1Mi" for 1048576 bytes."""
    if resource == CPU:
        return quantity.canonical(f"{count}m")
    kibi, rest = divmod(count, 1024)
    return quantity.canonical(str(count) if rest else f"{kibi}Ki")


def of_pod(pod: core.Pod) -> dict[str, int]:
    """Return a pod's requests in millicores and bytes, with `pods` set to 1.

    CPU and memory are always present, and other resources only if requested. Defaulting has already
    copied limits to missing requests.
    """
    total = {CPU: 0, MEMORY: 0, **total_of(pod.spec, "requests")}
    total[PODS] = 1
    return total


def reserved(pod: core.Pod) -> dict[str, int]:
    """Return the resources that a bound pod occupies on its node, in the form of `of_pod`."""
    return {CPU: 0, MEMORY: 0, **effective_total(pod, "requests"), PODS: 1}


def effective_total(pod: core.Pod, side: Side) -> dict[str, int]:
    """Return a pod's total requests or limits, allowing for a resize in progress.

    During a resize, the larger of the desired and the allocated amount counts. Source: PodRequests
    and PodLimits with UseStatusResources.
    """
    all_statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    reported = {status.name: status for status in all_statuses if status.HasField("resources")}
    pod_level = pod.spec.HasField("resources") and pod.status.HasField("resources")
    if not reported and not pod_level:
        return total_of(pod.spec, side)
    infeasible = any(condition.reason == "Infeasible" for condition in pod.status.conditions)
    copy = type(pod)(spec=pod.spec)
    for container in (*copy.spec.initContainers, *copy.spec.containers):
        status = reported.get(container.name)
        if status is not None:
            _set_effective(container.resources, status, side, infeasible=infeasible)
    if pod_level:
        _set_effective(copy.spec.resources, pod.status, side, infeasible=infeasible)
    return total_of(copy.spec, side)


def _set_effective(
    requirements: core.ResourceRequirements,
    status: core.ContainerStatus | core.PodStatus,
    section: Side,
    *,
    infeasible: bool,
) -> None:
    """Replace requests or limits with the effective ones: the highest of spec and status.

    If the resize is `infeasible`, the values that the status reports replace those of the spec.
    """
    quantities: Any = getattr(requirements, section)
    highest = {} if infeasible else amounts(quantities)
    reported = [getattr(status.resources, section)]
    if section == "requests":
        reported.append(status.allocatedResources)
    for table in reported:
        for resource, count in amounts(table).items():
            highest[resource] = max(count, highest.get(resource, 0))
    for resource, count in highest.items():
        quantities.get_or_create(resource).string = format_amount(resource, count)


def is_sidecar(container: core.Container) -> bool:
    """Return whether an init container is a sidecar, which keeps running."""
    return container.restartPolicy == "Always"


def peak(containers: int, inits: Iterable[tuple[bool, int]]) -> int:
    """Return a pod's peak use of one resource.

    `containers` is the sum over its containers. `inits` gives, for each init container in order,
    whether it is a sidecar and its amount.
    """
    sidecars_total = highest = 0
    for sidecar, init_amount in inits:
        highest = max(highest, sidecars_total + init_amount)
        if sidecar:
            sidecars_total += init_amount
    return max(highest, sidecars_total + containers)


def total_of(spec: core.PodSpec, side: Side) -> dict[str, int]:
    """Return a pod's total requests or limits, including `spec.overhead`.

    For limits, overhead is added only to the resources that have a limit.
    """
    total = of_containers(spec, side)
    if spec.HasField("resources"):
        total.update(amounts(getattr(spec.resources, side)))
    for resource, value in spec.overhead.items():
        if side == "requests" or resource in total:
            total[resource] = total.get(resource, 0) + amount(resource, value.string)
    return total


def of_containers(spec: core.PodSpec, side: Side) -> dict[str, int]:
    """Return the containers' combined requests or limits, for every resource that any sets."""
    total: dict[str, int] = {}
    for container in spec.containers:
        for resource, value in getattr(container.resources, side).items():
            total[resource] = total.get(resource, 0) + amount(resource, value.string)
    if spec.initContainers:
        init_amounts = [
            (is_sidecar(item), amounts(getattr(item.resources, side)))
            for item in spec.initContainers
        ]
        for resource in {name for _, values in init_amounts for name in values}:
            inits = [(sidecar, values.get(resource, 0)) for sidecar, values in init_amounts]
            total[resource] = peak(total.get(resource, 0), inits)
    return total


def round_up(resources: Mapping[str, meta.Quantity]) -> None:
    """Round quantities up to whole thousandths in place. Invalid ones are left for validation."""
    for value in resources.values():
        text = value.string
        if text.endswith(("n", "u")) or "e-" in text:
            with suppress(quantity.QuantityError):
                value.string = quantity.round_to_milli(text)


def qos_class(pod: core.Pod) -> str:
    """Return the pod's QoS class: Guaranteed, Burstable or BestEffort.

    Guaranteed means that every container has CPU and memory limits equal to its requests, and
    BestEffort that none sets either. If pod-level resources are set, only they count. Raises
    `quantity.QuantityError`. Source: ComputePodQOS in Kubernetes.
    """
    spec = pod.spec
    has_resources, guaranteed = False, True
    pod_level = spec.HasField("resources")
    for holder in (spec,) if pod_level else (*spec.containers, *spec.initContainers):
        resources = holder.resources
        limits = _qos_amounts(resources.limits)
        requested = {
            **{k: v for k, v in limits.items() if k not in resources.requests},
            **_qos_amounts(resources.requests),
        }
        has_resources = has_resources or bool(limits or requested)
        guaranteed = guaranteed and len(limits) == len(_QOS_RESOURCES) and requested == limits
    if not has_resources:
        return "BestEffort"
    return "Guaranteed" if guaranteed else "Burstable"


_QOS_RESOURCES = (CPU, MEMORY)


def _qos_amounts(values: Mapping[str, meta.Quantity]) -> dict[str, Fraction]:
    """Return the non-zero amounts of CPU and memory."""
    quantities = {}
    for name in _QOS_RESOURCES:
        value = values.get(name)
        if value is not None and (parsed := _parse_quantity(value.string)):
            quantities[name] = parsed
    return quantities


@sized_cache(4096)
def _parse_quantity(text: str) -> Fraction:
    return quantity.parse(text)
