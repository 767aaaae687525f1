"""Computes the next version of a template's record: its content, its clusters and its rollout.

`publisher` calls these functions in the coordinator. They change a copy of the record's spec.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.features.federation import placements
from holdfast.api.features.federation.placements import PlacedPhase
from holdfast.api.features.federation.rules import parse_patch
from holdfast.api.objects import surge, template_namespaces
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.placements.v1.placements_pb2 import PlacedCluster, PlacedObjectSpec
from holdfast.control.features.federation.placement import manifests
from holdfast.control.features.federation.placement.state import PeerKnowledge, name_of

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind
    from holdfast.api.placements.v1.placements_pb2 import PlacedState, Placement
    from holdfast.control.cache import CacheEntry


@dataclass(frozen=True, slots=True)
class PublishContext:
    """What the next version of one record depends on, besides its template and Placement."""

    peers: PeerKnowledge
    report_of: Callable[[str], PlacedState | None]
    """Returns a cluster's report about the record."""
    token: str
    """The token for a removal that starts now. No earlier removal of the object has had it."""
    is_awaited: Callable[[str], bool]
    """Returns whether the rollout of another template of the Placement waits for a cluster."""
    has_deployments: Callable[[str], bool]
    """Returns whether a cluster still has a Deployment of the Placement."""

    def has_removed(self, cluster: str, token: str) -> bool:
        """Return whether a cluster has carried out a removal, or is not a member any more."""
        if cluster not in self.peers.federation.members:
            return True
        report = self.report_of(cluster)
        return bool(token) and report is not None and report.removal == token


def version_of(template: CacheEntry) -> int:
    """Return a number that changes with a template's content, but not with its status."""
    return int(template.message.metadata.generation or template.revision)


def readers_of(spec: PlacedObjectSpec, peers: PeerKnowledge) -> list[str]:
    """Return the members that have the object, get it, or may have to restore its template."""
    listed = {cluster.name for cluster in spec.clusters}
    members = peers.federation.members.values()
    return sorted(item.name for item in members if item.may_coordinate or item.name in listed)


def mark_deleted(spec: PlacedObjectSpec, token: str) -> None:
    """Tell the members to remove the object, unless the record does so already."""
    spec.removal = spec.removal or token
    for field in ("manifest", "lastApplied", "overrides", "waitingFor", "placement"):
        spec.ClearField(field)


def inherit(spec: PlacedObjectSpec) -> None:
    """Adapt a record of an earlier coordinator, whose template is restored in the same commit.

    The record may be outdated, so the removals that it orders are given up.
    """
    spec.ClearField("templateUID")
    _set_clusters(spec, [cluster for cluster in spec.clusters if not cluster.leaving])


def is_replaced(spec: PlacedObjectSpec, template: CacheEntry) -> bool:
    """Return whether the record's template was deleted, and `template` is a new one."""
    return bool(spec.removal) or spec.templateUID not in ("", template.message.metadata.uid)


def set_content(spec: PlacedObjectSpec, kind: Kind, template: CacheEntry) -> None:
    """Copy a template into its record."""
    metadata = template.message.metadata
    if is_replaced(spec, template):
        spec.replacement = True
        for field in ("instance", "revision", "removal", "waitingFor"):
            spec.ClearField(field)
    spec.instance = spec.instance or metadata.uid
    spec.templateUID, spec.templateVersion = metadata.uid, version_of(template)
    spec.manifest = manifests.manifest_of(kind, template.message)
    spec.lastApplied = metadata.annotations.get(LAST_APPLIED, "")
    if spec.resource in manifests.SCALED:
        spec.replicas = template.message.spec.replicas
    spec.ClearField("exclusive")
    if spec.resource == placements.DEPLOYMENTS:
        deployment = template.message
        if surge.overlap_risk(deployment.spec.template, deployment, spec.replicas):
            spec.exclusive = True


