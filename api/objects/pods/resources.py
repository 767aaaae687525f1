"""Validation of container and pod-level resources, and of resourceFieldRefs.

Only cpu, memory and ephemeral-storage can be overcommitted. For other resources, the request must
equal the limit. Source: the validation of ResourceRequirements in Kubernetes' pkg/apis/core.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects import requests
from holdfast.api.values import names, quantity
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from fractions import Fraction

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.meta.v1 import meta_pb2 as meta
    from holdfast.api.objects.field_errors import FieldErrors

STANDARD = ("cpu", "memory", "ephemeral-storage")
HUGE_PAGES = "hugepages-"
"""The prefix of huge page resources. The page size follows, as in "hugepages-2Mi"."""
HUGE_MEDIUM = "HugePages"
"""The emptyDir medium for huge pages. A page size may follow, as in "HugePages-2Mi"."""
NATIVE_DOMAIN = "kubernetes.io/"
QUOTA_PREFIX = "requests."
"""The prefix that a ResourceQuota adds to a resource name to limit its requests."""
POD_LEVEL = (requests.CPU, HUGE_PAGES, requests.MEMORY)
"""The resources that may be set at pod level. `HUGE_PAGES` stands for every page size."""

_SIDES = ("limits.", "requests.")
_REFERENCE_RESOURCES = tuple(side + resource for side in _SIDES for resource in STANDARD)
_HUGE_PAGE_REFERENCE_PREFIXES = tuple(side + HUGE_PAGES for side in _SIDES)
_BYTE_DIVISORS = ("1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei")
_CPU_DIVISORS = ("1m", "1")


@sized_cache(4096)
def _parse(text: str) -> tuple[Fraction | None, str]:
    """Return a non-negative quantity's value and "", or None and the error."""
    try:
        value = quantity.parse(text)
    except quantity.QuantityError as error:
        return None, str(error)
    return (None, "must be greater than or equal to 0") if value < 0 else (value, "")


def parse_quantity(text: str, path: str, errors: FieldErrors) -> Fraction | None:
    """Return a non-negative quantity's value, or report the error and return None."""
    value, violated_rule = _parse(text)
    if violated_rule:
        errors.invalid(path, text, violated_rule)
    return value


@sized_cache(4096)
def _compare(request: str, limit: str) -> int:
    """Return 1, -1 or 0 if the request is above, below or equal to the limit.

    An invalid quantity gives 0, because it is reported elsewhere.
    """
    value, maximum = _parse(request)[0], _parse(limit)[0]
    if value is None or maximum is None or value == maximum:
        return 0
    return 1 if value > maximum else -1


@sized_cache(1024)
def is_extended(name: str) -> bool:
    """Return whether this is an extended resource, such as "example.com/gpu"."""
    return "/" in name and NATIVE_DOMAIN not in name


@sized_cache(1024)
def is_overcommittable(name: str) -> bool:
    """Return whether the resource can be overcommitted."""
    return not is_extended(name) and not name.startswith(HUGE_PAGES)


def validate(resources: core.ResourceRequirements, path: str, errors: FieldErrors) -> None:
    """Validate a container's requests and limits."""
    limits = {name: limit.string for name, limit in resources.limits.items()}
    for name, text in limits.items():
        _validate_resource(name, text, f"{path}.limits[{name}]", errors)
    for name, request in resources.requests.items():
        limit_text = limits.get(name)
        if limit_text == request.string:
            continue
        field_path = f"{path}.requests[{name}]"
        _validate_resource(name, request.string, field_path, errors)
        can_overcommit = is_overcommittable(name)
        if limit_text is None:
            if not can_overcommit:
                detail = "Limit must be set for non overcommitable resources"
                errors.required(f"{path}.limits", detail)
            continue
        difference = _compare(request.string, limit_text)
        if difference and not can_overcommit:
            detail = f"must be equal to {name} limit of {limit_text}"
            errors.invalid(f"{path}.requests", request.string, detail)
        elif difference > 0:
            detail = f"must be less than or equal to {name} limit of {limit_text}"
            errors.invalid(field_path, request.string, detail)
    _require_cpu_or_memory_with_huge_pages(resources, path, errors)


