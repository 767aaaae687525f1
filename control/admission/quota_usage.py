"""The quota usage of an object, in millicores for CPU and whole units for everything else.

Source: the evaluators in Kubernetes' pkg/quota/v1/evaluator/core.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects import readiness, requests
from holdfast.api.objects.pods.resources import QUOTA_PREFIX, is_extended
from holdfast.api.objects.quotas import names
from holdfast.api.values import quantity
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

Amounts = Mapping[str, int]
"""Amounts by quota resource name."""
EVENTS = ("events", "events.events.k8s.io")
"""Resources that quotas never count."""
_ALL_DEVICES = 32
"""The charge for a request for all devices: the most that one claim can be allocated."""
_STORAGE = "storage"
_BYTE_RESOURCES = ("memory", "ephemeral-storage", _STORAGE)


class QuotaUsage(NamedTuple):
    """The quota usage of one object, which may drop at a known time."""

    amounts: Amounts
    until: float = math.inf
    """The time, in Unix seconds, until which `amounts` applies."""
    after: Amounts = MappingProxyType({})
    """The usage from then on."""


def usage_of(resource: str, message: Any) -> QuotaUsage:
    """Return an object's quota usage. Raises `quantity.QuantityError`."""
    if resource == "pods":
        return _of_pod(message)
    amounts = {names.COUNT + resource: 1}
    if resource in names.COUNTED:
        amounts[resource] = 1
    if resource == "services":
        amounts |= _of_service(message.spec)
    elif resource == names.CLAIMS:
        amounts |= _of_claim(message)
    elif resource == names.DEVICE_CLAIMS:
        amounts |= _of_devices(message)
    return QuotaUsage(amounts)


def _of_pod(pod: core.Pod) -> QuotaUsage:
    """Return a pod's usage. A finished pod counts only towards `count/pods`.

    A pod that is stuck terminating also counts only towards `count/pods`, starting one grace period
    after its deletionTimestamp (two grace periods after its deletion was requested).
    """
    object_count = {names.COUNT + "pods": 1}
    if readiness.pod_finished(pod):
        return QuotaUsage(object_count)
    amounts = {**object_count, "pods": 1}
    for name, count in requests.effective_total(pod, "requests").items():
        if name in names.COMPUTED or names.is_huge(name):  # CPU, memory, disk or huge pages
            amounts[name] = count
            amounts[QUOTA_PREFIX + name] = count
        elif is_extended(name):
            amounts[QUOTA_PREFIX + name] = count
    for name, count in requests.effective_total(pod, "limits").items():
        if name in names.COMPUTED:
            amounts[names.LIMITS_PREFIX + name] = count
    meta = pod.metadata
    if not meta.HasField("deletionTimestamp"):
        return QuotaUsage(amounts)
    until = meta.deletionTimestamp.seconds + meta.deletionGracePeriodSeconds
    return QuotaUsage(amounts, until, object_count)


def _of_service(spec: core.ServiceSpec) -> Amounts:
    is_load_balancer = spec.type == "LoadBalancer"
    is_explicit = spec.HasField("allocateLoadBalancerNodePorts")
    ports = 0
    if is_load_balancer and is_explicit and not spec.allocateLoadBalancerNodePorts:
        ports = sum(1 for port in spec.ports if port.nodePort)
    elif is_load_balancer or spec.type == "NodePort":
        ports = len(spec.ports)
    return {names.NODE_PORTS: ports, names.LOAD_BALANCERS: int(is_load_balancer)}


def _of_claim(claim: core.PersistentVolumeClaim) -> Amounts:
    amounts = {}
    wanted = claim.spec.resources.requests.get(_STORAGE)
    if wanted is not None:
        allocated = claim.status.allocatedResources.get(_STORAGE)
        texts = [wanted.string, *([] if allocated is None else [allocated.string])]
        amounts[names.CLAIMED] = max(map(quantity.to_int, texts))  # "requests.storage"
    storage_class = class_of(claim)
    if storage_class:
        base_usage = {names.CLAIMS: 1, **amounts}
        amounts |= {
            storage_class + names.OF_CLASS + resource: count
            for resource, count in base_usage.items()
        }
    return amounts


def _of_devices(claim: Any) -> Amounts:
    """Return a ResourceClaim's usage.

    A request with `firstAvailable` alternatives is charged the largest count for each device class.
    """
    amounts: Counter[str] = Counter()
    for request in claim.spec.devices.requests:
        max_counts: Counter[str] = Counter()
        for subrequest in request.firstAvailable or [request.exactly]:
            max_counts |= Counter(
                {subrequest.deviceClassName + names.OF_DEVICES: subrequest.count or _ALL_DEVICES}
            )
        amounts += max_counts
    return amounts


def missing_resources(pod: core.Pod, limited_resources: Collection[str]) -> str:
    """Return the requests and limits that a quota requires and containers omit, or "".

    `limited_resources` holds the resource names that the quota limits. The result has the form
    "limits.cpu for: a,b; memory for: b". Pod-level resources satisfy the requirement.
    """
    # `NEEDED` has the CPU and memory names that every container must set if a quota limits them.
    needed = sorted(names.NEEDED.intersection(limited_resources))
    pod_level = pod.spec.resources
    if not needed or pod_level.requests or pod_level.limits:
        return ""
    missing: dict[str, list[str]] = {}
    for container in (*pod.spec.containers, *pod.spec.initContainers):
        for name in needed:
            is_limit = name.startswith(names.LIMITS_PREFIX)
            table = container.resources.limits if is_limit else container.resources.requests
            if name.rpartition(".")[2] not in table:
                missing.setdefault(name, []).append(container.name)
    return "; ".join(
        f"{name} for: {','.join(sorted(container_names))}"
        for name, container_names in sorted(missing.items())
    )


@sized_cache(1024)
def _base(name: str) -> str:
    """Return the underlying resource of a quota name: "cpu" for "limits.cpu"."""
    last = name.rpartition("/")[2]
    return last.removeprefix(QUOTA_PREFIX).removeprefix(names.LIMITS_PREFIX)


def hard_limit(name: str, text: str) -> int:
    """Convert a quota's hard limit to an integer, rounding down.

    Raises `quantity.QuantityError`.
    """
    value = quantity.parse(text)
    return math.floor(value * 1000 if _base(name) == requests.CPU else value)


@sized_cache(4096)
def format_amount(name: str, count: int) -> str:
    """Format an amount as a quantity, such as "1500m" for CPU or "2Ki" for 2048 bytes of memory."""
    base = _base(name)
    if base == requests.CPU or base in _BYTE_RESOURCES or names.is_huge(name):
        return requests.format_amount(base, count)
    return quantity.canonical(str(count))
