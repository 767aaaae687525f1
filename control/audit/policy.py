"""Parse and evaluate a Kubernetes audit policy (`audit.k8s.io/v1` Policy).

The first rule that matches a request determines whether it is logged, and in how much detail.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import IntEnum, StrEnum
from functools import lru_cache
from typing import Any, NamedTuple

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.values import names

Tree = Mapping[str, Any]
"""A parsed YAML mapping."""
ALL = "*"
CACHE_SIZE = 4096


class AuditLevel(IntEnum):
    """An audit level: nothing, metadata, also the request object, or also the response object."""

    NONE = 0
    METADATA = 1
    REQUEST = 2
    REQUEST_RESPONSE = 3

    @property
    def word(self) -> str:
        """The level's name in policies and events."""
        return _LEVELS[self]


_LEVELS = ("None", "Metadata", "Request", "RequestResponse")


class AuditStage(StrEnum):
    """An audit stage. Only long-running requests have ResponseStarted."""

    RECEIVED = "RequestReceived"
    STARTED = "ResponseStarted"
    COMPLETE = "ResponseComplete"
    PANIC = "Panic"


class AuditAttributes(NamedTuple):
    """The attributes of a request that rules match. `resource` is empty for a non-resource URL."""

    verb: str
    path: str = ""
    group: str = ""
    resource: str = ""
    namespace: str = ""
    name: str = ""
    subresource: str = ""


class RequestAuditConfig(NamedTuple):
    """What to log for one request."""

    level: AuditLevel = AuditLevel.NONE
    omit_stages: frozenset[str] = frozenset()
    """The stages for which no event is logged."""
    omit_managed_fields: bool = False
    """Whether to omit `managedFields` from logged objects."""


class _Resources(NamedTuple):
    """The resources of one API group that a rule matches, optionally limited to `names`."""

    group: str
    resources: frozenset[str]
    names: frozenset[str]

    def match(self, attributes: AuditAttributes, words: Sequence[str]) -> bool:
        """Return whether a request matches. `words` is the result of `_resource_patterns`."""
        if self.group not in (attributes.group, ALL):
            return False
        if not self.resources:
            return True
        if self.names and attributes.name not in self.names:
            return False
        return not self.resources.isdisjoint(words)


def _resource_patterns(attributes: AuditAttributes) -> Sequence[str]:
    """Return the rule entries that match a resource. As in Kubernetes, "pods/*" matches "pods"."""
    resource, subresource = attributes.resource, attributes.subresource
    if subresource:
        return (ALL, f"{resource}/{subresource}", f"{resource}/{ALL}", f"{ALL}/{subresource}")
    return (ALL, resource, f"{resource}/{ALL}")


class _Rule(NamedTuple):
    audit_config: RequestAuditConfig
    users: frozenset[str]
    groups: frozenset[str]
    verbs: frozenset[str]
    namespaces: frozenset[str]
    resources: tuple[_Resources, ...]
    paths: tuple[str, ...]

    def match(
        self, caller: Identity | None, attributes: AuditAttributes, words: Sequence[str]
    ) -> bool:
        """Return whether a request matches. `words` is the result of `_resource_patterns`."""
        if self.users and (caller is None or caller.name not in self.users):
            return False
        if self.groups and (caller is None or self.groups.isdisjoint(caller.groups)):
            return False
        if self.verbs and attributes.verb not in self.verbs:
            return False
        if self.namespaces or self.resources:
            in_namespace = not self.namespaces or attributes.namespace in self.namespaces
            if not attributes.resource or not in_namespace:
                return False
            matches = (group.match(attributes, words) for group in self.resources)
            return not self.resources or any(matches)
        if self.paths:
            covered = (_covers(path, attributes.path) for path in self.paths)
            return not attributes.resource and any(covered)
        return True


def _covers(rule: str, path: str) -> bool:
    """Return whether a `nonResourceURLs` entry, which may end in "*", matches a path."""
    return rule in (ALL, path) or (rule.endswith(ALL) and path.startswith(rule.rstrip(ALL)))


class AuditPolicy:
    """An ordered list of rules. Results are cached, because most requests are alike."""

    def __init__(self, rules: Sequence[_Rule]) -> None:
        self._rules = tuple(rules)
        named = (group.names for rule in rules for group in rule.resources)
        self._names = frozenset[str]().union(*named)
        self._cached = lru_cache(maxsize=CACHE_SIZE)(self._evaluate)

    def __reduce__(self) -> tuple[type[AuditPolicy], tuple[object]]:
        """Pickle the rules without the cache, for API workers."""
        return AuditPolicy, (self._rules,)

    def evaluate(self, caller: Identity | None, attributes: AuditAttributes) -> RequestAuditConfig:
        """Return what to log for a request. `caller` is None if it is not authenticated."""
        verb, path, group, resource, namespace, name, subresource = attributes
        if name not in self._names:  # no rule mentions the name, so leave it out of the cache key
            attributes = AuditAttributes(verb, path, group, resource, namespace, "", subresource)
        return self._cached(caller, attributes)

    def _evaluate(self, caller: Identity | None, attributes: AuditAttributes) -> RequestAuditConfig:
        patterns = _resource_patterns(attributes)
        for rule in self._rules:
            if rule.match(caller, attributes, patterns):
                return rule.audit_config
        return RequestAuditConfig()


