"""Decides which backup a standby follows, what it may write, and what its claims hold.

A standby changes only the objects that carry its UID in the annotation `OWNER`. A new Standby of
the same name therefore never overwrites what an earlier one has promoted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.bulk.batching import CRD_RESOURCE, BulkKey
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups, restores
from holdfast.api.features.backups.restore import applications, choice, exclusions, plan
from holdfast.api.features.backups.restore.objects import (
    NAMESPACES,
    BackupContents,
    JsonObject,
    RestoreScope,
    annotation,
    label,
    value_at,
)
from holdfast.api.features.backups.restore.plan import RestoreAction, RestoreItem, RestorePlan
from holdfast.api.features.federation import placements
from holdfast.api.kinds.columns.storage import LEGACY_CLASS_ANNOTATION
from holdfast.api.objects.storage import claims
from holdfast.api.objects.template_namespaces import KINDS, TEMPLATES_FOR
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.messages import ApiObject
    from holdfast.api.standbys.v1.standbys_pb2 import Standby

OWNER = "holdfast.dev/standby"
"""The standby's UID and the object's name, so that a user's copy of the object does not count."""
DATA = "holdfast.dev/standby-data"
"""A claim annotation: the `VolumeSource` whose files the volume has, once the claim is filled."""
INCOMING = "holdfast.dev/standby-incoming"
"""A claim annotation: the `VolumeSource` by which a node may already have replaced those files."""
FOREIGN = "was not restored by this standby, and keeps its own data"
WARNINGS_MAX = 20

_RBAC = "rbac.authorization.k8s.io"
FOUNDATIONS = (NAMESPACES, claims.CLASSES)
"""The resources that claims need."""
REMOVABLE = (
    claims.CLASSES,
    "serviceaccounts",
    "secrets",
    "configmaps",
    "services",
    "priorityclasses.scheduling.k8s.io",
    *(f"{name}.{_RBAC}" for name in ("roles", "rolebindings")),
    *(f"{name}.{_RBAC}" for name in ("clusterroles", "clusterrolebindings")),
)
"""The passive resources whose deletion takes nothing else with it."""
_PASSIVE = (NAMESPACES, CRD_RESOURCE, *REMOVABLE)


class VolumeSource(NamedTuple):
    """The files of a claim in one backup."""

    backup: str
    snapshot: str

    @property
    def text(self) -> str:
        """The form in a claim's annotations."""
        return f"{self.backup} {self.snapshot}"


@dataclass(frozen=True, slots=True)
class StandbyTarget:
    """One backup, as a standby restores it."""

    contents: BackupContents
    items: Sequence[RestoreItem]
    """The objects to restore, in order."""
    sources: Mapping[BulkKey, VolumeSource]
    """The files of each claim that has some in the backup."""
    old_nodes: Mapping[BulkKey, str]
    """The node of each of these claims in the other cluster."""


def scope_of(standby: Standby) -> RestoreScope:
    """Return the part of each backup that a standby restores."""
    namespaces = {name: name for name in standby.spec.namespaces}
    return RestoreScope(namespaces, storage_classes=dict(standby.spec.storageClasses))


def build_target(
    standby: Standby, backup: Backup, objects: Mapping[BulkKey, JsonObject], urls: Iterable[str]
) -> StandbyTarget:
    """Return what to restore of a backup. `urls` are this cluster's repositories'."""
    name = backup.metadata.name
    volumes = {
        BulkKey(claims.CLAIMS, volume.namespace, volume.claim): volume
        for volume in backup.status.volumes
        if volume.snapshot
    }
    contents = BackupContents(name, objects, {key: item.bytes for key, item in volumes.items()})
    items = plan.prepare(contents, scope_of(standby), urls).items
    for item in items:
        for key in (OWNER, DATA, INCOMING):  # The other cluster may once have been a standby.
            item.tree["metadata"]["annotations"].pop(key, None)
        if item.key.resource == NAMESPACES:  # A placed workload would start on the standby's data.
            item.tree["metadata"]["labels"].pop(placements.PLACED_FROM, None)
    keys = [item.key for item in items if item.data_bytes is not None]
    sources = {key: VolumeSource(name, volumes[key].snapshot) for key in keys}
    return StandbyTarget(contents, items, sources, {key: volumes[key].node for key in keys})


