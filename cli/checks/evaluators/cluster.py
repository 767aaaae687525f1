"""Checks of the whole cluster: control nodes, nodes, ports and clocks.

Each function evaluates one fact that `holdfast check` has collected.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator

from holdfast.api.advice import clocks
from holdfast.api.advice.member_rules import VoterCount, member_steps, new_cluster_step
from holdfast.api.advice.recovery_steps import Precondition, RecoveryStep, applicable
from holdfast.cli.checks import facts
from holdfast.cli.checks.results import (
    CheckResult,
    CheckStatus,
    failure,
    fix_of,
    problems_or,
    skipped,
    warning,
)

CAUGHT_UP_SHARE = 0.9
"""A control node that has less than this fraction of the Raft log causes a warning."""
SKEW_WARNING_S, NODE_SKEW_WARNING_S = 1.0, 3
"""The clock offsets, in seconds, that cause a warning for control nodes and for worker nodes.

A control node's offset is measured to the millisecond, but a worker node's only to the second.
"""
SKEW_FAILURE_S = 60.0
_ADD_MEMBER = RecoveryStep("add one more", ("holdfast member add",), needs=(Precondition.QUORUM,))


def control_nodes(fact: facts.ClusterFact) -> list[CheckResult]:
    """Check that the control nodes respond and have a leader, and how many more may fail."""
    repair = "run `holdfast repair` here" if fact.is_on_control_node else ""
    if fact.rejected:
        fix = "use valid credentials, such as /var/lib/holdfast/admin.kubeconfig of a control node"
        message = f"your credentials were not accepted: {fact.connection_error}"
        return [failure(message, f"{fix}; if that is the one, {repair}" if repair else fix)]
    if fact.connection_error:
        fix = "check that `holdfast control` is running, and read its log"
        return [failure(fact.connection_error, repair or fix)]
    return problems_or(_membership_summary(fact), _control_node_problems(fact))


def _count(fact: facts.ClusterFact) -> VoterCount:
    voters = [member for member in fact.members if member.voter]
    return VoterCount(len(voters), sum(not member.error for member in voters), fact.replicated)


def _preconditions(fact: facts.ClusterFact) -> set[Precondition]:
    # A follower goes on naming a leader for a moment after that has lost its majority.
    has_leader = any(member.is_leader for member in fact.members) and _count(fact).spare >= 0
    holds = _count(fact).preconditions(has_leader=has_leader)
    holds.update([Precondition.CREDENTIALS] if fact.has_kubeconfig else ())
    holds.update([Precondition.INSTALLED] if fact.is_installed else ())
    return holds


def _control_node_problems(fact: facts.ClusterFact) -> Iterator[CheckResult]:
    count, holds = _count(fact), _preconditions(fact)
    survivors = [member.name for member in fact.members if member.voter and not member.error]
    last_resort = [new_cluster_step(name) for name in survivors[:1]]
    for member in fact.members:
        if member.error:
            effect = (
                "nothing can be written" if count.spare < 0 else f"{count.spare} more may be lost"
            )
            fix = fix_of(applicable([*member_steps(member.name), *last_resort], holds))
            yield failure(f"{member.name} does not answer ({member.error}); {effect}", fix)
        elif member.matched is not None and member.matched < CAUGHT_UP_SHARE:
            message = f"{member.name} has {member.matched:.0%} of the log"
            yield warning(message, "if this persists, check its disk and its link to the leader")
    if not any(member.is_leader for member in fact.members):
        yield failure("there is no leader", "start the control nodes that are down")
    if count.weakness and (steps := applicable([_ADD_MEMBER], holds)):
        yield warning(count.weakness, fix_of(steps))


def _membership_summary(fact: facts.ClusterFact) -> str:
    leader = next((member.name for member in fact.members if member.is_leader), "")
    if len(fact.members) == 1:
        return f"{leader} is the leader and the only control node"
    return f"{len(fact.members)} respond, {leader} is the leader, {_count(fact).spare} may be lost"


def nodes(fact: facts.ClusterFact) -> list[CheckResult]:
    """Check that the nodes can run pods."""
    if fact.connection_error:
        return []
    if fact.nodes_unknown:
        return [skipped(fact.nodes_unknown)]
    if not any(machine.is_leader for machine in fact.members):
        return [skipped("there is no leader, so the state of the nodes is not known")]
    if fact.health_unknown:
        return [*_node_problems(fact), skipped(fact.health_unknown)]
    if len(fact.nodes) > 1 and all(machine.unreachable for machine in fact.nodes):
        message = f"the leader has heard from none of the {len(fact.nodes)} nodes"
        fix = "check the network between the control nodes and the nodes, and the agents' logs"
        return [failure(f"{message}; their pods may still be running", fix)]
    if not fact.nodes:
        fix = "run `holdfast token create`, then join a machine with `holdfast node`"
        return [warning("there are no nodes, so no pod can run", fix)]
    return problems_or(f"{len(fact.nodes)} Ready", _node_problems(fact))


def _node_problems(fact: facts.ClusterFact) -> Iterator[CheckResult]:
    for node in fact.nodes:
        steps = {problem: f"{fix}; or " for problem, fix in node.fixes}
        describe = f"`holdfast describe node {node.name}`"
        if node.unready:
            fix = f"check that `holdfast node` is running there; {describe}"
            message = f"{node.name} is not Ready: {node.unready}"
            yield failure(message, steps.get(node.unready, "") + fix)
            continue
        for problem in node.problems:
            yield failure(f"{node.name}: {problem}", steps.get(problem, "") + describe)
        if node.cordoned:
            fix = f"`holdfast uncordon {node.name}` when its maintenance is over"
            yield warning(f"{node.name} is cordoned: no new pods", fix)


def check_ports(fact: facts.ClusterFact) -> list[CheckResult]:
    """Check that the control nodes' ports accept connections from this machine."""
    problems = [
        failure(f"{member.name} answers, but not on port {port}", "open the port in the firewall")
        for member in fact.members
        for port in member.closed_ports
    ]
    if fact.connection_error:
        return []
    unreachable = [member.name for member in fact.members if member.error]
    if unreachable and not problems:
        return [skipped(f"no answer from {', '.join(unreachable)}")]
    return problems_or("the control nodes' ports are reachable", problems)