def parse_policy(text: bytes) -> AuditPolicy:
    """Parse a policy file. Raise ValueError, naming the field, if it is invalid."""
    try:
        documents = codec.load_yaml(text)
    except ApiError as error:
        raise ValueError(error.message) from None
    if len(documents) != 1 or not isinstance(documents[0].tree, dict):
        raise ValueError("it must hold one object")
    tree = documents[0].tree
    if (tree.get("apiVersion"), tree.get("kind")) != ("audit.k8s.io/v1", "Policy"):
        raise ValueError("it is not an audit.k8s.io/v1 Policy")
    fields = {"apiVersion", "kind", "metadata", "rules", "omitStages", "omitManagedFields"}
    _check_fields(tree, fields, "")
    rules = _typed_list(tree, "rules", "", dict)
    if not rules:
        raise ValueError("rules: there must be at least one")
    omitted = _stages(tree, "")
    omit_managed_fields = _flag(tree, "omitManagedFields", "", default=False)
    return AuditPolicy(
        [
            _rule(rule, f"rules[{index}].", omitted, omit_managed_fields)
            for index, rule in enumerate(rules)
        ]
    )


_RULE_FIELDS = {
    "level", "users", "userGroups", "verbs", "resources", "namespaces", "nonResourceURLs",
    "omitStages", "omitManagedFields",
}  # fmt: skip


def _rule(tree: Tree, path: str, omitted: frozenset[str], omit_managed_fields: bool) -> _Rule:
    _check_fields(tree, _RULE_FIELDS, path)
    level = tree.get("level")
    if level not in _LEVELS:
        raise ValueError(f"{path}level: {level!r} is not one of {', '.join(_LEVELS)}")
    urls = _string_list(tree, "nonResourceURLs", path)
    if urls and (tree.get("resources") or tree.get("namespaces")):
        message = "rules cannot apply to both regular resources and non-resource URLs"
        raise ValueError(f"{path}nonResourceURLs: {message}")
    for url in urls:
        if url != ALL and (not url.startswith("/") or ALL in url[:-1]):
            message = "begins with / and has a * only at its end"
            raise ValueError(f"{path}nonResourceURLs: {url!r} is not a path that {message}")
    audit_config = RequestAuditConfig(
        AuditLevel(_LEVELS.index(level)),
        omitted | _stages(tree, path),
        _flag(tree, "omitManagedFields", path, default=omit_managed_fields),
    )
    resources = [
        _resources(entry, f"{path}resources[{index}].")
        for index, entry in enumerate(_typed_list(tree, "resources", path, dict))
    ]

    def string_set(key: str) -> frozenset[str]:
        return frozenset(_string_list(tree, key, path))

    return _Rule(
        audit_config,
        string_set("users"),
        string_set("userGroups"),
        string_set("verbs"),
        string_set("namespaces"),
        tuple(resources),
        tuple(urls),
    )


def _resources(tree: Tree, path: str) -> _Resources:
    _check_fields(tree, {"group", "resources", "resourceNames"}, path)
    group = tree.get("group") or ""
    if not isinstance(group, str) or (group not in ("", ALL) and names.subdomain(group)):
        raise ValueError(f"{path}group: {group!r} is not an API group (omit the version)")
    resources = _string_list(tree, "resources", path)
    resource_names = _string_list(tree, "resourceNames", path)
    if resource_names and not resources:
        raise ValueError(f"{path}resourceNames: using them requires at least one resource")
    return _Resources(group, frozenset(resources), frozenset(resource_names))


def _check_fields(tree: Tree, allowed: set[str], path: str) -> None:
    if unknown := sorted(map(str, set(tree) - allowed)):
        raise ValueError(f"{path}{unknown[0]}: there is no such field")


def _typed_list(tree: Tree, key: str, path: str, type_: type[Any]) -> list[Any]:
    elements = tree.get(key) or []
    if not isinstance(elements, list) or not all(isinstance(item, type_) for item in elements):
        type_name = "strings" if type_ is str else "objects"
        raise ValueError(f"{path}{key}: it must be a list of {type_name}")
    return elements


def _string_list(tree: Tree, key: str, path: str) -> list[str]:
    """Return the list of strings at `key`. `path` is the field path for error messages."""
    return _typed_list(tree, key, path, str)


def _flag(tree: Tree, key: str, path: str, *, default: bool) -> bool:
    flag = tree.get(key)
    if not isinstance(flag, bool | None):
        raise ValueError(f"{path}{key}: it must be true or false")
    return default if flag is None else flag


def _stages(tree: Tree, path: str) -> frozenset[str]:
    stages = _string_list(tree, "omitStages", path)
    if unknown := [stage for stage in stages if stage not in list(AuditStage)]:
        allowed = ", ".join(AuditStage)
        raise ValueError(f"{path}omitStages: {unknown[0]!r} is not one of {allowed}")
    return frozenset(stages)
