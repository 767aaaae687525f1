"""Refuses a release whose constraints leave a service no node, before it stops any pod (I20).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects import affinity, slots
from holdfast.api.objects.storage import claims
from holdfast.applications.model import descriptions, objects

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService
    from holdfast.applications.controller.candidates import CandidateObject, ReleaseCandidate
    from holdfast.control.controllers.reconcile import ClusterView


def errors(view: ClusterView, candidate: ReleaseCandidate) -> Iterator[str]:
    """Yield a sentence for each service whose new pods could not be placed.

    A node that is down or drained counts, because that passes.
    """
    starting = {each.change.key: each for each in candidate.objects if each.starts_pods}
    for service in candidate.spec.services:
        workload = starting.get(descriptions.workload_of(candidate.spec, service))
        if not (workload and service.placement.ByteSize()):
            continue
        if reason := _obstacle(view, candidate.namespace, service, workload):
            yield f"{candidate.key_of(service.name, 'deploy.placement')}: {reason}"


def _obstacle(
    view: ClusterView, namespace: str, service: ApplicationService, workload: CandidateObject
) -> str:
    pod, tree, placement = workload.pod(), workload.change.after, service.placement
    suitable = {
        entry.key.name
        for entry in view.list("nodes")
        if affinity.matches_node(pod.spec, entry.message.metadata.labels, entry.key.name)
    }
    if not suitable:
        return _describe_mismatch(service)
    replicas = tree["spec"].get("replicas", 1) if tree else 1
    if placement.maxPerNode and (room := placement.maxPerNode * len(suitable)) < replicas:
        return f"max_replicas_per_node leaves room for {room} of its {replicas} replicas"
    if placement.everyNode:
        return ""
    mounted, patterns = objects.claims_of(tree), slots.claim_patterns(pod.metadata.annotations)
    mounted |= {
        slots.claim_name(first, patterns[first], number)
        for first in patterns
        for number in range(2, min(replicas, len(view.list(claims.CLAIMS, namespace)) + 1) + 1)
    }
    for name in sorted(mounted):
        claim = view.get(claims.CLAIMS, namespace, name)
        volume = claim and view.get(claims.VOLUMES, "", claim.message.spec.volumeName)
        if volume and (node := node_of(volume.message)) and node not in suitable:
            return (
                f"its volume {name} is on {node}, which the constraints exclude. Move it first:"
                f" holdfast volume move {name} --to {min(suitable)} -n {namespace}"
            )
    return ""


def _describe_mismatch(service: ApplicationService) -> str:
    rules = ", ".join(
        f"{each.key}{'!=' if each.operator == 'NotIn' else '='}{'|'.join(each.values)}"
        for each in service.placement.constraints
    )
    if service.pod.nodes:
        listed = " or ".join(service.pod.nodes)
        return f"a bind mount keeps it on {listed}, which does not match {rules}; pass --bind-node"
    advice = "An administrator labels one with: holdfast label node NAME KEY=VALUE"
    return f"no node matches {rules or 'its platform'}. {advice}"
