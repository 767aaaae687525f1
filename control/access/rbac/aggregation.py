"""ClusterRole aggregation: a role with an aggregationRule gets the rules of the roles it selects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable

from holdfast.api import selectors
from holdfast.api.messages import copy_of
from holdfast.api.rbac.v1 import rbac_pb2 as rbac


def aggregate(role: rbac.ClusterRole, all_roles: Iterable[rbac.ClusterRole]) -> rbac.ClusterRole:
    """Return the role with its aggregated rules, without duplicates.

    `all_roles` must be sorted by name. If nothing changes, the result is `role` itself.
    """
    if not role.HasField("aggregationRule"):
        return role
    others = [other for other in all_roles if other.metadata.name != role.metadata.name]
    unique_rules: dict[bytes, rbac.PolicyRule] = {}
    for selector in role.aggregationRule.clusterRoleSelectors:
        label_selector = selectors.from_message(selector)
        for other in others:
            if label_selector.matches(other.metadata.labels):
                for rule in other.rules:
                    unique_rules.setdefault(rule.SerializeToString(deterministic=True), rule)
    if list(unique_rules.values()) == list(role.rules):
        return role
    new = copy_of(role)
    del new.rules[:]
    new.rules.extend(unique_rules.values())
    return new
