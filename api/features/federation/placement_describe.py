"""The `describe` output for a Placement.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api import selectors
from holdfast.api.describe import parts
from holdfast.api.describe.layout import DescribeTable, Fields
from holdfast.api.describe.related import RelatedObjects


def describe_placement(placement: Any, related: RelatedObjects, now: float) -> Fields:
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
        *parts.name_fields(placement),
        *parts.labels_and_annotations(placement),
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


def _selector(selector: Any) -> str:
    return str(selectors.from_message(selector)) or "<all>"
