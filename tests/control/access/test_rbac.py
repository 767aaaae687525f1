"""Tests for RBAC: decisions and their reasons, lookup cost, escalation and default roles."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity, for_node, for_service_account, with_authenticated_group
from holdfast.api.objects.rbac_subjects import BINDINGS, CLUSTER_BINDINGS, CLUSTER_ROLES, ROLES
from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.control.access import decide
from holdfast.control.access.rbac import defaults
from holdfast.control.access.rbac.escalation import COMPARISONS_MAX, missing_permissions
from holdfast.control.access.rbac.reconciliation import needs_recreation, reconcile_default
from holdfast.control.access.rbac.rules import RbacRule
from tests.support.fake_cache import FakeCache

JANE = Identity("jane", ("devs",))


def _role(name: str, verbs: str, resources: str, namespace: str = "") -> Any:
    role = (rbac.Role if namespace else rbac.ClusterRole)()
    role.metadata.name, role.metadata.namespace = name, namespace
    role.rules.add(verbs=verbs.split(), apiGroups=[""], resources=resources.split())
    return role


def _make_binding(name: str, role: str, kind: str, subject: str, namespace: str = "") -> Any:
    binding = (rbac.RoleBinding if namespace else rbac.ClusterRoleBinding)()
    binding.metadata.name, binding.metadata.namespace = name, namespace
    binding.roleRef.kind, binding.roleRef.name = "ClusterRole", role
    binding.subjects.add(kind=kind, name=subject)
    return binding


@pytest.fixture
def world() -> FakeCache:
    """Return a fake cache with the default roles, where the group "devs" may read pods in "a"."""
    world = FakeCache()
    for role in defaults.cluster_roles():
        world.add(CLUSTER_ROLES, role)
    for binding in defaults.cluster_bindings():
        world.add(CLUSTER_BINDINGS, binding)
    world.add(CLUSTER_ROLES, _role("reader", "get list", "pods"))
    world.add(BINDINGS, _make_binding("readers", "reader", "Group", "devs", "a"))
    return world


def test_role_applies_only_where_it_is_bound(world: FakeCache) -> None:
    decision = decide(JANE, "list", "pods", namespace="a", view=world)
    assert decision.allowed
    assert decision.reason == 'RBAC: allowed by RoleBinding "a/readers" of ClusterRole "reader"'
    assert not decide(JANE, "list", "pods", namespace="b", view=world).allowed
    assert not decide(JANE, "list", "pods", view=world).allowed
    assert not decide(JANE, "delete", "pods", namespace="a", name="p", view=world).allowed


@pytest.mark.parametrize("granted_group", ["", "events.k8s.io"])
@pytest.mark.parametrize("resource", ["events", "events.events.k8s.io"])
def test_a_rule_for_events_covers_both_of_their_groups(
    world: FakeCache, granted_group: str, resource: str
) -> None:
    role = _role("recorder", "create", "*")
    role.rules[0].apiGroups[:] = [granted_group]
    world.add(CLUSTER_ROLES, role)
    world.add(BINDINGS, _make_binding("recorders", "recorder", "User", "jane", "a"))

    def allows(verb: str, resource: str) -> bool:
        return decide(JANE, verb, resource, namespace="a", view=world).allowed

    assert allows("create", resource)
    assert not allows("delete", resource)
    assert not allows("create", "events.example.com")
    assert allows("create", "secrets") == (granted_group == "")


def test_bindings_of_other_subjects_are_not_read(world: FakeCache) -> None:
    def count_reads() -> int:
        before = world.objects_read
        decide(JANE, "delete", "pods", namespace="a", view=world)
        return world.objects_read - before

    baseline = count_reads()
    for number in range(500):
        world.add(BINDINGS, _make_binding(f"b{number}", "reader", "User", f"u{number}", "a"))
        world.add(ROLES, _role(f"r{number}", "get", "pods", "a"))
    assert count_reads() == baseline


def test_authenticated_users_may_read_discovery(world: FakeCache) -> None:
    for identity in map(
        with_authenticated_group, (JANE, for_service_account("a", "robot"), for_node("n1"))
    ):
        assert decide(identity, "get", "", path="/apis/apps/v1", view=world).allowed
        denied = decide(identity, "get", "", path="/metrics", view=world)
        assert f'User "{identity.name}" cannot get path "/metrics"' in denied.reason


def test_roles_give_a_node_nothing(world: FakeCache) -> None:
    """A node can access only its own objects, whatever roles are bound to it.

    This is I9 in docs/ARCHITECTURE.md.
    """
    world.add(CLUSTER_BINDINGS, _make_binding("nodes", "cluster-admin", "Group", "system:nodes"))
    assert not decide(for_node("n1"), "delete", "nodes", name="n2", view=world).allowed


def test_missing_role_is_named_in_the_denial(world: FakeCache) -> None:
    world.add(BINDINGS, _make_binding("typo", "raeder", "User", "jane", "b"))
    reason = decide(JANE, "list", "pods", namespace="b", view=world).reason
    assert reason.endswith(
        'the role of RoleBinding "b/typo" of ClusterRole "raeder" does not exist'
    )


def test_escalation_check_rejects_too_many_rules() -> None:
    many_names = frozenset(map(str, range(COMPARISONS_MAX)))
    wanted = RbacRule(frozenset({"get"}), frozenset({""}), many_names)
    with pytest.raises(ApiError, match="too many rules") as refused:
        missing_permissions(
            [RbacRule(frozenset({"get"}), frozenset({""}), frozenset({"pods"}))], [wanted]
        )
    assert refused.value.reason is Reason.TOO_LARGE
    assert missing_permissions([wanted], [wanted]) == []


def test_reconciliation_restores_missing_default_rules() -> None:
    roles_by_name = {role.metadata.name: role for role in defaults.cluster_roles()}
    wanted = roles_by_name["system:aggregate-to-edit"]
    existing = rbac.ClusterRole()
    existing.CopyFrom(wanted)
    assert reconcile_default(existing, wanted) is None
    removed_rule = existing.rules.pop(1)
    existing.rules.add(verbs=["get"], apiGroups=["own.example"], resources=["things"])
    existing.metadata.labels["mine"] = "kept"
    new = reconcile_default(existing, wanted)
    assert removed_rule in new.rules
    assert new.rules[-2].apiGroups == ["own.example"]
    assert new.metadata.labels["mine"] == "kept"
    existing.metadata.annotations[defaults.AUTOUPDATE] = "false"
    assert reconcile_default(existing, wanted) is None


def test_default_binding_with_another_role_is_recreated() -> None:
    wanted = defaults.cluster_bindings()[0]
    existing = rbac.ClusterRoleBinding()
    existing.CopyFrom(wanted)
    assert not needs_recreation(existing, wanted)
    del existing.subjects[:]
    assert list(reconcile_default(existing, wanted).subjects) == list(wanted.subjects)
    existing.roleRef.name = "view"
    assert needs_recreation(existing, wanted)
