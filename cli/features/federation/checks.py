"""The checks of a federation: its members, their nodes, shared Services and Placements."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import federation, multicluster, peer_nodes, placements
from holdfast.api.kinds import cells
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.kinds import CheckedObject, KindCheck, problem_rows
from holdfast.cli.checks.objects import read_health
from holdfast.cli.checks.results import CheckResult, HealthCheck, problems_or, warning

if TYPE_CHECKING:
    from holdfast.cli.checks.table import CheckRegistry

NAMED_MAX = 3


def register(checks: CheckRegistry) -> None:
    """Add the feature's checks."""
    nodes, members = {"peernode": peer_nodes.RESOURCE}, {"federationmember": federation.RESOURCE}
    services = {"serviceexport": multicluster.EXPORTS, "serviceimport": multicluster.IMPORTS}
    routes = KindCheck("peer nodes", "routes to federated clusters", nodes, _check_peer_nodes)
    checks.add_kind(routes, after="nodes")
    exports = KindCheck(
        "exports",
        "multi-cluster Services and conflicts",
        services,
        _check_services,
        absent=(Reason.NOT_FOUND, Reason.FORBIDDEN),
    )
    checks.add_kind(exports, after="clocks")
    checks.add_kind(KindCheck("federation", "silent member clusters", members, _check_members))
    checks.add(
        HealthCheck("placements", "stalled Placements", PlacementsFact, check_placements),
        collect_placements,
    )


def _check_members(members: Sequence[CheckedObject]) -> list[CheckResult]:
    """Check that all members answer, and that one could take over from the coordinator."""
    problems = problem_rows(members, lambda it: f"cluster {it.name}: {it.problem}")
    candidates = [member.name for member in members if member.message.spec.mayCoordinate]
    if len(members) > 1 and len(candidates) == 1:
        text = f"no member could take over if the coordinator {candidates[0]} were lost"
        fix = "in the coordinator, set spec.mayCoordinate of another FederationMember"
        problems.append(warning(text, fix))
    names = ", ".join(member.name for member in members)
    return problems_or(f"members: {names}", problems) if members else []


def _check_peer_nodes(nodes: Sequence[CheckedObject]) -> list[CheckResult]:
    def text(node: CheckedObject) -> str:
        spec = node.message.spec
        return f"the pods of {spec.member}/{spec.nodeName} are not routed: {node.problem}"

    fix = "correct the node's address or pod range in its own cluster"
    problems = problem_rows(nodes, text, fix=fix)
    return problems_or(f"{len(nodes)} node(s) of other clusters", problems) if nodes else []


def _check_services(objects: Sequence[CheckedObject]) -> list[CheckResult]:
    problems = problem_rows(objects, lambda it: f"{it.arguments}: {it.problem}")
    return problems_or("no export or import reports a problem", problems) if objects else []


@dataclass(frozen=True, slots=True)
class PlacementsFact:
    """The problems of the cluster's Placements and placed objects."""

    placements: Sequence[CheckedObject]
    orphans: tuple[str, ...]
    """The placed objects for which the coordinator has no template."""


async def collect_placements(scope: CheckScope) -> PlacementsFact | None:
    """Collect the state of Placements, if the cluster has any or runs objects of one."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        try:
            reports = (await client.list(placements.REPORTS, stale=True)).objects
        except ApiError:  # Another check reports the error.
            return None
    listed = await read_health(scope, placements.RESOURCE)
    own = [CheckedObject("placement", message, problem) for message, problem in listed]
    orphans = tuple(
        f"{placements.object_text(state.resource, state.name)} in {state.namespace}"
        for state in (report.report for report in reports)
        if state.phase == placements.PlacedPhase.ORPHANED
    )
    return PlacementsFact(own, orphans) if own or reports else None


def check_placements(fact: PlacementsFact) -> list[CheckResult]:
    """Check that no Placement is stalled, and that the coordinator knows every placed object."""
    problems = problem_rows(fact.placements, lambda it: f"placement {it.name}: {it.problem}")
    if fact.orphans:
        text = f"the coordinator has no template for {cells.joined(fact.orphans, NAMED_MAX)}"
        fix = "apply the templates in the coordinator, or delete the objects here"
        problems.append(warning(text, fix))
    return problems_or("none is stalled, and no placed object is orphaned", problems)
