"""The snapshot controller: binds each VolumeSnapshot to a new or an existing content.

It copies the content's status to the snapshot, and deletes the content with the snapshot if its
policy says so. Finalizers keep a claim while a snapshot of it is being taken, and a snapshot while
claims wait for its data. A snapshot whose content is lost is never taken again, because that would
replace its data with newer data.

If Kubernetes' snapshot-controller is installed, this controller handles only the snapshots of
built-in volumes, which that program cannot take.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from holdfast.api import codec, kinds
from holdfast.api.crd.objects import content_of
from holdfast.api.features.volumes import snapshots
from holdfast.api.features.volumes.snapshots import CONTENTS, SNAPSHOTS, VolumeSnapshotInfo
from holdfast.api.objects.storage import claims, csi_migration
from holdfast.control.controllers import updates
from holdfast.control.controllers.csi import requests, sidecars
from holdfast.control.controllers.persistentvolume import data_sources
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.features.volumes.snapshots import writes
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.meta.v1.custom_pb2 import CustomObject
    from holdfast.control.cache import CacheEntry, CacheUpdate

_CREATION_FAILED = "SnapshotContentCreationFailed"


class _BindingError(Exception):
    """A snapshot cannot get its content. `reason` is that of the Event."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class SnapshotBinder:
    """Binds and finalizes snapshots. A key names a VolumeSnapshot, or a claim with a finalizer."""

    name = "snapshot-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self._unready: dict[ReconcileKey, dict[ReconcileKey, None]] = {}
        """The snapshots that are not ready, by their source claim."""
        self.event_handlers: Mapping[str, EventHandler] = {
            kinds.CUSTOM: self._custom_object_changed,
            claims.CLAIMS: self._claim_changed,
            claims.VOLUMES: self._volume_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step for a snapshot, or release a claim whose snapshots are ready."""
        entry = view.get(key.resource or SNAPSHOTS, key.namespace, key.name)
        if entry is None or key in self._unready:
            return NOTHING
        if key.resource == claims.CLAIMS:
            return updates.remove_finalizer(entry, snapshots.CLAIM_FINALIZER)
        snapshot = snapshots.read_snapshot(entry.message)
        content = view.get(CONTENTS, "", snapshot.content)
        if snapshot.metadata.HasField("deletionTimestamp"):
            decision = _finalize(view, entry, snapshot, content)
        else:
            try:
                decision = _bind(view, entry, snapshot, content)
            except _BindingError as error:
                decision = writes.report_error(entry, error.reason, str(error), now)
        is_builtin = _driver_of(view, snapshot, content) == claims.LOCAL
        if decision.actions and not is_builtin and sidecars.has_snapshot_controller(view):
            return sidecars.defer_to_sidecar(now)
        return decision

    def _custom_object_changed(
        self, _view: ClusterView, update: CacheUpdate
    ) -> Iterable[ReconcileKey]:
        entry = update.entry
        if entry.key.resource == snapshots.CLASSES:
            return [key for keys in self._unready.values() for key in keys]
        if entry.key.resource == CONTENTS:
            contents = [snapshots.read_content(e.message) for e in (update.old, update.new) if e]
            return [ReconcileKey(c.snapshot_namespace, c.snapshot_name) for c in contents]
        if entry.key.resource != SNAPSHOTS:
            return ()
        key, snapshot = updates.key_of(entry), snapshots.read_snapshot(entry.message)
        claim = ReconcileKey(key.namespace, snapshot.claim, resource=claims.CLAIMS)
        unready = self._unready.setdefault(claim, {})
        if update.new is None or snapshot.is_ready:
            unready.pop(key, None)
        else:
            unready[key] = None
        if not unready:
            del self._unready[claim]
        return [key, claim]

    def _claim_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        key = ReconcileKey(entry.key.namespace, entry.key.name, resource=claims.CLAIMS)
        yield from self._unready.get(key, ())
        if snapshots.CLAIM_FINALIZER in entry.message.metadata.finalizers:
            yield key
        yield from _source_snapshot(entry)

    def _volume_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Return the snapshots that wait for a volume's move, or from which it was filled."""
        if update.old is None:
            return ()
        volume, reference = update.old.message, update.old.message.spec.claimRef
        if claims.holding_move(volume):
            key = ReconcileKey(reference.namespace, reference.name, resource=claims.CLAIMS)
            return list(self._unready.get(key, ()))
        claim = view.get(claims.CLAIMS, reference.namespace, reference.name)
        return _source_snapshot(claim) if claim and data_sources.is_populating(volume) else ()


def _source_snapshot(claim: CacheEntry) -> Iterable[ReconcileKey]:
    name = claims.source_name(claim.message, claims.FROM_SNAPSHOT)
    return [ReconcileKey(claim.key.namespace, name)] if name else ()


def _driver_of(view: ClusterView, snapshot: VolumeSnapshotInfo, content: CacheEntry | None) -> str:
    """Return the driver that has or will have the snapshot's data, or "" if that is unknown."""
    if content is not None:
        return snapshots.read_content(content.message).driver
    claim = view.get(claims.CLAIMS, snapshot.metadata.namespace, snapshot.claim)
    volume = data_sources.bound_volume(view, claim.message) if claim else None
    return _driver_and_handle(volume)[0] if volume else ""


def _driver_and_handle(volume: core.PersistentVolume) -> tuple[str, str]:
    if claims.is_builtin(volume):
        return claims.LOCAL, volume.metadata.name
    source = csi_migration.volume(volume).spec.persistentVolumeSource.csi
    return source.driver, source.volumeHandle


def _bind(
    view: ClusterView,
    entry: CacheEntry,
    snapshot: VolumeSnapshotInfo,
    content_entry: CacheEntry | None,
) -> Decision:
    """Take the next step for a snapshot that is not being deleted. Raises _BindingError."""
    if (decision := updates.add_finalizer(entry, snapshots.SOURCE_FINALIZER)).actions:
        return decision
    subject = f'the VolumeSnapshotContent "{snapshot.content}"'
    if content_entry is None:
        if snapshot.is_bound or not snapshot.claim:
            raise _BindingError("SnapshotContentMissing", f"{subject} does not exist")
        return _create_content(view, entry, snapshot)
    content = snapshots.read_content(content_entry.message)
    if not content.is_reserved_for(snapshot.metadata):
        raise _BindingError("SnapshotContentMisbound", f"{subject} belongs to another snapshot")
    if content.volume_handle and not snapshot.claim:
        text = f"{subject} must name an existing snapshot in spec.source.snapshotHandle"
        raise _BindingError("SnapshotContentMismatch", text)
    if not content.snapshot_uid:
        fields = {
            "volumeSnapshotRef": codec.to_json(writes.reference(entry)),
            "volumeSnapshotClassName": content.class_name or snapshot.class_name or None,
        }
        return writes.set_fields(content_entry, "spec", fields)
    if (decision := updates.add_finalizer(content_entry, snapshots.CONTENT_FINALIZER)).actions:
        return decision
    if content.deletes_data and snapshots.BOUND_FINALIZER not in snapshot.metadata.finalizers:
        return updates.add_finalizer(entry, snapshots.BOUND_FINALIZER)
    return _copy_status(entry, snapshot, content)


def _copy_status(
    entry: CacheEntry, snapshot: VolumeSnapshotInfo, content: snapshots.SnapshotContentInfo
) -> Decision:
    created_ns, size_bytes = content.status.get("creationTime"), content.status.get("restoreSize")
    fields = {
        "boundVolumeSnapshotContentName": content.metadata.name,
        "readyToUse": content.is_ready,
        "creationTime": writes.format_time(created_ns // 10**9) if created_ns else None,
        "restoreSize": None if size_bytes is None else requests.format_size(size_bytes),
        "error": content.status.get("error"),
    }
    decision = writes.set_fields(entry, "status", fields)
    if content.is_ready and not snapshot.is_ready:
        ready = writes.event(entry, "SnapshotReady", "the snapshot is ready to use")
        return Decision([replace(action, success_event=ready) for action in decision.actions])
    return decision


def _create_content(view: ClusterView, entry: CacheEntry, snapshot: VolumeSnapshotInfo) -> Decision:
    """Choose the class, protect the claim, and then create the content. Raises _BindingError."""
    claim, volume = _find_source(view, snapshot)
    if claims.holding_move(volume):  # The copy could be left behind on the old node.
        text = f'waiting until the claim "{snapshot.claim}" has been moved to another node'
        return Decision(events=[writes.event(entry, "WaitingForMove", text)])
    driver, handle = _driver_and_handle(volume)
    if not snapshot.class_name:
        fields = {"volumeSnapshotClassName": _default_class(view, driver)}
        return writes.set_fields(entry, "spec", fields)
    snapshot_class = _find_class(view, snapshot.class_name, driver)
    tree = {
        "metadata": {
            "name": snapshot.content,
            "finalizers": [snapshots.CONTENT_FINALIZER],
            "annotations": _secret_annotations(snapshot, snapshot_class.get("parameters") or {}),
        },
        "spec": {
            "driver": driver,
            "deletionPolicy": snapshot_class.get("deletionPolicy"),
            "source": {"volumeHandle": handle},
            "sourceVolumeMode": volume.spec.volumeMode or "Filesystem",
            "volumeSnapshotClassName": snapshot.class_name,
            "volumeSnapshotRef": codec.to_json(writes.reference(entry)),
        },
    }
    if (decision := updates.add_finalizer(claim, snapshots.CLAIM_FINALIZER)).actions:
        return decision
    content = codec.from_json(type(entry.message), tree)[0]  # Custom resources share one type.
    action = WriteAction(
        Intent(IntentVerb.CREATE, CONTENTS, "", snapshot.content, content),
        writes.event(entry, "CreatingSnapshot", f'waiting for the driver "{driver}"'),
        writes.event(entry, _CREATION_FAILED, "{error}", warning=True),
    )
    return Decision([action])


def _find_source(
    view: ClusterView, snapshot: VolumeSnapshotInfo
) -> tuple[CacheEntry, core.PersistentVolume]:
    """Return the snapshot's claim and its volume. Raises _BindingError."""
    subject = f'the claim "{snapshot.claim}" (spec.source.persistentVolumeClaimName)'
    claim = view.get(claims.CLAIMS, snapshot.metadata.namespace, snapshot.claim)
    if claim is None:
        raise _BindingError(_CREATION_FAILED, f"{subject} does not exist")
    meta = claim.message.metadata
    if meta.HasField("deletionTimestamp") and snapshots.CLAIM_FINALIZER not in meta.finalizers:
        raise _BindingError(_CREATION_FAILED, f"{subject} is being deleted")
    volume = data_sources.bound_volume(view, claim.message)
    if volume is None:
        raise _BindingError(_CREATION_FAILED, f"{subject} has no volume yet")
    if not _driver_and_handle(volume)[0]:
        text = f"{subject} has neither a built-in volume nor one of a CSI driver"
        raise _BindingError(_CREATION_FAILED, text)
    return claim, volume


def _default_class(view: ClusterView, driver: str) -> str:
    """Return the name of the driver's only default class. Raises _BindingError."""
    names = [
        entry.key.name
        for entry in view.list(snapshots.CLASSES)
        if entry.message.metadata.annotations.get(snapshots.DEFAULT_CLASS) == "true"
        and content_of(entry.message).get("driver") == driver
    ]
    if len(names) != 1:
        count = "more than one" if names else "no"
        text = f'the driver "{driver}" has {count} default VolumeSnapshotClass: '
        raise _BindingError(
            "SetDefaultSnapshotClassFailed", text + "set spec.volumeSnapshotClassName"
        )
    return names[0]


def _find_class(view: ClusterView, name: str, driver: str) -> dict[str, Any]:
    """Return the fields of a class that must belong to the driver. Raises _BindingError."""
    subject = f'the VolumeSnapshotClass "{name}" (spec.volumeSnapshotClassName)'
    entry = view.get(snapshots.CLASSES, "", name)
    if entry is None:
        raise _BindingError("GetSnapshotClassFailed", f"{subject} does not exist")
    fields = content_of(entry.message)
    if fields.get("driver") != driver:
        text = f'{subject} does not belong to the volume\'s driver "{driver}"'
        raise _BindingError("GetSnapshotClassFailed", text)
    return fields


def _secret_annotations(
    snapshot: VolumeSnapshotInfo, parameters: Mapping[str, str]
) -> dict[str, str]:
    """Return the annotations that name the Secret for the driver's calls. Raises _BindingError."""
    values = {
        "volumesnapshotcontent.name": snapshot.content,
        "volumesnapshot.namespace": snapshot.metadata.namespace,
        "volumesnapshot.name": snapshot.metadata.name,
    }
    if "${volumesnapshot.name}" in parameters.get(
        f"{requests.RESERVED_PREFIX}snapshotter-secret-namespace", ""
    ):  # A user could then choose the Secret of any namespace.
        text = "the class cannot take the namespace of a secret from ${volumesnapshot.name}"
        raise _BindingError(_CREATION_FAILED, text)
    try:
        namespace, name = requests.expand_secret_reference(parameters, "snapshotter", values)
    except requests.MissingReferenceError as error:
        raise _BindingError(_CREATION_FAILED, str(error)) from None
    return {snapshots.SECRET_NAMESPACE: namespace, snapshots.SECRET_NAME: name} if name else {}


def _finalize(
    view: ClusterView,
    entry: CacheEntry,
    snapshot: VolumeSnapshotInfo,
    content_entry: CacheEntry | None,
) -> Decision:
    """Wait for the claims that need the data, then delete the content or leave it behind."""
    content = snapshots.read_content(content_entry.message) if content_entry else None
    if content_entry and content and content.is_bound_to(snapshot.metadata):
        if snapshots.SOURCE_FINALIZER in snapshot.metadata.finalizers:
            copies = data_sources.copies_of(view, claims.FROM_SNAPSHOT, *entry.key[1:])
            if copies and content.is_ready:
                text = f'the claim "{copies[0].key.name}" still needs the data of this snapshot'
                pending = writes.event(entry, "SnapshotDeletePending", text, warning=True)
                return Decision(events=[pending])
            if snapshots.BOUND_FINALIZER in snapshot.metadata.finalizers:
                # From here on, no further claim starts to use the snapshot.
                return updates.remove_finalizer(entry, snapshots.SOURCE_FINALIZER)
        if decision := _release_content(content_entry, content):
            return decision
    return _remove_finalizers(entry)


def _release_content(entry: CacheEntry, content: snapshots.SnapshotContentInfo) -> Decision | None:
    """Return the next step for the content of a deleted snapshot, or None if it is to be kept."""
    if snapshots.BEING_DELETED not in content.metadata.annotations:
        return writes.set_annotation(entry, snapshots.BEING_DELETED, present=True)
    if not content.deletes_data:
        return None
    if content.metadata.HasField("deletionTimestamp"):
        return NOTHING
    delete = Intent(IntentVerb.DELETE, *entry.key, expect_revision=entry.revision)
    return Decision([WriteAction(delete)])


def _remove_finalizers(entry: CacheEntry) -> Decision:
    def remove(copy: CustomObject) -> None:
        own = (snapshots.SOURCE_FINALIZER, snapshots.BOUND_FINALIZER)
        copy.metadata.finalizers[:] = [f for f in copy.metadata.finalizers if f not in own]

    return updates.update_object(entry, remove)


REGISTRATION = ControllerRegistration(create=lambda _: SnapshotBinder(), runs_in_plan=False)
