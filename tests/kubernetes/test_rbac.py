"""Test that RBAC decisions and the default roles and bindings match those of Kubernetes.

grants.jsonl holds Kubernetes' recorded decisions for the generated `cases`, and roles.jsonl its
default roles and bindings. `FakeCache` is an in-memory set of objects that the authorizer reads.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from holdfast.api import codec, kinds
from holdfast.api.identity import Identity
from holdfast.control.access import decide
from holdfast.control.access.rbac import defaults
from holdfast.control.access.rbac.escalation import missing_permissions
from holdfast.control.access.rbac.rules import parse_rule
from tests.kubernetes.grants import Tree, cases
from tests.support.fake_cache import FakeCache
from tests.support.objects import decoded

HERE = Path(__file__).parent
ANSWERS = [json.loads(line) for line in (HERE / "grants.jsonl").read_text().splitlines()]
DEFAULTS = [json.loads(line) for line in (HERE / "roles.jsonl").read_text().splitlines()]
ADDED = {"podgroups", "podgroups/status", "workloads"}
"""Resources that Holdfast's default roles grant and Kubernetes' do not."""
_KINDS = {
    "clusterRoles": "ClusterRole",
    "roles": "Role",
    "clusterRoleBindings": "ClusterRoleBinding",
    "roleBindings": "RoleBinding",
}


def _message(kind: str, tree: Tree) -> Any:
    object_kind = kinds.by_kind("rbac.authorization.k8s.io/v1", kind)
    return decoded(object_kind.message, tree)


def _is_allowed(world: FakeCache, request: Tree) -> bool:
    group, path = request.get("group", ""), request.get("path", "")
    resource = f"{request['resource']}.{group}" if group else request.get("resource", "")
    return decide(
        Identity(request["user"], tuple(request["groups"])),
        request["verb"],
        resource,
        namespace=request.get("namespace", ""),
        name=request.get("name", ""),
        subresource=request.get("subresource", ""),
        path=path,
        view=world,
    ).allowed


def _rules(trees: list[Tree]) -> list[Any]:
    return [parse_rule(rule) for rule in _message("ClusterRole", {"rules": trees}).rules]


def test_rbac_decisions_match_kubernetes() -> None:
    answers = []
    for case in cases():
        world = FakeCache()
        for key, kind in _KINDS.items():
            for tree in case[key]:
                world.add(kinds.by_word(kind).resource, _message(kind, tree))
        answers.append(
            {
                "allowed": [_is_allowed(world, request) for request in case["requests"]],
                "covered": not missing_permissions(_rules(case["owned"]), _rules(case["wanted"])),
            }
        )
    assert answers == ANSWERS
    allowed = [decision for recorded in ANSWERS for decision in recorded["allowed"]]
    assert 0.1 < sum(allowed) / len(allowed) < 0.9


def _rights(rules: list[Tree]) -> set[tuple[str, ...]]:
    """Expand rules into individual (verb, group, resource, name) permissions."""
    return {
        (verb, group, resource, name)
        for rule in rules or ()
        for verb in rule["verbs"]
        for group in rule.get("apiGroups", ("",))
        for resource in (*rule.get("resources", ()), *rule.get("nonResourceURLs", ()))
        for name in rule.get("resourceNames", ("",))
        if resource not in ADDED and not group.endswith("holdfast.dev")
    }


def test_default_roles_match_kubernetes() -> None:
    roles = (*defaults.cluster_roles(), *defaults.roles())
    actual = [
        codec.to_json(e) for e in (*roles, *defaults.cluster_bindings(), *defaults.bindings())
    ]
    extras = "metrics-reader gateway-api-reader gateway-api-writer snapshot-reader snapshot-writer"
    for name in extras.split():
        [extra] = [t for t in actual if t["metadata"]["name"] == f"system:aggregated-{name}"]
        actual.remove(extra)
    actual = [tree for tree in actual if "aggregated-mcs-api" not in tree["metadata"]["name"]]
    actual = [tree for tree in actual if not tree["metadata"]["name"].startswith("holdfast:")]
    for tree in (*actual, *DEFAULTS):
        tree["rules"] = None if "aggregationRule" in tree else _rights(tree.get("rules"))
        tree.setdefault("subjects", None)

    def key(tree: Tree) -> tuple[bool, str, str]:
        metadata = tree["metadata"]
        return "roleRef" in tree, metadata.get("namespace", ""), metadata["name"]

    assert sorted(actual, key=key) == sorted(DEFAULTS, key=key), (
        "if a new kind's roles differ from Kubernetes', add its resource and subresources to ADDED"
    )
