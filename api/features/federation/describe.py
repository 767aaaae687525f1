"""The `describe` page of a FederationMember.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.describe import parts
from holdfast.api.describe.layout import Fields
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.features.federation import federation
from holdfast.api.objects import conditions


def describe_member(member: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a member by its role, state, addresses and ranges. Its keys are left out."""
    spec, own = member.spec, member.spec.membership
    reachable = conditions.condition(member.status.conditions, federation.REACHABLE)
    state = "Unknown"
    if reachable is not None:
        state = f"{reachable.reason} since {parts.format_time(reachable.lastTransitionTime)}"
        state += f": {reachable.message}" if reachable.message else ""
    follows = [("Follows", f"{own.coordinator} (epoch {own.epoch})")]
    return [
        *parts.name_fields(member),
        *parts.labels_and_annotations(member),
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
