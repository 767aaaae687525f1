"""The checks of a federation: its members, their nodes, shared Services and Placements."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import federation, multicluster, peer_nodes, placements
from holdfast.api.kinds import cells
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.objects import read_health
from holdfast.cli.checks.results import CheckResult, HealthCheck, problems_or, warning

if TYPE_CHECKING:
    from holdfast.cli.checks.table import CheckRegistry

NAMED_MAX = 3


def register(checks: CheckRegistry) -> None:
    """Add the feature's checks."""
    checks.add(
        HealthCheck("peer nodes", "routes to federated clusters", PeerNodesFact, check_peer_nodes),
        collect_peer_nodes,
        after="nodes",
    )
    checks.add(
        HealthCheck(
            "exports", "multi-cluster Services and conflicts", SharedServicesFact, check_services
        ),
        collect_services,
        after="clocks",
    )
    checks.add(
        HealthCheck("federation", "silent member clusters", FederationFact, check_federation),
        collect_federation,
    )
    checks.add(
        HealthCheck("placements", "stalled Placements", PlacementsFact, check_placements),
        collect_placements,
    )


@dataclass(frozen=True, slots=True)
class FederationFact:
    """The members of the cluster's federation."""

    problems: Mapping[str, str]
    """For each member, why this cluster cannot work with it, or "" if it can."""
    candidates: tuple[str, ...]
    """The members that may coordinate, including the coordinator."""


async def collect_federation(scope: CheckScope) -> FederationFact | None:
    """Collect the state of each member, if the cluster is in a federation."""
    members = await read_health(scope, federation.RESOURCE)
    problems = {member.metadata.name: problem for member, problem in members}
    candidates = (member.metadata.name for member, _ in members if member.spec.mayCoordinate)
    return FederationFact(problems, tuple(candidates)) if members else None


def check_federation(fact: FederationFact) -> list[CheckResult]:
    """Check that all members answer, and that one could take over from the coordinator."""
    problems = [
        warning(f"cluster {name}: {problem}", f"`holdfast why federationmember {name}`")
        for name, problem in fact.problems.items()
        if problem
    ]
    if len(fact.problems) > 1 and len(fact.candidates) == 1:
        text = f"no member could take over if the coordinator {fact.candidates[0]} were lost"
        fix = "in the coordinator, set spec.mayCoordinate of another FederationMember"
        problems.append(warning(text, fix))
    return problems_or(f"members: {', '.join(fact.problems)}", problems)


@dataclass(frozen=True, slots=True)
class PeerNodesFact:
    """The nodes of the other members."""

    count: int
    unrouted: tuple[tuple[str, str], ...] = ()
    """The name of each node whose pods get no route, and the reason."""


async def collect_peer_nodes(scope: CheckScope) -> PeerNodesFact | None:
    """Collect the PeerNodes, or return None if there are none or they cannot be listed."""
    nodes = await read_health(scope, peer_nodes.RESOURCE)
    unrouted = ((f"{node.spec.member}/{node.spec.nodeName}", why) for node, why in nodes if why)
    return PeerNodesFact(len(nodes), tuple(unrouted)) if nodes else None


def check_peer_nodes(fact: PeerNodesFact) -> list[CheckResult]:
    """Check that the pods of all those nodes can be routed."""
    fix = "correct the node's address or pod range in its own cluster"
    texts = (f"the pods of {name} are not routed: {reason}" for name, reason in fact.unrouted)
    problems = (warning(text, fix) for text in texts)
    return problems_or(f"{fact.count} node(s) of other clusters", problems)


@dataclass(frozen=True, slots=True)
class SharedServicesFact:
    """The cluster's ServiceExports and ServiceImports."""

    problems: Mapping[str, list[str]]
    """The problems of each object, which is named as in the arguments of `holdfast why`."""


async def collect_services(scope: CheckScope) -> SharedServicesFact | None:
    """Collect the problems of ServiceExports and ServiceImports, if the cluster has any."""
    resources = {"serviceexport": multicluster.EXPORTS, "serviceimport": multicluster.IMPORTS}
    absent = (Reason.NOT_FOUND, Reason.FORBIDDEN)
    problems = {
        f"{kind} {item.metadata.name} -n {item.metadata.namespace}": [problem] if problem else []
        for kind, resource in resources.items()
        for item, problem in await read_health(scope, resource, absent=absent)
    }
    return SharedServicesFact(problems) if problems else None


def check_services(fact: SharedServicesFact) -> list[CheckResult]:
    """Check for invalid or conflicting exports, and for failed imports."""
    problems = (
        warning(f"{subject}: {messages[0]}", f"`holdfast why {subject}`")
        for subject, messages in fact.problems.items()
        if messages
    )
    return problems_or("no export or import reports a problem", problems)


@dataclass(frozen=True, slots=True)
class PlacementsFact:
    """The problems of the cluster's Placements and placed objects."""

    stalled: Mapping[tuple[str, str], str]
    """Why Placements are stalled, by namespace and name."""
    orphans: tuple[str, ...]
    """The placed objects for which the coordinator has no template."""


async def collect_placements(scope: CheckScope) -> PlacementsFact | None:
    """Collect the state of Placements, if the cluster has any or runs objects of one."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        try:
            reports = (await client.list(placements.REPORTS, stale=True)).objects
        except ApiError:  # The release has no Placements, or another check reports the error.
            return None
    own = await read_health(scope, placements.RESOURCE)
    stalled = {(item.metadata.namespace, item.metadata.name): why for item, why in own if why}
    orphans = tuple(
        f"{placements.object_text(state.resource, state.name)} in {state.namespace}"
        for state in (report.report for report in reports)
        if state.phase == placements.PlacedPhase.ORPHANED
    )
    return PlacementsFact(stalled, orphans) if own or reports else None


def check_placements(fact: PlacementsFact) -> list[CheckResult]:
    """Check that no Placement is stalled, and that the coordinator knows every placed object."""
    problems = [
        warning(f"placement {name}: {cause}", f"`holdfast why placement {name} -n {namespace}`")
        for (namespace, name), cause in fact.stalled.items()
    ]
    if fact.orphans:
        text = f"the coordinator has no template for {cells.joined(fact.orphans, NAMED_MAX)}"
        fix = "apply the templates in the coordinator, or delete the objects here"
        problems.append(warning(text, fix))
    return problems_or("none is stalled, and no placed object is orphaned", problems)
