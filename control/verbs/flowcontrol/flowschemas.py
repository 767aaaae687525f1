"""Compute the limits of each priority level, and classify requests by FlowSchema.

FlowSchemas match as in Kubernetes (apiserver/pkg/util/flowcontrol/rule.go). There is no shuffle
sharding: each flow has its own queue, whose length limit is handSize * queueLengthLimit.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.identity import ACCOUNT_PREFIX, ANONYMOUS, AUTHENTICATED, Identity
from holdfast.api.objects.flowcontrol import ALL
from holdfast.control.verbs.flowcontrol.fairqueue import FlowLimits

if TYPE_CHECKING:
    from holdfast.api.flowcontrol.v1 import flowcontrol_pb2 as flowcontrol
    from holdfast.control.access.attributes import AccessAttributes

DEFAULT_LEVEL = ""
"""The priority level of requests that match no FlowSchema."""
DEFAULT_SHARES = 245
"""The concurrency shares of the default level.

This is the sum over Kubernetes' default levels, so that a new level gets the same fraction of the
seats here as it would there.
"""


class MatchedUids(NamedTuple):
    """The UIDs of the FlowSchema and the priority level that apply to a request."""

    schema: str
    level: str


_NIL_UID = "00000000-0000-0000-0000-000000000000"
UNMATCHED = MatchedUids(_NIL_UID, _NIL_UID)
"""The UIDs for an exempt user or a request of the default level, for which there are no objects."""


def divide_seats(
    levels: Sequence[flowcontrol.PriorityLevelConfiguration], node_limits: FlowLimits
) -> dict[str, FlowLimits]:
    """Divide the control node's seats among the default level and the levels of type Limited.

    Returns the limits by level name. Exempt levels have no entry.
    """
    total = DEFAULT_SHARES + sum(
        priority_level.spec.limited.nominalConcurrencyShares
        + priority_level.spec.exempt.nominalConcurrencyShares
        for priority_level in levels
    )

    def seats_for(shares: int) -> int:
        """Return the seats for a number of concurrency shares, rounded up."""
        return max(1, -(-node_limits.seats * shares // total))

    seats = seats_for(DEFAULT_SHARES)
    by_level = {
        DEFAULT_LEVEL: replace(
            node_limits, seats=seats, seats_per_user=min(seats, node_limits.seats_per_user)
        )
    }
    for level in levels:
        if level.spec.HasField("limited"):
            seats = seats_for(level.spec.limited.nominalConcurrencyShares)
            queuing = level.spec.limited.limitResponse.queuing  # all zero if the level rejects
            waiting = min(node_limits.waiting, queuing.queues * queuing.queueLengthLimit)
            waiting_per_flow = queuing.handSize * queuing.queueLengthLimit
            by_level[level.metadata.name] = FlowLimits(seats, seats, waiting, waiting_per_flow)
    return by_level


def active_schemas(
    schemas: Iterable[flowcontrol.FlowSchema], levels: Container[str]
) -> list[flowcontrol.FlowSchema]:
    """Return the FlowSchemas whose priority level exists, in matching order."""
    active = [schema for schema in schemas if schema.spec.priorityLevelConfiguration.name in levels]
    return sorted(active, key=lambda schema: (schema.spec.matchingPrecedence, schema.metadata.name))


def classify(
    schemas: Iterable[flowcontrol.FlowSchema], identity: Identity, request: AccessAttributes
) -> tuple[str, str]:
    """Return a request's priority level and flow. `schemas` must come from `active_schemas`."""
    schema = first_match(schemas, identity, request)
    if schema is None:
        return DEFAULT_LEVEL, identity.name
    distinguishers = {"ByUser": f"/{identity.name}", "ByNamespace": f"/{request.namespace}"}
    flow = schema.metadata.name + distinguishers.get(schema.spec.distinguisherMethod.type, "")
    return schema.spec.priorityLevelConfiguration.name, flow


def first_match(
    schemas: Iterable[flowcontrol.FlowSchema], identity: Identity, request: AccessAttributes
) -> flowcontrol.FlowSchema | None:
    """Return the first of the FlowSchemas that matches a request, or None."""
    for schema in schemas:
        if any(_matches(rule, identity, request) for rule in schema.spec.rules):
            return schema
    return None


def _matches(
    rule: flowcontrol.PolicyRulesWithSubjects, identity: Identity, request: AccessAttributes
) -> bool:
    if not any(_subject_matches(subject, identity) for subject in rule.subjects):
        return False
    if request.resource:
        return any(_matches_resource(policy_rule, request) for policy_rule in rule.resourceRules)
    return any(_matches_path(policy_rule, request) for policy_rule in rule.nonResourceRules)


def _subject_matches(subject: flowcontrol.Subject, identity: Identity) -> bool:
    if subject.kind == "User":
        return subject.user.name in (ALL, identity.name)
    if subject.kind == "Group":
        name = subject.group.name
        return name in (ALL, *identity.groups) or (
            name == AUTHENTICATED and identity.name != ANONYMOUS
        )
    account = subject.serviceAccount
    account_prefix, _, name = identity.name.rpartition(":")
    return account_prefix == ACCOUNT_PREFIX + account.namespace and account.name in (ALL, name)


def _matches_resource(rule: flowcontrol.ResourcePolicyRule, request: AccessAttributes) -> bool:
    plural, _, group = request.resource.partition(".")
    namespace = request.namespace
    return (
        _includes(rule.verbs, request.verb)
        and _includes(rule.apiGroups, group)
        and _includes(rule.resources, f"{plural}/{request.subresource}".removesuffix("/"))
        and (_includes(rule.namespaces, namespace) if namespace else rule.clusterScope)
    )


def _matches_path(rule: flowcontrol.NonResourcePolicyRule, request: AccessAttributes) -> bool:
    return _includes(rule.verbs, request.verb) and any(
        path in (ALL, request.path) or request.path.startswith(path.rstrip("/*") + "/")
        for path in rule.nonResourceURLs
    )


def _includes(words: Sequence[str], word: str) -> bool:
    return word in words or ALL in words