def check_clock_offsets(fact: facts.ClusterFact) -> list[CheckResult]:
    """Check the offsets between the machines' clocks, on which certificates and tokens depend."""
    members = {each.name: each.ahead_s for each in fact.members if each.ahead_s is not None}
    nodes = {each.name: each.ahead_s for each in fact.nodes if each.ahead_s is not None}
    if not members and not nodes:
        return []
    leader = next((each.name for each in fact.members if each.is_leader), "")
    base = leader if leader in members else next(iter(members), leader)
    reference = "the leader's" if base == leader else f"that of {base}"
    members = {name: ahead_s - members[base] for name, ahead_s in members.items()}
    samples = [clocks.ClockSample(each, False) for each in (nodes | members).values()]
    cluster_s = clocks.cluster_offset_s(samples)
    if members and abs(cluster_s) > clocks.RIGHT_S:
        reference = "most machines'"
    else:
        cluster_s = 0
    problems = (
        _skew_result(name, offset_s - cluster_s, reference)
        for offsets_s, limit_s in ((members, SKEW_WARNING_S), (nodes, NODE_SKEW_WARNING_S))
        for name, offset_s in offsets_s.items()
        if abs(offset_s - cluster_s) >= limit_s
    )
    return problems_or(f"{len(samples)} agree with {reference}", problems)


def _skew_result(name: str, offset_s: float, reference: str) -> CheckResult:
    direction = "ahead of" if offset_s > 0 else "behind"
    message = f"the clock of {name} is {abs(offset_s):.0f} s {direction} {reference}"
    status = CheckStatus.FAILURE if abs(offset_s) >= SKEW_FAILURE_S else CheckStatus.WARNING
    return CheckResult(
        status, message, f"on {name}: `chronyc makestep`, or `timedatectl set-ntp true`"
    )
