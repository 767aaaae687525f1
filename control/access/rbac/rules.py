"""Match an RBAC PolicyRule against a request, as Kubernetes' evaluation helpers do.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.system.structures.sized_caches import sized_cache

ALL = "*"
CACHE_SIZE = 1024
"""The number of roles whose parsed rules are cached, keyed by their stored bytes."""


class RbacRule(NamedTuple):
    """A PolicyRule, with its lists as sets."""

    verbs: frozenset[str]
    groups: frozenset[str] = frozenset()
    resources: frozenset[str] = frozenset()
    names: frozenset[str] = frozenset()
    urls: frozenset[str] = frozenset()

    def allows(self, verb: str, group: str, resource: str, subresource: str, name: str) -> bool:
        """Return whether the rule allows a resource request. An empty `name` means all objects."""
        if verb not in self.verbs and ALL not in self.verbs:
            return False
        if group not in self.groups and ALL not in self.groups:
            return False
        if self.names and name not in self.names:
            return False
        resources = self.resources
        if not subresource:
            return resource in resources or ALL in resources
        return (
            f"{resource}/{subresource}" in resources
            or ALL in resources
            or f"*/{subresource}" in resources
        )

    def allows_path(self, verb: str, path: str) -> bool:
        """Return whether the rule allows a non-resource request."""
        if verb not in self.verbs and ALL not in self.verbs:
            return False
        return any(covers_path(url, path) for url in self.urls)


def covers_path(url: str, path: str) -> bool:
    """Return whether a rule's URL, which may end in a wildcard, matches a path."""
    return url == path or (url.endswith(ALL) and path.startswith(url.rstrip(ALL)))


def parse_rule(rule: rbac.PolicyRule) -> RbacRule:
    """Convert a PolicyRule message for matching."""
    return RbacRule(
        frozenset(rule.verbs),
        frozenset(rule.apiGroups),
        frozenset(rule.resources),
        frozenset(rule.resourceNames),
        frozenset(rule.nonResourceURLs),
    )


@sized_cache(CACHE_SIZE, bytes_max=8 << 20)
def _parse_role_rules(data: bytes) -> tuple[RbacRule, ...]:
    return tuple(map(parse_rule, rbac.ClusterRole.FromString(data).rules))


def rules_of(entry: Any) -> tuple[RbacRule, ...]:
    """Return the rules of a cached Role or ClusterRole.

    Either is parsed as a ClusterRole, because both keep their rules in the same protobuf field.
    """
    return _parse_role_rules(entry.data)