def place(
    spec: PlacedObjectSpec,
    placement: Placement | None,
    weights: Mapping[str, int],
    context: PublishContext,
) -> None:
    """Set the clusters, the overrides and the revision, and take the next step of the rollout.

    If no Placement or no cluster is selected, the clusters keep what they have.
    """
    spec.placement = placement.metadata.name if placement else ""
    spec.placementGeneration = placement.metadata.generation if placement else 0
    if placement is None or not weights:
        _set_revision(spec)
        spec.ClearField("waitingFor")
        return
    is_divided = placement.spec.replicaMode == placements.DIVIDED
    spec.divided = is_divided and spec.resource == placements.DEPLOYMENTS
    is_first = not spec.clusters or not spec.revision
    if spec.resource not in placements.SINGLE_CLUSTER:
        _select_clusters(spec, weights, context)
    elif not spec.clusters:
        spec.clusters.add(name=placements.choose_owner(weights, name_of(spec)), weight=1)
    _resolve_overrides(spec, placement, context.peers)
    _set_revision(spec)
    is_gradual = placement.spec.rollout == placements.CLUSTER_BY_CLUSTER
    if is_gradual and not is_first and spec.resource not in placements.SINGLE_CLUSTER:
        _advance(spec, context)
        return
    spec.ClearField("waitingFor")
    for cluster in spec.clusters:
        cluster.ClearField("held")


def _set_clusters(spec: PlacedObjectSpec, clusters: list[PlacedCluster]) -> None:
    copies = PlacedObjectSpec(clusters=clusters).clusters
    del spec.clusters[:]
    spec.clusters.extend(copies)


def _select_clusters(
    spec: PlacedObjectSpec, weights: Mapping[str, int], context: PublishContext
) -> None:
    """List the selected clusters, followed by those that have yet to remove their object."""
    held = {cluster.name: cluster.held for cluster in spec.clusters if not cluster.leaving}
    is_rolling = bool(spec.waitingFor) or any(held.values())
    clusters = [
        PlacedCluster(name=name, weight=weight, held=held.get(name, is_rolling))
        for name, weight in weights.items()
    ]
    for old in spec.clusters:
        if old.name in weights or context.has_removed(old.name, old.removal):
            continue
        # The pods of a leaving Deployment need their configuration and Services to the end.
        may_go = spec.resource == placements.DEPLOYMENTS or not context.has_deployments(old.name)
        removal = old.removal or (context.token if may_go else "")
        clusters.append(PlacedCluster(name=old.name, leaving=True, removal=removal))
    _set_clusters(spec, clusters)


def _resolve_overrides(spec: PlacedObjectSpec, placement: Placement, peers: PeerKnowledge) -> None:
    del spec.overrides[:]
    listed = {cluster.name for cluster in spec.clusters if not cluster.leaving}
    for override in placement.spec.overrides:
        kind = template_namespaces.KINDS[spec.resource]
        if override.kind != kind or override.name not in ("", spec.name):
            continue
        members = placements.matching_members(
            override.cluster, override.clusterSelector, peers.member_labels
        )
        if clusters := [name for name in members if name in listed]:
            patch = manifests.to_text(parse_patch(override.patch))
            spec.overrides.add(clusters=clusters, patch=patch)


def _set_revision(spec: PlacedObjectSpec) -> None:
    """Compute the revision, and hold all clusters back if it is new."""
    overrides = [f"{','.join(item.clusters)} {item.patch}" for item in spec.overrides]
    # The instance is a salt, because members that may not read a Secret see its revision.
    revision = placements.digest(spec.instance, spec.manifest, *overrides)
    if revision != spec.revision:
        spec.revision = revision
        spec.ClearField("waitingFor")
        for cluster in spec.clusters:
            cluster.held = True


def _advance(spec: PlacedObjectSpec, context: PublishContext) -> None:
    """Release the revision to the next cluster, once the one before is ready with it.

    A silent cluster is passed over, and gets its turn when it returns.
    """
    is_silent = context.peers.is_silent
    clusters = [cluster for cluster in spec.clusters if not cluster.leaving]
    reached = next((cluster for cluster in clusters if cluster.name == spec.waitingFor), None)
    if reached is not None and not reached.held and not is_silent(reached.name):
        report = context.report_of(reached.name)
        if report is None or (report.revision, report.phase) != (spec.revision, PlacedPhase.READY):
            return
    held = [cluster for cluster in clusters if cluster.held]
    following = next((cluster for cluster in held if not is_silent(cluster.name)), None)
    if following is None:
        spec.waitingFor = held[0].name if held else ""
        return
    spec.waitingFor = following.name
    earlier = [cluster.name for cluster in clusters[: clusters.index(following)]]
    following.held = any(context.is_awaited(name) and not is_silent(name) for name in earlier)
