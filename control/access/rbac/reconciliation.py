"""Reconcile the default RBAC roles and bindings, as kube-apiserver does at startup.

Missing rules, subjects, labels and annotations are added. Anything that a user added is kept.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.messages import copy_of
from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.control.access.rbac.defaults import AUTOUPDATE
from holdfast.control.access.rbac.escalation import missing_permissions
from holdfast.control.access.rbac.rules import parse_rule

_ROLES = (rbac.ClusterRole, rbac.Role)


def needs_recreation(existing: Any, desired: Any) -> bool:
    """Return whether a binding must be recreated, because its immutable roleRef differs."""
    return not _is_opted_out(existing) and _role_of(existing) != _role_of(desired)


def _role_of(message: Any) -> Any:
    return None if isinstance(message, _ROLES) else message.roleRef


def _is_opted_out(existing: Any) -> bool:
    """Return whether a user has opted the object out of reconciliation."""
    return bool(existing.metadata.annotations.get(AUTOUPDATE) == "false")


def reconcile_default(existing: Any, desired: Any) -> Any:
    """Return the reconciled role or binding, or None if it needs no update or has opted out."""
    if _is_opted_out(existing):
        return None
    new = copy_of(existing)
    for key, value in desired.metadata.labels.items():
        if key not in new.metadata.labels:
            new.metadata.labels[key] = value
    for key, value in desired.metadata.annotations.items():
        if key not in new.metadata.annotations:
            new.metadata.annotations[key] = value
    if isinstance(existing, _ROLES):
        _complete_role(new, desired)
    else:
        new.subjects.extend(
            subject for subject in desired.subjects if subject not in existing.subjects
        )
    return None if new == existing else new


def _complete_role(new: Any, desired: Any) -> None:
    if isinstance(desired, rbac.Role) or not desired.HasField("aggregationRule"):
        if isinstance(new, rbac.ClusterRole):
            new.ClearField("aggregationRule")
        granted = [parse_rule(rule) for rule in new.rules]
        new.rules.extend(
            rule
            for rule in desired.rules
            if rule not in new.rules and missing_permissions(granted, [parse_rule(rule)])
        )
        return
    selectors = new.aggregationRule.clusterRoleSelectors
    selectors.extend(
        selector
        for selector in desired.aggregationRule.clusterRoleSelectors
        if selector not in selectors
    )
