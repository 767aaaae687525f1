"""The health rules of the control nodes as a group: replication, elections and version skew.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import release
from holdfast.api.advice.member_rules import VoterCount, member_steps, version_problems
from holdfast.api.advice.recovery_steps import Precondition
from holdfast.api.features.machines import machines
from holdfast.api.objects import readiness
from holdfast.control.features.machines.member_history import MemberHistory
from holdfast.control.planning.diagnosis import nodes
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.control.store.replicated.members import MemberStatus

SUSPECT_S = 5.0
"""How long a member may stall before its health is unknown."""
STALLED_S = 30.0
"""How long it may stall before that is a problem. By then its Machine says whether it is down."""
SNAPSHOT_S = 600.0
"""The same, while it receives a snapshot."""
ELECTIONS_MIN, ELECTION_WINDOW_S = 5, 600.0
"""So many elections in this time are a problem. A rolling restart shows a node fewer."""
STABLE_S = 180.0
"""How long one leader must last to end that problem."""


def preconditions(context: DiagnosisContext) -> set[Precondition]:
    """Return what holds for the members."""
    history = context.find(MemberHistory)
    members = history.members.values() if history else ()
    count = VoterCount(len(members), len(members) - len(history.stalled_since if history else ()))
    holds = count.preconditions(has_leader=any(member.leads for member in members))
    return holds | ({Precondition.CREDENTIALS} if context.may("delete", "nodes") else set())


def diagnose_members(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report each member that does not replicate, under its name."""
    if (history := context.find(MemberHistory)) is None:
        return {}
    stalled = ((history.members[key], since) for key, since in history.stalled_since.items())
    return {
        status.member.name: _diagnose_member(context, status, since)
        for status, since in stalled
        if context.has_lasted(since, SUSPECT_S)
        and not nodes.is_in_maintenance(context, status.member.name)
    }


def _diagnose_member(context: DiagnosisContext, status: MemberStatus, since: float) -> Diagnosis:
    name, diagnosis = status.member.name, Diagnosis()
    if not context.has_lasted(since, SNAPSHOT_S if status.receives_snapshot else STALLED_S):
        return Diagnosis(unmeasured="the leader waits for this control node to confirm its log")
    origins = [Key(machines.RESOURCE, "", name)]
    if (node := context.cluster.get("nodes", "", name)) and not readiness.node_ready(node.message):
        origins.append(node.key)
    diagnosis.report(
        "MemberNotReplicating",
        f"the control node {name} does not replicate: the leader's writes to {status.member.peer} "
        "are not confirmed, so it cannot replace another one that fails",
        steps=member_steps(name),
        since=since,
        label="Not replicating",
        origins=tuple(origins),
    )
    return diagnosis


def diagnose_elections(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report that the leader keeps changing."""
    history = context.find(MemberHistory)
    elections = history.elections if history else ()
    recent = [at for at in elections if 0 <= context.now - at < ELECTION_WINDOW_S]
    if len(recent) < ELECTIONS_MIN or context.now >= recent[-1] + STABLE_S:
        return {}
    diagnosis = Diagnosis()
    diagnosis.report(
        "FrequentElections",
        f"the control nodes have elected a leader {len(recent)} times in "
        f"{ELECTION_WINDOW_S / 60:g} minutes, and writes wait during each election",
        "on each control node, look for a slow disk, a lack of memory and a lossy network",
        "holdfast check",
        since=recent[0],
    )
    return {"elections": diagnosis}


def diagnose_versions(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report the programs whose versions are not known to work with the leader's."""
    history, diagnosis = context.find(MemberHistory), Diagnosis()
    members = history.members.values() if history else ()
    releases = [(item.member.name, item.release.version) for item in members if item.release]
    runtimes = []
    for entry in context.list("nodes"):
        info = entry.message.status.nodeInfo
        releases.append((entry.key.name, info.kubeletVersion))
        runtimes.append((entry.key.name, info.containerRuntimeVersion))
    found = version_problems(release.BASE_VERSION, releases, runtimes)
    unsupported = [problem for problem in found if not problem.is_supported]
    if not unsupported:
        return {}
    first = unsupported[0]
    others = sorted({problem.machine for problem in unsupported} - {first.machine})
    more = f"; these machines are not supported either: {format_names(others)}" if others else ""
    diagnosis.report("VersionUnsupported", first.message + more, first.fix, "holdfast check")
    return {"versions": diagnosis}
