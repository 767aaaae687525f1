"""Matching of requests against the rules and label selectors of policies and webhooks.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.control.admission.request import AdmissionAttributes, other_versions

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1 import admissionregistration_pb2 as api
    from holdfast.api.kinds import Kind

EQUIVALENT = "Equivalent"
EXEMPT = frozenset(
    f"{plural}.admissionregistration.k8s.io"
    for plural in (
        "mutatingadmissionpolicies",
        "mutatingadmissionpolicybindings",
        "mutatingwebhookconfigurations",
        "validatingadmissionpolicies",
        "validatingadmissionpolicybindings",
        "validatingwebhookconfigurations",
    )
)
"""Resources that no policy matches, so that you can always remove one that blocks all writes."""


def matching_version(
    rules: Iterable[api.RuleWithOperations],
    operation: str,
    kind: Kind,
    subresource: str,
    *,
    equivalent: bool,
) -> str:
    """Return the API version in which `rules` match an operation on a resource, or "".

    With `equivalent`, a rule for another version of the kind matches too.
    """
    version_lists = [
        rule.rule.apiVersions
        for rule in rules
        if _includes(rule.operations, operation)
        and _includes(rule.rule.apiGroups, kind.group)
        and any(_covers(pattern, kind.plural, subresource) for pattern in rule.rule.resources)
        and rule.rule.scope in ("", "*", "Namespaced" if kind.namespaced else "Cluster")
    ]
    if not version_lists:
        return ""
    versions = [kind.version]
    if equivalent:
        versions.extend(other_versions(kind))
    for version in versions:
        if any(_includes(api_versions, version) for api_versions in version_lists):
            return version
    return ""


def _includes(patterns: Iterable[str], name: str) -> bool:
    """Return whether `patterns` contains `name`, or the wildcard."""
    return any(pattern in ("*", name) for pattern in patterns)


def _covers(pattern: str, plural: str, subresource: str) -> bool:
    """Match a pattern such as `pods`, `pods/*` or `*/scale`. A bare `*` excludes subresources."""
    resource, _, part = pattern.partition("/")
    return resource in ("*", plural) and part in ("*", subresource)


def is_selected(
    matcher: api.MatchResources | api.ValidatingWebhook | api.MutatingWebhook,
    request: AdmissionAttributes,
) -> bool:
    """Return whether the selectors match the request's namespace and its new or old object.

    `matcher` is a webhook, or the match resources of a policy or binding.
    """
    labels = request.namespace_labels
    ns_selector = selectors.from_message(matcher.namespaceSelector)
    if labels is not None and not ns_selector.matches(labels):
        return False
    selector = selectors.from_message(matcher.objectSelector)
    return any(selector.matches(label_set) for label_set in request.label_sets)


def matches(resources: api.MatchResources, request: AdmissionAttributes) -> str:
    """Return the API version in which a policy or binding matches a request, or "" if none."""
    equivalent = resources.matchPolicy in ("", EQUIVALENT)

    def version_matched_by(rules: Iterable[api.NamedRuleWithOperations]) -> str:
        """Return the API version in which one of the rules matches the request, or ""."""
        applicable = (
            rule.ruleWithOperations
            for rule in rules
            if not rule.resourceNames or request.name in rule.resourceNames
        )
        return matching_version(
            applicable, request.operation, request.kind, request.subresource, equivalent=equivalent
        )

    if version_matched_by(resources.excludeResourceRules):
        return ""
    version = (
        version_matched_by(resources.resourceRules)
        if resources.resourceRules
        else request.kind.version
    )
    return version if version and is_selected(resources, request) else ""
