"""Tests that remembered RBAC decisions are those that would be made anew."""

from __future__ import annotations

from itertools import product
from pathlib import Path

from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.objects.rbac_subjects import BINDINGS, CLUSTER_BINDINGS, CLUSTER_ROLES, ROLES
from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.control.access import authorize
from holdfast.control.access.rbac_cache import CachingAuthorizer
from holdfast.control.cache import Cache
from tests.support.registry import registry_lab

REQUESTS = list(
    product(
        (Identity("jane", ("devs",)), Identity("jane"), Identity("joe", ("devs",))),
        ("get", "delete"),
        ("pods", "secrets", "namespaces"),
        ("default", ""),
        ("", "default", "other"),
        ("", "status"),
    )
)
RULES = [
    rbac.PolicyRule(verbs=["get"], apiGroups=[""], resources=["pods", "namespaces"]),
    rbac.PolicyRule(verbs=["*"], apiGroups=[""], resources=["secrets"], resourceNames=["default"]),
]


def count_allowed(authorizer: CachingAuthorizer, cache: Cache) -> int:
    """Check every request twice against `authorize`, and return how many are allowed."""
    allowed = 0
    for request in REQUESTS * 2:
        identity, verb, resource, namespace, name, subresource = request
        expected = actual = ""
        try:
            details = {"namespace": namespace, "name": name, "subresource": subresource}
            authorize(identity, verb, resource, view=cache, **details)
            allowed += 1
        except ApiError as error:
            expected = error.message
        try:
            authorizer.authorize(*request)
        except ApiError as error:
            actual = error.message
        assert actual == expected, request
    return allowed


async def test_decisions_follow_every_change_of_roles_and_bindings(tmp_path: Path) -> None:
    async with registry_lab(tmp_path) as env:
        authorizer = CachingAuthorizer(env.cache)
        for roles, role_type, bindings, binding_type, namespace in (
            (ROLES, rbac.Role, BINDINGS, rbac.RoleBinding, "default"),
            (CLUSTER_ROLES, rbac.ClusterRole, CLUSTER_BINDINGS, rbac.ClusterRoleBinding, ""),
        ):
            metadata = {"name": "reader", "namespace": namespace}
            role = role_type(metadata=metadata, rules=RULES)
            binding = binding_type(
                metadata=metadata,
                roleRef={"kind": role_type.DESCRIPTOR.name, "name": "reader"},
                subjects=[{"kind": "Group", "name": "devs"}],
            )
            await env.create(bindings, binding)
            for removed in (roles, bindings):
                await env.create(roles, role)
                assert count_allowed(authorizer, env.cache) > 0
                await env.delete(removed, "reader", namespace)
                assert count_allowed(authorizer, env.cache) == 0
