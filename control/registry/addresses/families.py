"""Decides a Service's IP family policy and families, before its cluster IPs are allocated.

This follows initIPFamilyFields in Kubernetes' pkg/registry/core/service/storage/alloc.go.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects.rules.services import (
    HEADLESS,
    PREFER_DUAL_STACK,
    REQUIRE_DUAL_STACK,
    SINGLE_STACK,
    validate_cluster_ips,
)
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import ServiceSpec
    from holdfast.api.objects.field_errors import FieldErrors

_POLICY = "spec.ipFamilyPolicy"
_LISTS = (("clusterIPs", "cluster IP", "cluster IPs"), ("ipFamilies", "IP family", "IP families"))
"""The fields with one item for each family, and their names in messages."""


def resolve(
    spec: ServiceSpec, old: ServiceSpec | None, configured: Sequence[str], errors: FieldErrors
) -> None:
    """Fill in `ipFamilyPolicy` and `ipFamilies`, and drop what a change to SingleStack releases.

    `old` is None if the Service is new or was an ExternalName. `configured` is the cluster's
    families. The spec is incomplete if `errors` has items afterwards.
    """
    # A headless Service without a selector only names addresses that are managed elsewhere, so it
    # may have any family.
    is_unmanaged = spec.clusterIP == HEADLESS and not spec.selector
    # An IPv4-only cluster does not default these Services to dual stack, because it could not
    # serve their IPv6 addresses.
    has_ipv6 = ip_families.IPV6 in configured
    if not spec.HasField("ipFamilyPolicy"):
        default = REQUIRE_DUAL_STACK if is_unmanaged and has_ipv6 else SINGLE_STACK
        spec.ipFamilyPolicy = (old.ipFamilyPolicy if old is not None else "") or default
    validate_cluster_ips(spec, errors)
    if errors or (old is not None and _is_same_preference(spec, old)):
        return
    _apply_policy(spec, old, errors)
    _infer_from_addresses(spec, configured, errors)
    if not errors and not is_unmanaged:
        _check_configured(spec, configured, errors)
    if not spec.ipFamilies:
        spec.ipFamilies.append(configured[0])
    can_have_both = has_ipv6 if is_unmanaged else len(configured) == 2
    wants_both = spec.ipFamilyPolicy == REQUIRE_DUAL_STACK or (
        spec.ipFamilyPolicy == PREFER_DUAL_STACK and can_have_both
    )
    if wants_both and len(spec.ipFamilies) == 1:
        spec.ipFamilies.append(ip_families.other(spec.ipFamilies[0]))


def _is_same_preference(spec: ServiceSpec, old: ServiceSpec) -> bool:
    """Return whether a PreferDualStack Service is updated without a change to its addressing."""
    return (
        spec.ipFamilyPolicy == old.ipFamilyPolicy == PREFER_DUAL_STACK
        and spec.type == old.type
        and spec.clusterIPs == old.clusterIPs
        and spec.ipFamilies == old.ipFamilies
    )


def _apply_policy(spec: ServiceSpec, old: ServiceSpec | None, errors: FieldErrors) -> None:
    """Drop the unchanged secondary IP and family for SingleStack, or report a policy conflict."""
    policy = spec.ipFamilyPolicy
    for field, singular, plural in _LISTS:
        items, before = getattr(spec, field), [] if old is None else list(getattr(old, field))
        if policy != SINGLE_STACK:
            if 0 < len(items) < len(before):
                detail = f"must be 'SingleStack' to release the secondary {singular}"
                errors.invalid(_POLICY, policy, detail)
        elif list(items) == before:
            del items[1:]
        elif len(items) == 2:
            detail = (
                f"must be 'RequireDualStack' or 'PreferDualStack' when multiple {plural} are "
                "specified"
            )
            errors.invalid(_POLICY, policy, detail)


def _infer_from_addresses(
    spec: ServiceSpec, configured: Sequence[str], errors: FieldErrors
) -> None:
    for index, address in enumerate(spec.clusterIPs):
        if address == HEADLESS or index < len(spec.ipFamilies):
            continue
        family = ip_families.family_of(address)
        if family in configured:
            spec.ipFamilies.append(family)
        else:
            detail = f"{family} is not configured on this cluster"
            errors.invalid(f"spec.clusterIPs[{index}]", list(spec.clusterIPs), detail)


def _check_configured(spec: ServiceSpec, configured: Sequence[str], errors: FieldErrors) -> None:
    if spec.ipFamilyPolicy == REQUIRE_DUAL_STACK and len(configured) < 2:
        detail = "this cluster is not configured for dual-stack services"
        errors.invalid(_POLICY, spec.ipFamilyPolicy, detail)
    for index, family in enumerate(spec.ipFamilies):
        if family not in configured:
            errors.invalid(f"spec.ipFamilies[{index}]", family, "not configured on this cluster")
