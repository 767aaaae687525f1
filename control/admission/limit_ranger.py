"""Enforcement of LimitRanges on new pods and claims, like Kubernetes' LimitRanger plugin.

A LimitRange's defaults are applied after the API's defaults and before validation. Its bounds are
checked afterwards.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from fractions import Fraction
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import requests
from holdfast.api.objects.pods import defaults
from holdfast.api.objects.rules.limit_ranges import CLAIM, CONTAINER, POD
from holdfast.api.values import quantity

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.meta.v1 import meta_pb2 as meta

    Table = Mapping[str, meta.Quantity]

ANNOTATION = "kubernetes.io/limit-ranger"
"""The pod annotation that lists the defaults that were applied."""
_POD_LEVEL_RESOURCES = (requests.CPU, requests.MEMORY)
"""The resources for which a pod-level value replaces the total of the containers."""


def apply_defaults(spec: core.PodSpec, ranges: Iterable[core.LimitRange]) -> str:
    """Set containers' missing limits and requests, and return the value for `ANNOTATION`, or ""."""
    defaults.set_derived_fields(spec)
    annotation = ""
    for limit_range in ranges:
        applied = [
            text
            for limit in limit_range.spec.limits
            if limit.type == CONTAINER
            for containers, label in (
                (spec.containers, "container"),
                (spec.initContainers, "init container"),
            )
            for container in containers
            for text in _default_container(container, limit, label)
        ]
        if applied:
            annotation = "LimitRanger plugin set: " + "; ".join(applied)
    return annotation


def _default_container(
    container: core.Container, limit: core.LimitRangeItem, label: str
) -> Iterator[str]:
    for section, noun, table in (
        ("requests", "request", limit.defaultRequest),
        ("limits", "limit", limit.default),
    ):
        current = getattr(container.resources, section)
        missing = [(name, value) for name, value in sorted(table.items()) if name not in current]
        for name, value in missing:
            current.get_or_create(name).CopyFrom(value)
        if missing:
            yield f"{', '.join(name for name, _ in missing)} {noun} for {label} {container.name}"


def pod_violations(pod: core.Pod, limits: core.LimitRange) -> list[str]:
    """Return a message for each way in which a pod violates a LimitRange."""
    violations: dict[str, None] = {}
    for limit in limits.spec.limits:
        if limit.type == CONTAINER:
            for container in (*pod.spec.containers, *pod.spec.initContainers):
                requirements = container.resources
                resources = _Resources(
                    _canonical_quantities(requirements.requests),
                    _canonical_quantities(requirements.limits),
                )
                violations.update(dict.fromkeys(_violations(limit, resources)))
        elif limit.type == POD:
            resources = _Resources(_pod_total(pod.spec, "requests"), _pod_total(pod.spec, "limits"))
            violations.update(dict.fromkeys(_violations(limit, resources)))
    return list(violations)


def claim_violations(claim: core.PersistentVolumeClaim, limits: core.LimitRange) -> list[str]:
    """Return a message for each way in which a claim's requests violate a LimitRange."""
    requested = _canonical_quantities(claim.spec.resources.requests)
    violations: list[str] = []
    for limit in limits.spec.limits:
        if limit.type == CLAIM:
            violations += _below_minimum(limit, _Resources(requested, {}))
            for name, maximum in sorted(_canonical_quantities(limit.max).items()):
                prefix = f"maximum {name} usage per {CLAIM} is {maximum}"
                if name not in requested:
                    violations.append(f"{prefix}.  No request is specified")
                elif _value(requested[name]) > _value(maximum):
                    violations.append(f"{prefix}, but request is {requested[name]}")
    return violations


class _Resources(NamedTuple):
    """Requests and limits, each as quantities by resource."""

    requested: Mapping[str, str]
    limited: Mapping[str, str]


def _canonical_quantities(table: Table) -> dict[str, str]:
    """Return a resource list as canonical quantity strings."""
    return {name: quantity.canonical(value.string) for name, value in table.items()}


def _value(text: str) -> Fraction:
    return quantity.parse(text)


def _pod_total(spec: core.PodSpec, section: requests.Side) -> dict[str, str]:
    """Return a pod's total requests or limits, without overhead."""
    total = requests.of_containers(spec, section)
    if spec.HasField("resources"):
        pod_level = requests.amounts(getattr(spec.resources, section))
        total.update({name: pod_level[name] for name in _POD_LEVEL_RESOURCES if name in pod_level})
    return {name: requests.format_amount(name, count) for name, count in total.items()}


def _violations(limit: core.LimitRangeItem, resources: _Resources) -> Iterator[str]:
    yield from _below_minimum(limit, resources)
    for name, maximum in sorted(_canonical_quantities(limit.max).items()):
        prefix = f"maximum {name} usage per {limit.type} is {maximum}"
        if name not in resources.limited:
            yield f"{prefix}.  No limit is specified"
        elif _value(resources.limited[name]) > _value(maximum):
            yield f"{prefix}, but limit is {resources.limited[name]}"
        elif name in resources.requested and _value(resources.requested[name]) > _value(maximum):
            yield f"{prefix}, but request is {resources.requested[name]}"
    for name, ratio in sorted(_canonical_quantities(limit.maxLimitRequestRatio).items()):
        yield from _over_ratio(limit.type, name, ratio, resources)


def _below_minimum(limit: core.LimitRangeItem, resources: _Resources) -> Iterator[str]:
    """Yield a message for each minimum of a LimitRange item that is not met."""
    for name, minimum in sorted(_canonical_quantities(limit.min).items()):
        prefix = f"minimum {name} usage per {limit.type} is {minimum}"
        if name not in resources.requested:
            yield f"{prefix}.  No request is specified"
        elif _value(resources.requested[name]) < _value(minimum):
            yield f"{prefix}, but request is {resources.requested[name]}"
        elif name in resources.limited and _value(resources.limited[name]) < _value(minimum):
            yield f"{prefix}, but limit is {resources.limited[name]}"


def _over_ratio(type_: str, name: str, max_ratio: str, resources: _Resources) -> Iterator[str]:
    """Yield a message if a resource violates its maxLimitRequestRatio, `max_ratio`."""
    prefix = f"{name} max limit to request ratio per {type_} is {max_ratio}"
    request, limit = (
        _value(amounts[name]) if name in amounts else Fraction()
        for amounts in (resources.requested, resources.limited)
    )
    if not request:
        yield f"{prefix}, but no request is specified or request is 0"
    elif not limit:
        yield f"{prefix}, but no limit is specified or limit is 0"
    elif limit / request > _value(max_ratio):
        yield f"{prefix}, but provided ratio is {float(limit / request):f}"
