"""The `describe` output for FederationMembers and Placements.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.describe import parts
from holdfast.api.describe.layout import DescribeTable, Fields
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.features.federation import federation, placements
from holdfast.api.objects import conditions

if TYPE_CHECKING:
    from holdfast.api.describe.hooks import Describers
    from holdfast.api.federation.v1.federation_pb2 import FederationMember
    from holdfast.api.meta.v1.meta_pb2 import LabelSelector
    from holdfast.api.placements.v1.placements_pb2 import Placement


def describe_member(member: FederationMember, related: RelatedObjects, now: float) -> Fields:
    """Describe a member by its role, state, addresses and ranges. Its keys are left out."""
    spec, own = member.spec, member.spec.membership
    reachable = conditions.condition(member.status.conditions, federation.REACHABLE)
    state = "Unknown"
    if reachable is not None:
        state = f"{reachable.reason} since {parts.format_time(reachable.lastTransitionTime)}"
        state += f": {reachable.message}" if reachable.message else ""
    follows = [("Follows", f"{own.coordinator} (epoch {own.epoch})")]
    return [
        *parts.metadata_fields(member),
        ("CreationTimestamp", parts.format_time(member.metadata.creationTimestamp)),
        ("State", state),
        *(follows if federation.is_local(member) else ()),
        ("Coordinator", "yes" if member.status.coordinator else "no"),
        ("May Coordinate", "yes" if spec.mayCoordinate else "no"),
        ("Grace Period", f"{spec.gracePeriodSeconds}s"),
        ("Endpoints", ", ".join(spec.endpoints) + (" (fixed)" if spec.fixedEndpoints else "")),
        ("Pod Ranges", ", ".join(spec.podCIDRs)),
        ("Service Ranges", ", ".join(spec.serviceCIDRs)),
        ("Cluster ID", spec.clusterID),
        ("Events", parts.events_table(related.events, now)),
    ]


def describe_placement(placement: Placement, related: RelatedObjects, now: float) -> Fields:
    """Describe what a Placement selects, and the state of its objects in each cluster."""
    spec, status = placement.spec, placement.status
    choices = [
        [choice.name or _selector(choice.selector), str(choice.weight)] for choice in spec.clusters
    ]
    overrides = [
        [item.cluster or _selector(item.clusterSelector), item.kind, item.name or "<all>"]
        for item in spec.overrides
    ]
    clusters = [
        [cluster.name, "silent", "silent"]
        if cluster.silent
        else [
            cluster.name,
            f"{cluster.readyObjects}/{cluster.objects}",
            f"{cluster.availableReplicas}/{cluster.replicas}",
        ]
        for cluster in status.clusters
    ]
    unready = [[item.object, item.cluster or "-", item.message] for item in status.unready]
    return [
        *parts.metadata_fields(placement),
        ("Selector", _selector(spec.selector)),
        ("Replica mode", spec.replicaMode),
        ("Rollout", spec.rollout),
        ("Weights", DescribeTable(("Clusters", "Weight"), choices or [["<all>", "1"]])),
        ("Overrides", DescribeTable(("Clusters", "Kind", "Name"), overrides)),
        ("Clusters", DescribeTable(("Name", "Ready Objects", "Available Pods"), clusters)),
        ("Not ready", DescribeTable(("Object", "Cluster", "Message"), unready)),
        ("Conditions", parts.conditions_table(status.conditions)),
        ("Events", parts.events_table(related.events, now)),
    ]


def _selector(selector: LabelSelector) -> str:
    return str(selectors.from_message(selector)) or "<all>"


def register(describers: Describers) -> None:
    """Add the pages of this feature."""
    describers.pages[federation.RESOURCE] = describe_member
    describers.pages[placements.RESOURCE] = describe_placement
