"""The health rule of the ClusterNetwork, and what the network adds to those of Nodes and Services.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, repair_step
from holdfast.api.features.federation import peer_nodes
from holdfast.api.features.network.cluster_network import (
    CHANGING,
    RESOURCE,
    EncryptionMode,
)
from holdfast.api.objects.conditions import condition, is_true
from holdfast.api.objects.node_network import WIREGUARD_PORT, EncryptionStage, report_of, stage_of
from holdfast.control.features.network import access, nodes, pool, stages
from holdfast.control.features.network.broken_paths import broken_peers, culprit_of, diagnose_paths
from holdfast.control.features.network.failed_probes import (
    diagnose_coverage,
    diagnose_probes,
    is_proxy_silent,
)
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
    from holdfast.api.core.v1.core_pb2 import Node, Service
    from holdfast.control.cache import CacheEntry

STUCK_S = 60.0
"""How long nodes may take for a stage or a new key."""
_REQUIREMENTS = (
    "make sure that each node runs netproxy of this release, has the kernel's WireGuard or "
    f"wireguard-go, and accepts UDP port {WIREGUARD_PORT}"
)


def register(rules: HealthRules) -> None:
    """Add the rules."""
    rules.add(RESOURCE, diagnose, condition=None)
    rules.extend(["nodes"], _add_to_node)
    rules.extend(["services"], _add_to_service)
    rules.cluster_rules.append(diagnose_coverage)


def diagnose(
    context: DiagnosisContext, entry: CacheEntry[ClusterNetwork], _pods: object
) -> Diagnosis:
    """Report broken paths, what a change waits for, and a network that should be protected."""
    spec, status = entry.message.spec, entry.message.status
    diagnosis = diagnose_paths(context, broken_peers(context))
    diagnosis.summary, is_changing = status.message, status.phase in CHANGING
    if status.observedGeneration < entry.message.metadata.generation:
        diagnosis.await_controller()
    elif is_changing or status.keyRotation.inProgress:
        diagnosis.progress = status.message
        generic.add_warnings(context, entry, diagnosis)
    if status.waitingFor:
        since = (status.stageTime if is_changing else status.keyRotation.startTime).seconds
        diagnosis.report(
            "EncryptionWaiting" if is_changing else "KeyRotationWaiting",
            f"{status.message}, but {'; '.join(status.waitingFor)}",
            _REQUIREMENTS,
            state=context.lasting_after(since, STUCK_S),
            since=since,
        )
        if is_changing:
            command = f"holdfast network encryption {spec.encryption.lower()} --force"
            diagnosis.suggest("to go on although that may cut those nodes off, force it", command)
    if spec.encryption == EncryptionMode.NONE and status.exposure and _has_plain_pair(context):
        diagnosis.report(
            "TrafficUnencrypted",
            f"pod traffic between nodes is not encrypted, although {status.exposure}",
            steps=[
                RecoveryStep(
                    f"allow UDP port {WIREGUARD_PORT} between the nodes, and turn the "
                    "encryption on",
                    ("holdfast network encryption wireguard",),
                )
            ],
            blocks=False,
            is_quiet=True,
            topic="encryption",
        )
    access.report_open(context, entry.message, diagnosis)
    return diagnosis


def _has_plain_pair(context: DiagnosisContext) -> bool:
    """Return whether an exposed node has a peer. Another member may encrypt for both clusters."""
    own = [each.message for each in context.cluster.list("nodes") if nodes.has_proxy(each.message)]
    peers = (each.message.spec for each in context.cluster.list(peer_nodes.RESOURCE))
    return (len(own) > 1 and any(map(nodes.exposure_of, own))) or any(
        peer.routing in nodes.ROUTED and stage_of(peer.networkAnnotations) < EncryptionStage.SENDING
        for peer in peers
    )


def _add_to_node(context: DiagnosisContext, entry: CacheEntry[Node], diagnosis: Diagnosis) -> None:
    name, node = entry.key.name, entry.message
    diagnosis.include(diagnose_probes(context, node))
    access.report_foreign_pods(context, node, diagnosis)
    if is_true(node.status.conditions, "NetworkUnavailable") and not is_proxy_silent(node):
        _explain_condition(context, node, diagnosis)
    if name in broken_peers(context):
        paths = diagnose_paths(context, [name])
        if is_true(node.status.conditions, "NetworkUnavailable"):  # That is reported already.
            paths.update(state=ProblemState.NOTICE)
        diagnosis.include(paths)
    if stage_of(node.metadata.annotations) is not EncryptionStage.ENFORCED:
        return
    state = nodes.encryption_of(node)
    if state.is_up and (obstacle := stages.obstacle(name, state, EncryptionStage.SENDING)):
        since = condition(node.status.conditions, "Ready").lastTransitionTime.seconds
        diagnosis.report(
            "EncryptionUnavailable",
            f"other nodes accept only encrypted pod traffic, but {obstacle}",
            _REQUIREMENTS,
            state=context.lasting_after(since, STUCK_S),
            blocks=False,
        )


def _explain_condition(context: DiagnosisContext, node: Node, diagnosis: Diagnosis) -> None:
    """Give NetworkUnavailable its step, or leave it to the peers that the node only observes."""
    name = node.metadata.name
    # A peer that is down stays in the report for a moment.
    culprits = {
        culprit_of(context, name, path.peer)
        if path.peer in broken_peers(context).get(name, ())
        else path.peer
        for path in report_of(node.metadata.annotations).broken
        if "/" not in path.peer
    }
    others = sorted(culprits) if culprits.isdisjoint(("", name)) else []
    diagnosis.update("NetworkUnavailable", origins=tuple(Key("nodes", "", peer) for peer in others))
    diagnosis.propose("NetworkUnavailable", repair_step(others[0] if others else name))
    # A failed probe says more than the condition.
    diagnosis.problems.sort(key=lambda problem: problem.reason == "NetworkUnavailable")


def _add_to_service(
    context: DiagnosisContext, entry: CacheEntry[Service], diagnosis: Diagnosis
) -> None:
    service = entry.message
    # The Event only repeats the problem, and outlasts it.
    diagnosis.problems = [each for each in diagnosis.problems if each.reason != pool.REASON]
    if problem := pool.address_problem(context.cluster, service):
        hint = "reach it at the nodes' own addresses, or through the provider's load balancer"
        diagnosis.report(pool.REASON, problem, hint, label="Unreachable", blocks=False)
    stays_on_node = "Cluster" not in (
        service.spec.internalTrafficPolicy,
        service.spec.externalTrafficPolicy,
    )
    if (
        broken_peers(context)
        and not stays_on_node
        and context.may("list", "pods", entry.key.namespace)
    ):
        diagnosis.include(diagnose_paths(context, pool.serving_nodes(context.cluster, service)))
