"""The health rules of a federation's members and of their nodes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.federation import federation, peer_nodes
from holdfast.api.features.federation.peer_nodes import PeerRouting
from holdfast.api.kinds.cells import duration
from holdfast.control.features.federation.multicluster import health as multicluster_health
from holdfast.control.features.federation.placement import health as placement_health
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.planning.diagnosis.rules import HealthRules, ProblemRank

if TYPE_CHECKING:
    from holdfast.api.federation.v1.federation_pb2 import FederationMember
    from holdfast.api.peernodes.v1.peernodes_pb2 import PeerNode
    from holdfast.control.cache import CacheEntry
_SUMMARIES: dict[str, str] = {
    PeerRouting.AUTO: "its pods are routed directly on a shared network, and otherwise tunnelled",
    PeerRouting.TUNNEL: "its pods are reached through the vxlan tunnel",
    PeerRouting.EXTERNAL: "its pods are routed by the network, not by Holdfast",
}


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(federation.RESOURCE, diagnose, rank=ProblemRank.NODE)
    rules.add(peer_nodes.RESOURCE, diagnose_peer_node, rank=ProblemRank.NODE, condition=None)
    rules.cluster_rules.append(diagnose_succession)
    placement_health.register(rules)
    multicluster_health.register(rules)


def diagnose(
    context: DiagnosisContext, entry: CacheEntry[FederationMember], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report why this cluster cannot work with a member, and what to do about it."""
    member, name = entry.message, entry.key.name
    role = "the coordinator" if member.status.coordinator else "a member"
    is_local, trouble = federation.is_local(member), federation.trouble_of(member)
    if trouble is None:
        if is_local and member.metadata.HasField("deletionTimestamp"):
            return Diagnosis(summary="it is this cluster, which is leaving the federation")
        state = "is this cluster" if is_local else "has not been reported as silent"
        return Diagnosis(summary=f"it is {role}, and {state}")
    diagnosis, since = Diagnosis(), trouble.lastTransitionTime.seconds
    if trouble.status != "False":
        diagnosis.report(
            "OutOfStep", trouble.message, since=since, label="Out of step", blocks=False
        )
        if not is_local:
            diagnosis.suggest(f"check that {name} reaches the coordinator, whose list it copies")
        return diagnosis
    silence = duration(context.now - since)
    endpoints = ", ".join(member.spec.endpoints)
    diagnosis.report(
        "Silent",
        f"it has been silent for {silence}: {trouble.message}",
        f"check that its control nodes run, and that this cluster's can connect to {endpoints}",
        since=since,
        detail=trouble.message,
        headline=trouble.message,
        blocks=False,
    )
    if member.status.coordinator:
        hint = "if it is gone for good, take over in a member that may coordinate"
        diagnosis.suggest(hint, "holdfast federation takeover")
    else:
        hint = "if it is gone for good, remove it in the coordinator"
        command, loss = f"holdfast federation remove {name}", f"the membership of {name}"
        diagnosis.propose("Silent", RecoveryStep(hint, (command,), erases=loss))
    return diagnosis


def diagnose_succession(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report a federation in which no member could take over from the coordinator."""
    members = [entry.message for entry in context.list(federation.RESOURCE)]
    candidates = [member for member in members if member.spec.mayCoordinate]
    others = [member.metadata.name for member in members if not member.spec.mayCoordinate]
    if len(candidates) != 1 or not others:
        return {}
    patch = ("--type=merge", "-p", '{"spec":{"mayCoordinate":true}}')
    command = shell_line("holdfast", "patch", f"federationmember/{others[0]}", *patch)
    text = f"if you trust {others[0]} with all placed Secrets, let it take over"
    diagnosis, is_coordinator = Diagnosis(), federation.is_local(candidates[0])
    diagnosis.report(
        "NoSuccessor",
        f"no member could take over if the coordinator {candidates[0].metadata.name} were lost",
        "in the coordinator, set spec.mayCoordinate of another FederationMember",
        steps=[RecoveryStep(text, (command,))] if is_coordinator else [],
        is_quiet=not is_coordinator,  # Only the coordinator's administrators can change it.
    )
    return {"federation": diagnosis}


def diagnose_peer_node(
    _context: DiagnosisContext, entry: CacheEntry[PeerNode], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Examine a PeerNode."""
    spec = entry.message.spec
    diagnosis = Diagnosis(summary=_SUMMARIES.get(spec.routing, ""))
    if spec.routing == PeerRouting.NONE:
        hint = f"correct the node {spec.nodeName} in the cluster {spec.member}"
        diagnosis.report(
            "NotRouted",
            f"its pods are not routed, because {spec.message}",
            hint,
            since=entry.message.metadata.creationTimestamp.seconds,
            label="Not routed",
            detail=spec.message,
            blocks=False,
        )
    return diagnosis
