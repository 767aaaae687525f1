"""Build the default RBAC roles and bindings as objects, from the bootstrap policy's tables.

The tables are text, whose syntax `bootstrap_policy` describes. `LOCAL_ROLES` and `LOCAL_BINDINGS`
hold the namespaced Roles and RoleBindings.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import cache

import holdfast.control.access.plugins as plugins
from holdfast.api.kinds.declaration import BuiltinKind
from holdfast.api.kinds.table import declarations
from holdfast.api.meta.v1 import meta_pb2 as meta
from holdfast.api.objects.rbac_subjects import GROUP
from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.control.access.rbac.aggregation import aggregate
from holdfast.control.access.rbac.bootstrap_policy import (
    CORE_BINDINGS,
    CORE_ROLES,
    LOCAL_BINDINGS,
    LOCAL_ROLES,
)

AUTOUPDATE = "rbac.authorization.kubernetes.io/autoupdate"
"""The annotation that enables reconciliation of a default object. Set it to "false" to opt out."""
BOOTSTRAPPING = "kubernetes.io/bootstrapping"
_AGGREGATE_TO = f"{GROUP}/aggregate-to-"
_VERB_SHORTHANDS = {
    "read": ("get", "list", "watch"),
    "write": ("create", "delete", "deletecollection", "patch", "update"),
}
_SUBJECT_KINDS = {"user": "User", "group": "Group", "account": "ServiceAccount"}


@cache
def cluster_roles() -> tuple[rbac.ClusterRole, ...]:
    """Return the default ClusterRoles, sorted by name.

    Aggregated roles come with their rules filled in. If such a role were created empty, the
    escalation check would let any user bind it until its rules were aggregated.
    """
    parsed_roles: list[rbac.ClusterRole] = []
    for line in _lines(CORE_ROLES, *plugins.registered().roles):
        if line.startswith(" "):
            parsed_roles[-1].rules.append(_rule(line.strip()))
        else:
            parsed_roles.append(_role(line))
    parsed_roles.sort(key=lambda role: role.metadata.name)
    add_declared_rules(parsed_roles, declarations())
    while (aggregated := [aggregate(role, parsed_roles) for role in parsed_roles]) != parsed_roles:
        parsed_roles = aggregated
    return tuple(parsed_roles)


def add_declared_rules(roles: list[rbac.ClusterRole], kinds: Iterable[BuiltinKind]) -> None:
    """Append rules for each kind's `read_role` and `write_role` to the aggregate-to-* roles.

    `read_role` and `write_role` name a user-facing role, such as "view" or "edit". No rule is added
    if the bootstrap policy already grants that access. Read access includes the status and scale
    subresources, and write access includes scale.
    """
    by_name = {role.metadata.name: role for role in roles}
    for kind in kinds:
        for user_role, verbs, subresources in (
            (kind.read_role, _VERB_SHORTHANDS["read"], ("scale", "status")),
            (kind.write_role, _VERB_SHORTHANDS["write"], ("scale",)),
        ):
            if user_role is None:
                continue
            rules = by_name[f"system:aggregate-to-{user_role}"].rules
            if not any(
                kind.group in rule.apiGroups
                and kind.plural in rule.resources
                and verbs[0] in rule.verbs
                for rule in rules
            ):
                subresource_names = [
                    f"{kind.plural}/{name}" for name in subresources if name in kind.subresources
                ]
                rules.add(
                    verbs=verbs, apiGroups=[kind.group], resources=[kind.plural, *subresource_names]
                )


@cache
def cluster_bindings() -> tuple[rbac.ClusterRoleBinding, ...]:
    """Return the default ClusterRoleBindings."""
    return tuple(map(_parse_binding, sorted(_lines(CORE_BINDINGS, *plugins.registered().bindings))))


@cache
def roles() -> tuple[rbac.Role, ...]:
    """Return the default namespaced Roles."""
    parsed_roles: list[rbac.Role] = []
    for line in _lines(LOCAL_ROLES):
        if line.startswith(" "):
            parsed_roles[-1].rules.append(_rule(line.strip()))
        else:
            parsed_roles.append(rbac.Role(metadata=_namespaced_metadata(line)))
    return tuple(parsed_roles)


@cache
def bindings() -> tuple[rbac.RoleBinding, ...]:
    """Return the default RoleBindings."""
    role_names = {role.metadata.name for role in roles()}
    all_bindings = []
    for line in _lines(LOCAL_BINDINGS):
        qualified_name, *words = line.split()
        binding = rbac.RoleBinding(metadata=_namespaced_metadata(qualified_name))
        name = binding.metadata.name
        role = name if name in role_names else name.removeprefix("system::")
        _bind(binding, "Role", role, words)
        all_bindings.append(binding)
    return tuple(all_bindings)


def _lines(*tables: str) -> Iterator[str]:
    """Yield the lines of tables, with continuation lines joined."""
    for table in tables:
        yield from table.strip("\n").replace("\n" + " " * 8, " ").splitlines()


def _metadata(name: str) -> meta.ObjectMeta:
    return meta.ObjectMeta(
        name=name, annotations={AUTOUPDATE: "true"}, labels={BOOTSTRAPPING: "rbac-defaults"}
    )


def _namespaced_metadata(qualified_name: str) -> meta.ObjectMeta:
    namespace, _, name = qualified_name.partition("/")
    metadata = _metadata(name)
    metadata.namespace = namespace
    return metadata


def _role(line: str) -> rbac.ClusterRole:
    """Parse a role's heading: `<` gives it an aggregationRule, and `> NAME` adds it to NAME."""
    name, *rest = line.split()
    role = rbac.ClusterRole(metadata=_metadata(name))
    for word in rest:
        if word == "<":
            selector = role.aggregationRule.clusterRoleSelectors.add()
            selector.matchLabels[_AGGREGATE_TO + name] = "true"
        elif word != ">":
            role.metadata.labels[_AGGREGATE_TO + word] = "true"
    return role


def _rule(text: str) -> rbac.PolicyRule:
    """Parse a rule: "VERBS GROUPS: RESOURCES [= NAMES]", or "VERBS URLS"."""
    verbs, _, rest = text.partition(" ")
    rule = rbac.PolicyRule()
    for verb in verbs.split(","):
        rule.verbs.extend(_VERB_SHORTHANDS.get(verb, (verb,)))
    groups, colon, targets = rest.partition(": ")
    if not colon:
        rule.nonResourceURLs.extend(rest.split())
        return rule
    rule.apiGroups.extend("" if group == "core" else group for group in groups.split(","))
    resources, _, names = targets.partition(" = ")
    rule.resources.extend(resources.split())
    rule.resourceNames.extend(names.split())
    return rule


def _parse_binding(line: str) -> rbac.ClusterRoleBinding:
    name, *words = line.split()
    binding = rbac.ClusterRoleBinding(metadata=_metadata(name))
    _bind(binding, "ClusterRole", name, words)
    return binding


def _bind(
    binding: rbac.ClusterRoleBinding | rbac.RoleBinding, kind: str, name: str, words: list[str]
) -> None:
    """Set a binding's role reference, and its subjects from the kind and name pairs in `words`."""
    role = binding.roleRef
    role.apiGroup, role.kind, role.name = GROUP, kind, name
    for subject_kind, subject in zip(words[::2], words[1::2], strict=True):
        if subject_kind == "account":
            binding.subjects.add(
                kind=_SUBJECT_KINDS[subject_kind], name=subject, namespace="kube-system"
            )
        else:
            binding.subjects.add(kind=_SUBJECT_KINDS[subject_kind], name=subject, apiGroup=GROUP)