def validate_pod_level(spec: core.PodSpec, path: str, errors: FieldErrors) -> None:
    """Validate pod-level resources. Source: validatePodResources.

    They must cover the sum of the containers' requests, and each container's limit.
    """
    pod_level = spec.resources
    validate(pod_level, path, errors)
    for section in ("limits", "requests"):
        for name in getattr(pod_level, section):
            if not is_pod_level(name) and not name_error(name):
                errors.unsupported(f"{path}.{section}[{name}]", name, POD_LEVEL)
    try:
        _check_covers_containers(spec, "requests", path, errors)
        _check_covers_containers(spec, "limits", path, errors)
    except quantity.QuantityError:
        return  # reported with the container
    for index, container in enumerate(spec.containers):
        for name, limit in container.resources.limits.items():
            pod_limit = pod_level.limits.get(name)
            if pod_limit is not None and _compare(limit.string, pod_limit.string) > 0:
                detail = f"must be less than or equal to pod limits of {pod_limit.string}"
                errors.invalid(f"{path}.containers[{index}][{name}].limits", limit.string, detail)


def _check_covers_containers(
    spec: core.PodSpec, section: requests.Side, path: str, errors: FieldErrors
) -> None:
    """Check that pod-level values cover the containers' sum. For limits, check only huge pages."""
    table = getattr(spec.resources, section)
    for name, total in requests.of_containers(spec, section).items():
        pod_amount = table.get(name)
        if pod_amount is None or (section == "limits" and not name.startswith(HUGE_PAGES)):
            continue
        if total > requests.amount(name, pod_amount.string):
            text = requests.format_amount(name, total)
            detail = f"must be greater than or equal to aggregate container {section} of {text}"
            errors.invalid(f"{path}.{section}[{name}]", pod_amount.string, detail)


@sized_cache(1024)
def is_pod_level(name: str) -> bool:
    """Return whether the resource may be set at pod level."""
    return name in (requests.CPU, requests.MEMORY) or name.startswith(HUGE_PAGES)


def _validate_resource(name: str, text: str, path: str, errors: FieldErrors) -> None:
    """Validate the name and quantity of one request or limit."""
    if violated_rule := name_error(name):
        errors.invalid(path, name, violated_rule)
    value = parse_quantity(text, path, errors)
    if value is None:
        return
    if is_extended(name) and value.denominator != 1:
        errors.invalid(path, text, "must be an integer")
    elif name.startswith(HUGE_PAGES):
        page_bytes = _parse(name.removeprefix(HUGE_PAGES))[0]
        if not page_bytes or value % page_bytes:
            errors.invalid(path, text, f"{text} is not positive integer multiple of {name}")


@sized_cache(1024)
def name_error(name: str) -> str:
    """Return why a container's resource name is invalid, or ""."""
    if name in STANDARD:
        return ""
    if violated_rule := names.qualified(name):
        return violated_rule
    if "/" not in name:
        if name.startswith(HUGE_PAGES):
            return ""
        return "must be a standard resource type or fully qualified"
    if is_extended(name) and (
        name.startswith(QUOTA_PREFIX) or names.qualified(QUOTA_PREFIX + name)
    ):
        return "doesn't follow extended resource name standard"
    return ""


def _require_cpu_or_memory_with_huge_pages(
    resources: core.ResourceRequirements, path: str, errors: FieldErrors
) -> None:
    resource_names = {*resources.limits, *resources.requests}
    if any(name.startswith(HUGE_PAGES) for name in resource_names) and not resource_names & {
        "cpu",
        "memory",
    }:
        errors.forbidden(path, "HugePages require cpu or memory")


def validate_resource_field_ref(
    item: core.ResourceFieldSelector, path: str, errors: FieldErrors
) -> None:
    """Validate a resourceFieldRef."""
    is_huge_pages = item.resource.startswith(_HUGE_PAGE_REFERENCE_PREFIXES)
    if not is_huge_pages:
        errors.one_of(f"{path}.resource", item.resource, _REFERENCE_RESOURCES)
    text = item.divisor.string
    if not text or parse_quantity(text, f"{path}.divisor", errors) in (None, 0):
        return
    divisors = _CPU_DIVISORS if item.resource.endswith(".cpu") else _BYTE_DIVISORS
    if quantity.canonical(text) not in divisors and (
        is_huge_pages or item.resource in _REFERENCE_RESOURCES
    ):
        detail = f"only the divisors {', '.join(divisors)} are supported for this resource"
        errors.invalid(f"{path}.divisor", item.resource, detail)


def validate_overhead(
    overhead: Mapping[str, meta.Quantity], path: str, errors: FieldErrors
) -> None:
    """Validate each resource name and quantity. As in Kubernetes, error paths end in `limits`."""
    for name, value in overhead.items():
        errors.rule(f"{path}.limits", name, names.qualified(name))
        parse_quantity(value.string, f"{path}.limits[{name}]", errors)
