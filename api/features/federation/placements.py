"""The names and rules of Placements, which spread objects over the clusters of a federation.

A template namespace holds templates: plain objects on which no controller acts. A Placement in that
namespace selects templates and clusters. The coordinator publishes each template as a PlacedObject,
and each member creates the real object and describes its state in a PlacementReport.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.objects import template_namespaces

if TYPE_CHECKING:
    from holdfast.api.messages import ApiObject, ObjectView
    from holdfast.api.meta.v1.meta_pb2 import LabelSelector
    from holdfast.api.placements.v1.placements_pb2 import Placement, UnreadyTemplate

RESOURCE = "placements.holdfast.dev"
PLACED = "placedobjects.holdfast.dev"
REPORTS = "placementreports.holdfast.dev"

PLACED_FROM = "holdfast.dev/placed-from"
"""The label with which a member's namespace or object accepts a template namespace, by name."""
REVISION = "holdfast.dev/placed-revision"
"""The label that holds the revision of the template from which an object was last written."""
READER_PREFIX = "reader.placement.holdfast.dev/"
"""Followed by a member's name, the label that lets that member read a PlacedObject."""
AVAILABLE = "holdfast.dev/has-available-replicas"
"""The label of the PlacementReports that can affect another member's share. Only the coordinator
watches the others."""

DIVIDED, DUPLICATED = "Divided", "Duplicated"
CLUSTER_BY_CLUSTER, ALL_AT_ONCE = "ClusterByCluster", "AllAtOnce"
READY, STALLED, DEGRADED = "Ready", "Stalled", "Degraded"
"""The types of a Placement's conditions."""

DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS = "deployments.apps", "statefulsets.apps", "daemonsets.apps"
JOBS, CRON_JOBS = "jobs.batch", "cronjobs.batch"
CLAIMS, AUTOSCALERS = "persistentvolumeclaims", "horizontalpodautoscalers.autoscaling"
SINGLE_CLUSTER = (JOBS, CRON_JOBS)
"""The resources whose objects belong to one cluster for life."""
_NAME_CHARACTERS_MAX = 230


class PlacedPhase(StrEnum):
    """The state of a placed object in one cluster."""

    PROGRESSING = "Progressing"
    READY = "Ready"
    FAILED = "Failed"
    REMOVED = "Removed"
    ORPHANED = "Orphaned"
    """The object exists, but the coordinator does not publish it. It stays as it is."""


def is_system_namespace(name: str) -> bool:
    """Return whether a namespace is reserved for a cluster's own components."""
    return name.startswith("kube-")


def digest(*parts: str) -> str:
    """Return a short hash of some texts, which is a valid label value."""
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:16]


def placed_name(resource: str, template_namespace: str, name: str) -> str:
    """Return the name of a template's PlacedObject and PlacementReports."""
    text = f"{template_namespace}.{resource.partition('.')[0]}.{name}"
    if len(text) <= _NAME_CHARACTERS_MAX:
        return text
    return text[:_NAME_CHARACTERS_MAX].rstrip(".-") + "-" + digest(text)


def object_text(resource: str, name: str) -> str:
    """Return how messages name a template, as in "deployment/web"."""
    return f"{template_namespaces.KINDS.get(resource, resource).lower()}/{name}"


def unready_text(unready: UnreadyTemplate) -> str:
    """Return why a template is not ready, as in "deployment/web in eu: ..."."""
    location = f" in {unready.cluster}" if unready.cluster else ""
    return f"{unready.object}{location}: {unready.message}"


def selects(placement: Placement, labels: Mapping[str, str]) -> bool:
    """Return whether a Placement's selector matches a template's labels."""
    is_deleted = placement.metadata.HasField("deletionTimestamp")
    return not is_deleted and selectors.from_message(placement.spec.selector).matches(labels)


def placement_of(view: ObjectView, template: ApiObject, current: str) -> Placement | None:
    """Return the Placement of a template: `current` while that selects it, or else the first."""
    namespace, labels = template.metadata.namespace, template.metadata.labels
    entry = view.get(RESOURCE, namespace, current)
    if entry is not None and selects(entry.message, labels):
        return entry.message
    candidates = (entry.message for entry in view.list(RESOURCE, namespace))
    return next((candidate for candidate in candidates if selects(candidate, labels)), None)


def matching_members(
    name: str, selector: LabelSelector, members: Mapping[str, Mapping[str, str]]
) -> list[str]:
    """Return the member called `name`, or without a name, those whose labels match `selector`."""
    if name:
        return [name] if name in members else []
    parsed = selectors.from_message(selector)
    return sorted(member for member, labels in members.items() if parsed.matches(labels))


def selected_clusters(
    placement: Placement, members: Mapping[str, Mapping[str, str]]
) -> dict[str, int]:
    """Return the weights of a Placement's clusters in rollout order, given the members' labels."""
    if not placement.spec.clusters:
        return dict.fromkeys(sorted(members), 1)
    weights: dict[str, int] = {}
    for choice in placement.spec.clusters:
        for name in matching_members(choice.name, choice.selector, members):
            weights.setdefault(name, choice.weight)
    return weights


def _effective_weights(weights: Mapping[str, int]) -> Mapping[str, int]:
    return {name: weight for name, weight in weights.items() if weight > 0} or dict.fromkeys(
        weights, 1
    )


def divide(replicas: int, weights: Mapping[str, int], seed: str) -> dict[str, int]:
    """Split replicas by weight, with the D'Hondt method. `seed` decides the ties.

    Leaving out a cluster never lowers another's share, and neither does adding a replica. If all
    weights are 0, they count as equal.
    """
    shares, effective = dict.fromkeys(weights, 0), _effective_weights(weights)
    total = sum(effective.values())
    shares |= {name: replicas * weight // total for name, weight in effective.items()}
    if effective and (remainder := replicas - sum(shares.values())):
        order: Sequence[str] = sorted(effective, key=lambda name: digest(seed, name))
        for _ in range(remainder):
            shares[max(order, key=lambda name: effective[name] / (shares[name] + 1))] += 1
    return shares


def choose_owner(weights: Mapping[str, int], seed: str) -> str:
    """Return the cluster of a Job or CronJob, by weighted rendezvous hashing.

    It ignores which clusters are silent, so that two coordinators on both sides of a partition
    choose the same one.
    """
    effective = _effective_weights(weights)

    def score(name: str) -> float:
        return math.log((int(digest(seed, name), 16) + 1) / 2**64) / effective[name]

    return max(effective, key=score)