def newest_backup(standby: Standby, available: Iterable[Backup], own_cluster: str) -> Backup:
    """Return the newest backup to follow, which is never older than the restored one.

    One that lacks some data is followed for the sake of the rest, but an inconsistent one only if
    there is no other. Raises ApiError if there is none, or if the choice would be a guess.
    """
    spec, status = standby.spec, standby.status
    followed = status.backup.cluster or status.nextBackup.cluster
    candidates = [
        backup
        for backup in available
        if backup.status.cluster != own_cluster and followed in ("", backup.status.cluster)
    ]
    if not spec.namespaces and not spec.schedule:
        # Older ones count too: if the restored backup is deleted, a part must not take its place.
        whole = [b for b in candidates if backups.is_usable(b) and not b.spec.namespaces]
        candidates = whole or candidates
    restored_at = status.backup.startTime.seconds
    candidates = [backup for backup in candidates if backups.taken_at(backup) >= restored_at]
    try:
        best = choice.newest(
            candidates,
            repository=spec.repository,
            schedule=spec.schedule,
            namespaces=spec.namespaces,
        )
    except ApiError as error:
        if error.reason is Reason.NOT_FOUND:
            origin = "the followed cluster" if followed else "another cluster"
            raise ApiError(error.reason, f"{error.message} that {origin} made") from None
        message = "the backups are of several clusters or sets of namespaces: name a schedule"
        raise ApiError(error.reason, f"{message} that only one cluster has") from None
    consistent = (
        backup
        for backup in filter(backups.is_usable, candidates)
        if _origin(backup) == _origin(best)
        and all(
            backups.is_consistent(volume)
            for volume in backup.status.volumes
            if not spec.namespaces or volume.namespace in spec.namespaces
        )
    )
    return max(consistent, key=backups.age_order, default=best)


def _origin(backup: Backup) -> tuple[str, ...]:
    spec = backup.spec
    return backup.status.cluster, spec.repository, spec.schedule, *spec.namespaces


def is_passive(item: RestoreItem) -> bool:
    """Return whether an object does nothing on its own, so that it can precede the promotion."""
    if item.key.resource == "services":  # These would attract traffic from outside.
        spec = item.tree.get("spec", {})
        return spec.get("type") != "LoadBalancer" and not spec.get("externalIPs")
    if applications.is_history(item.key, item.tree) or applications.is_migration_request(item.key):
        return False  # The leader would delete a record whose release is missing.
    return item.key.resource in _PASSIVE


def passive_items(target: StandbyTarget) -> list[RestoreItem]:
    """Return the objects to write before the promotion.

    Templates wait, because a coordinator would publish them, and any other member rejects them.
    """
    template_namespaces = {
        item.key.name
        for item in target.items
        if item.key.resource == NAMESPACES and label(item.tree, TEMPLATES_FOR)
    }
    return [
        item
        for item in target.items
        if is_passive(item)
        and not (item.key.namespace in template_namespaces and item.key.resource in KINDS)
    ]


def owner_mark(uid: str, key: BulkKey) -> str:
    """Return the value of `OWNER` for an object of the standby with this UID."""
    return f"{uid} {key.namespace}/{key.name}"


def owns(uid: str, key: BulkKey, message: ApiObject) -> bool:
    """Return whether the standby with this UID has restored an object."""
    return message.metadata.annotations.get(OWNER) == owner_mark(uid, key)


def marked(item: RestoreItem, uid: str) -> RestoreItem:
    """Return a copy of the item whose object belongs to the standby with this UID."""
    tree = {**item.tree, "metadata": copy.deepcopy(item.tree["metadata"])}
    tree["metadata"]["annotations"][OWNER] = owner_mark(uid, item.key)
    return replace(item, tree=tree)


