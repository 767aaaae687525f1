"""Computes how many replicas of a placed workload one cluster runs.

Each member computes its own share, from its own view of who is silent. The views can differ during
a partition, and the clusters together then run more replicas than the template asks for.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.federation import placements
from holdfast.control.features.federation.placement.state import name_of

if TYPE_CHECKING:
    from holdfast.api.placements.v1.placements_pb2 import PlacedObjectSpec, PlacedState


class ReplicaShare(NamedTuple):
    """The replicas of one cluster."""

    replicas: int
    surplus: int
    """How many of them the cluster keeps only until other clusters have theirs available."""


def division_of(spec: PlacedObjectSpec) -> str:
    """Return a hash of the inputs of the shares, or "" if the object has no replicas."""
    if not spec.HasField("replicas"):
        return ""
    weights = [f"{item.name}={item.weight}" for item in spec.clusters if not item.leaving]
    return placements.digest(str(spec.replicas), str(spec.divided), *weights)


def share_of(
    spec: PlacedObjectSpec,
    cluster: str,
    current: int,
    is_silent: Callable[[str], bool],
    report_of: Callable[[str], PlacedState | None],
) -> ReplicaShare:
    """Return the share of a cluster that runs `current` replicas now.

    The replicas are divided among the clusters that are not silent. A cluster that has more than
    that gives up a replica only once it is available elsewhere. A silent cluster may still run its
    replicas, so it keeps the exclusive ones, and those that move stop first.
    """
    weights = {
        item.name: item.weight
        for item in spec.clusters
        if not item.leaving and (spec.exclusive or not is_silent(item.name))
    }
    if spec.divided:
        targets = placements.divide(spec.replicas, weights, name_of(spec))
    else:
        targets = dict.fromkeys(weights, spec.replicas)
    target = targets.pop(cluster, 0)
    if current <= target or spec.exclusive:
        return ReplicaShare(target, 0)
    # A peer that divides differently may be counting on this cluster's replicas in turn.
    division = division_of(spec)
    elsewhere = sum(
        max(0, min(report.availableReplicas, report.desiredReplicas, peer_target))
        for peer, peer_target in targets.items()
        if (report := report_of(peer)) is not None and report.division == division
    )
    replicas = max(target, min(current, spec.replicas - elsewhere))
    return ReplicaShare(replicas, replicas - target)
