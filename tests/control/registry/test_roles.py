"""Tests for RBAC escalation prevention: users cannot grant permissions that they do not hold.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity, with_authenticated_group
from holdfast.api.objects.rbac_subjects import BINDINGS, CLUSTER_BINDINGS, CLUSTER_ROLES, ROLES
from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.control.registry import Intent, IntentVerb, WriteResult, bootstrap
from holdfast.control.registry.intents import ApplyConfiguration
from tests.support.registry import RegistryLab

JANE = with_authenticated_group(Identity("jane"))


def _role(name: str, *verbs: str, resource: str = "pods", group: str = "") -> rbac.Role:
    role = rbac.Role()
    role.metadata.name, role.metadata.namespace = name, "default"
    role.rules.add(verbs=verbs, apiGroups=[group], resources=[resource])
    return role


def _make_binding(name: str, role: str, kind: str = "Role", user: str = "jane") -> rbac.RoleBinding:
    binding = rbac.RoleBinding()
    binding.metadata.name, binding.metadata.namespace = name, "default"
    binding.roleRef.kind, binding.roleRef.name = kind, role
    binding.subjects.add(kind="User", name=user)
    return binding


async def _as_jane(
    cluster: RegistryLab, verb: IntentVerb, resource: str, message: Any
) -> WriteResult | ApiError:
    meta = message.metadata
    intent = Intent(verb, resource, meta.namespace, meta.name, message)
    return (await cluster.registry.commit([intent], JANE))[0]


async def _rejection_message(
    cluster: RegistryLab, resource: str, message: Any, verb: IntentVerb = IntentVerb.CREATE
) -> str:
    result = await _as_jane(cluster, verb, resource, message)
    assert isinstance(result, ApiError)
    assert result.reason is Reason.FORBIDDEN
    return result.message


@pytest.fixture
async def reader(env: RegistryLab) -> RegistryLab:
    """Return the test cluster, in which Jane may read pods in the namespace "default"."""
    await env.create(ROLES, _role("reader", "get", "list"))
    await env.create(BINDINGS, _make_binding("readers", "reader"))
    return env


async def test_a_role_cannot_grant_more_than_its_author_holds(reader: RegistryLab) -> None:
    assert isinstance(
        await _as_jane(reader, IntentVerb.CREATE, ROLES, _role("less", "get")), WriteResult
    )
    message = await _rejection_message(reader, ROLES, _role("more", "get", "delete"))
    assert 'user "jane" (groups=["system:authenticated"]) cannot grant permissions' in message
    assert message.endswith('{APIGroups:[""], Resources:["pods"], Verbs:["delete"]}')
    await _rejection_message(reader, ROLES, _role("less", "get", "delete"), IntentVerb.UPDATE)


async def test_escalate_verb_allows_granting_permissions_the_author_lacks(
    reader: RegistryLab,
) -> None:
    group = "rbac.authorization.k8s.io"
    await reader.create(ROLES, _role("escalates", "escalate", resource="roles", group=group))
    await reader.create(BINDINGS, _make_binding("escalates", "escalates"))
    assert isinstance(
        await _as_jane(reader, IntentVerb.CREATE, ROLES, _role("more", "delete")), WriteResult
    )


async def test_binding_cannot_grant_more_than_its_author_holds(reader: RegistryLab) -> None:
    allowed = _make_binding("friends", "reader", user="joe")
    assert isinstance(await _as_jane(reader, IntentVerb.CREATE, BINDINGS, allowed), WriteResult)
    assert "permissions it does not hold" in await _rejection_message(
        reader, BINDINGS, _make_binding("up", "edit", "ClusterRole")
    )
    missing = await _as_jane(reader, IntentVerb.CREATE, BINDINGS, _make_binding("up", "nothing"))
    assert isinstance(missing, ApiError)
    assert missing.reason is Reason.NOT_FOUND


async def test_bind_verb_applies_to_the_named_role(reader: RegistryLab) -> None:
    binder = _role("binder", "bind", resource="clusterroles", group="rbac.authorization.k8s.io")
    binder.rules[0].resourceNames.append("edit")
    await reader.create(ROLES, binder)
    await reader.create(BINDINGS, _make_binding("binder", "binder"))
    editors = _make_binding("editors", "edit", "ClusterRole")
    assert isinstance(await _as_jane(reader, IntentVerb.CREATE, BINDINGS, editors), WriteResult)
    await _rejection_message(
        reader, BINDINGS, _make_binding("admins", "cluster-admin", "ClusterRole")
    )


async def test_aggregation_rule_requires_cluster_admin(reader: RegistryLab) -> None:
    role = rbac.ClusterRole()
    role.metadata.name = "gathers"
    role.aggregationRule.clusterRoleSelectors.add().matchLabels["a"] = "b"
    assert "must have cluster-admin privileges" in await _rejection_message(
        reader, CLUSTER_ROLES, role
    )


async def test_apply_that_creates_needs_the_create_permission(reader: RegistryLab) -> None:
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}
    intent = Intent(
        IntentVerb.APPLY, "configmaps", "default", "a", applied=ApplyConfiguration(config, False)
    )
    (result,) = await reader.registry.commit([intent], JANE)
    assert isinstance(result, ApiError)
    assert 'User "jane" cannot create resource "configmaps"' in result.message


async def test_bootstrap_repairs_the_default_roles_and_bindings(env: RegistryLab) -> None:
    binding = env.copy(CLUSTER_BINDINGS, "system:discovery", "")
    await env.delete(CLUSTER_BINDINGS, "system:discovery", "")
    binding.roleRef.name = "view"
    binding.metadata.ClearField("resourceVersion")
    await env.create(CLUSTER_BINDINGS, binding)
    await env.delete(CLUSTER_ROLES, "view", "")
    await bootstrap(env.registry)
    assert env.get(CLUSTER_BINDINGS, "system:discovery", "").roleRef.name == "system:discovery"
    assert env.get(CLUSTER_ROLES, "view", "") is not None
    before = env.cache.revision
    await bootstrap(env.registry)
    assert env.cache.revision == before


async def test_terminating_roles_and_bindings_cannot_escalate(reader: RegistryLab) -> None:
    role, binding = _role("held", "get"), _make_binding("held", "edit", "ClusterRole", user="joe")
    for resource, message in ((ROLES, role), (BINDINGS, binding)):
        message.metadata.finalizers.append("example.com/hold")
        await reader.create(resource, message)
        await reader.delete(resource, "held")
    role, binding = reader.copy(ROLES, "held"), reader.copy(BINDINGS, "held")
    role.rules[0].verbs.append("delete")
    binding.subjects.add(kind="User", name="jane")
    for resource, message in ((ROLES, role), (BINDINGS, binding)):
        await _rejection_message(reader, resource, message, IntentVerb.UPDATE)
        released = reader.copy(resource, "held")
        released.metadata.ClearField("finalizers")
        result = await _as_jane(reader, IntentVerb.UPDATE, resource, released)
        assert isinstance(result, WriteResult)
