"""Defaulting and validation of RBAC roles and bindings.

Source: Kubernetes' pkg/apis/rbac/validation.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import labels
from holdfast.api.objects.rbac_subjects import GROUP
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.rbac.v1 import rbac_pb2 as rbac

    Binding = rbac.RoleBinding | rbac.ClusterRoleBinding

ACCOUNT = "ServiceAccount"
KINDS = (ACCOUNT, "User", "Group")
"""The kinds of subjects that a binding can have."""


def validate_role(role: rbac.Role, errors: FieldErrors) -> None:
    """Validate a Role's rules."""
    for index, rule in enumerate(role.rules):
        _validate_rule(rule, f"rules[{index}]", errors, namespaced=True)


def validate_cluster_role(role: rbac.ClusterRole, errors: FieldErrors) -> None:
    """Validate a ClusterRole's rules and its aggregation rule."""
    for index, rule in enumerate(role.rules):
        _validate_rule(rule, f"rules[{index}]", errors, namespaced=False)
    if not role.HasField("aggregationRule"):
        return
    path = "aggregationRule.clusterRoleSelectors"
    if not role.aggregationRule.clusterRoleSelectors:
        message = "at least one clusterRoleSelector required if aggregationRule is non-nil"
        errors.required(path, message)
    for index, selector in enumerate(role.aggregationRule.clusterRoleSelectors):
        labels.validate_selector(selector, f"{path}[{index}]", errors)


def _validate_rule(
    rule: rbac.PolicyRule, path: str, errors: FieldErrors, *, namespaced: bool
) -> None:
    if not rule.verbs:
        errors.required(f"{path}.verbs", "verbs must contain at least one value")
    if rule.nonResourceURLs:
        urls_path, urls = f"{path}.nonResourceURLs", list(rule.nonResourceURLs)
        if namespaced:
            errors.invalid(urls_path, urls, "namespaced rules cannot apply to non-resource URLs")
        if rule.apiGroups or rule.resources or rule.resourceNames:
            message = "rules cannot apply to both regular resources and non-resource URLs"
            errors.invalid(urls_path, urls, message)
        return
    if not rule.apiGroups:
        errors.required(f"{path}.apiGroups", "resource rules must supply at least one api group")
    if not rule.resources:
        errors.required(f"{path}.resources", "resource rules must supply at least one resource")


def default_binding(binding: Binding) -> None:
    """Default the API group of a binding's roleRef, users and groups."""
    if not binding.roleRef.apiGroup:
        binding.roleRef.apiGroup = GROUP
    for subject in binding.subjects:
        if not subject.apiGroup and subject.kind in ("User", "Group"):
            subject.apiGroup = GROUP


def validate_binding(binding: rbac.RoleBinding, errors: FieldErrors) -> None:
    """Validate a RoleBinding, which may refer to a Role or a ClusterRole."""
    _validate_binding(binding, ("Role", "ClusterRole"), errors, namespaced=True)


def validate_cluster_binding(binding: rbac.ClusterRoleBinding, errors: FieldErrors) -> None:
    """Validate a ClusterRoleBinding, which must refer to a ClusterRole."""
    _validate_binding(binding, ("ClusterRole",), errors, namespaced=False)


def _validate_binding(
    binding: Binding, kinds: Sequence[str], errors: FieldErrors, *, namespaced: bool
) -> None:
    role = binding.roleRef
    if role.apiGroup != GROUP:
        errors.unsupported("roleRef.apiGroup", role.apiGroup, (GROUP,))
    errors.among("roleRef.kind", role.kind, kinds)
    errors.name("roleRef.name", role.name, names.path_segment(role.name))
    for index, subject in enumerate(binding.subjects):
        _validate_subject(subject, f"subjects[{index}]", errors, namespaced=namespaced)


def _validate_subject(
    subject: rbac.Subject, path: str, errors: FieldErrors, *, namespaced: bool
) -> None:
    if not subject.name:
        errors.required(f"{path}.name")
    if subject.kind not in KINDS:
        errors.unsupported(f"{path}.kind", subject.kind, KINDS)
    elif subject.kind != ACCOUNT:
        if subject.apiGroup != GROUP:
            errors.unsupported(f"{path}.apiGroup", subject.apiGroup, (GROUP,))
    else:
        if subject.name:
            errors.rule(f"{path}.name", subject.name, names.subdomain(subject.name))
        if subject.apiGroup:
            errors.unsupported(f"{path}.apiGroup", subject.apiGroup, ("",))
        if not namespaced and not subject.namespace:
            errors.required(f"{path}.namespace")


def validate_binding_update(old: Binding, new: Binding, errors: FieldErrors) -> None:
    """Reject a change of roleRef, which would give the existing subjects a different role."""
    if old.roleRef != new.roleRef:
        errors.invalid("roleRef", new.roleRef.name, "cannot change roleRef")