def following_plan(
    backup: str, items: Sequence[RestoreItem], existing: Mapping[BulkKey, JsonObject], uid: str
) -> RestorePlan:
    """Return the plan that updates the standby's own objects, and keeps all others.

    It links no owners, because the removal of an owner would then remove more than was decided.
    """

    def is_own(key: BulkKey) -> bool:
        current = existing.get(key)
        if current is not None and exclusions.is_default_account(key, current):
            return is_own(BulkKey(NAMESPACES, "", key.namespace))
        return current is None or annotation(current, OWNER) == owner_mark(uid, key)

    prepared = [
        replace(marked(item, uid) if is_own(item.key) else item, saved={"metadata": {}})
        for item in items
    ]
    decided = plan.decide(
        RestorePlan(backup, prepared, {}, ()), RestoreScope(overwrite=True), existing, ()
    )
    kept = [
        replace(item, action=RestoreAction.KEEP)
        if item.action is RestoreAction.REPLACE and not is_own(item.key)
        else item
        for item in decided.items
    ]
    return replace(decided, items=kept)


def promotion_plan(
    target: StandbyTarget, existing: Mapping[BulkKey, JsonObject], uid: str
) -> RestorePlan:
    """Return the plan that creates what is missing, links the owners, and takes over settings."""
    items = []
    for item in target.items:
        current = existing.get(item.key)
        if current is None:
            action = RestoreAction.CREATE
        else:
            is_own = annotation(current, OWNER) == owner_mark(uid, item.key)
            action = RestoreAction.RESTORED if is_own else RestoreAction.KEEP
        own = item if action is RestoreAction.KEEP else marked(item, uid)
        items.append(plan.with_settings(replace(own, action=action, existing=current)))
    return RestorePlan(target.contents.name, items, {}, ())


def recorded_source(claim: core.PersistentVolumeClaim, key: str) -> VolumeSource | None:
    """Return the source in a claim's annotation `DATA` or `INCOMING`, or None."""
    backup, _, snapshot = claim.metadata.annotations.get(key, "").partition(" ")
    return VolumeSource(backup, snapshot) if snapshot else None


def mismatch(claim: core.PersistentVolumeClaim | None, source: VolumeSource, uid: str) -> str:
    """Return how a claim differs from one that has exactly these files, or ""."""
    if claim is None or claim.metadata.HasField("deletionTimestamp"):
        return "has no data"
    if not owns(uid, BulkKey(claims.CLAIMS, claim.metadata.namespace, claim.metadata.name), claim):
        return FOREIGN
    data = recorded_source(claim, DATA)
    if data is None or restores.state(claim) != restores.RestoreReason.RESTORED:
        return "has no data"
    if incoming := recorded_source(claim, INCOMING):
        return f"has the data of either the backup {data.backup} or {incoming.backup}"
    return "" if data.snapshot == source.snapshot else f"has the data of the backup {data.backup}"


def claim_warnings(
    target: StandbyTarget, own: Mapping[BulkKey, core.PersistentVolumeClaim]
) -> Iterator[str]:
    """Yield a warning for each claim that does not get its data from the backup."""
    name = target.contents.name
    for key, claim in own.items():
        if key not in target.sources and (data := recorded_source(claim, DATA)):
            yield (
                f"{claim_text(key)} keeps the data of the backup {data.backup}, because {name} has"
                " none for it"
            )
    for item in target.items:
        if item.key.resource == claims.CLAIMS and item.note and item.key not in own:
            yield f"{claim_text(item.key)}: {item.note}"


def class_name(item: RestoreItem, default: str) -> str:
    """Return the storage class from which a claim would get a new volume, or ""."""
    if value_at(item.tree, "spec", "volumeName"):
        return ""
    legacy = annotation(item.tree, LEGACY_CLASS_ANNOTATION)
    name = legacy or value_at(item.tree, "spec", "storageClassName")
    return default if name is None else str(name)


def claim_text(key: BulkKey) -> str:
    """Return a claim's name for messages."""
    return f"claim {key.namespace}/{key.name}"


def limited(warnings: Sequence[str]) -> list[str]:
    """Return as many warnings as a status holds, and the number of the others."""
    return phrases.list_first(warnings, WARNINGS_MAX)
