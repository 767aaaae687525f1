"""Tests for the rights of the built-in roles on Gateway API objects."""

from __future__ import annotations

import pytest

from holdfast.api.features.gateway.gateway import GATEWAY_CLASSES, GROUP
from holdfast.control.access.rbac import defaults
from holdfast.control.features.gateway.controllers.gateway_api.objects import KIND_NAMES

NAMESPACED = {resource.partition(".")[0] for resource in KIND_NAMES if resource != GATEWAY_CLASSES}


@pytest.mark.parametrize(
    ("name", "writable"), [("view", set()), ("edit", NAMESPACED), ("admin", NAMESPACED)]
)
def test_built_in_roles_cover_the_namespaced_kinds(name: str, writable: set[str]) -> None:
    [role] = [role for role in defaults.cluster_roles() if role.metadata.name == name]

    def resources(verb: str) -> set[str]:
        rules = [rule for rule in role.rules if GROUP in rule.apiGroups and verb in rule.verbs]
        return {resource for rule in rules for resource in rule.resources}

    assert resources("list") >= NAMESPACED
    assert resources("update") == writable
