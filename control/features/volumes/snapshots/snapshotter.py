"""The snapshotter: has drivers take, look up and delete the snapshots of VolumeSnapshotContents.

A content is marked `BEING_CREATED` from before the first CreateSnapshot call until the snapshot's
handle is in its status. A content that is deleted in between still gets its snapshot, which is then
deleted, so nothing is leaked whichever component crashes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.crd.objects import content_of
from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.features.volumes import snapshots
from holdfast.api.features.volumes.snapshots import BEING_CREATED, CONTENTS, SnapshotContentInfo
from holdfast.api.objects.storage import claims, csi, csi_migration
from holdfast.api.objects.storage.sidecars import Sidecar
from holdfast.control.controllers import updates
from holdfast.control.controllers.csi import requests, services, sidecars
from holdfast.control.controllers.csi.requests import MissingReferenceError
from holdfast.control.controllers.persistentvolume import data_sources
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    CsiCall,
    Decision,
    EventHandler,
    ReconcileKey,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.features.volumes.snapshots import writes

if TYPE_CHECKING:
    from holdfast.api.meta.v1.custom_pb2 import CustomObject
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.sessions.drivers import CsiDriverError

POLL_S = 2.0
"""How often a driver is asked whether a snapshot has become ready."""
RECHECK_S = 10.0
"""How often a missing driver, class or Secret is looked for."""
NODE_ANNOTATION = "holdfast.dev/node"
"""The node on which a content's driver was asked. Some drivers know only their node's snapshots."""
_LOCAL_SERVICE = services.CsiControllerService("", frozenset({csi.SNAPSHOT, csi.LIST_SNAPSHOTS}))
"""The built-in class, whose driver finds the node itself."""
_REASONS = {
    "CreateSnapshot": "SnapshotCreationFailed",
    "ListSnapshots": "SnapshotContentCheckandUpdateFailed",
    "DeleteSnapshot": "SnapshotDeleteError",
}
"""The reason of the Event for each failed call."""

_Step = Callable[[ClusterView, "CacheEntry", SnapshotContentInfo, float], Decision]
_OnResponse = Callable[["CacheEntry", Any, float], Decision]


class Snapshotter:
    """Calls drivers for snapshots. A key names a VolumeSnapshotContent."""

    name = "csi-snapshotter"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {kinds.CUSTOM: _custom_object_changed}

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step in creating or deleting the content's snapshot."""
        entry = view.get(CONTENTS, "", key.name)
        if entry is None:
            return NOTHING
        content = snapshots.read_content(entry.message)
        is_marked = BEING_CREATED in content.metadata.annotations
        is_deleted = _is_released(view, content)
        if content.is_ready and not (is_deleted or is_marked):
            return NOTHING
        is_builtin = content.driver == claims.LOCAL
        if not is_builtin and sidecars.find(view, content.driver, Sidecar.SNAPSHOTTER):
            return sidecars.defer_to_sidecar(now)
        if is_marked and content.handle:
            return writes.set_annotation(entry, BEING_CREATED, present=False)
        step: _Step
        if is_deleted and not is_marked:
            is_protected = snapshots.CONTENT_FINALIZER in content.metadata.finalizers
            if not (content.deletes_data and content.handle and is_protected):
                return _on_deleted(entry, None, now)
            method, step = "DeleteSnapshot", _delete
        elif content.volume_handle:
            method, step = "CreateSnapshot", _create
        else:
            method, step = "ListSnapshots", _look_up
        try:
            return step(view, entry, content, now)
        except MissingReferenceError as error:
            decision = writes.report_error(entry, _REASONS[method], str(error), now)
            return replace(decision, requeue_at=now + RECHECK_S)


def _is_released(view: ClusterView, content: SnapshotContentInfo) -> bool:
    """Return whether the content is being deleted, and no VolumeSnapshot needs its data."""
    if not content.metadata.HasField("deletionTimestamp"):
        return False
    snapshot = view.get(snapshots.SNAPSHOTS, content.snapshot_namespace, content.snapshot_name)
    is_bound = snapshot is not None and content.is_bound_to(snapshot.message.metadata)
    return not is_bound or snapshots.BEING_DELETED in content.metadata.annotations


def _create(
    view: ClusterView, entry: CacheEntry, content: SnapshotContentInfo, _now: float
) -> Decision:
    """Take the snapshot, or ask whether it has become ready. Raises MissingReferenceError."""
    service = _find_service(view, content)
    name = f"snapshot-{content.snapshot_uid or content.metadata.uid}"
    request = wire.CreateSnapshotRequest(source_volume_id=content.volume_handle, name=name)
    request.secrets.update(_secret_data(view, content))
    for key, value in _class_parameters(view, content).items():
        if not key.startswith(requests.RESERVED_PREFIX):
            request.parameters[key] = value
    if requests.wants_extra_metadata(view, content.driver):
        prefix = f"{requests.RESERVED_PREFIX}volumesnapshot"
        request.parameters[f"{prefix}/name"] = content.snapshot_name
        request.parameters[f"{prefix}/namespace"] = content.snapshot_namespace
        request.parameters[f"{prefix}content/name"] = content.metadata.name
    if content.handle or BEING_CREATED in content.metadata.annotations:
        return _call(content, service, request, _on_created)

    def mark(copy: CustomObject) -> None:
        copy.metadata.annotations[BEING_CREATED] = "yes"
        if service.node:
            copy.metadata.annotations[NODE_ANNOTATION] = service.node

    return updates.update_object(entry, mark)


def _look_up(
    view: ClusterView, entry: CacheEntry, content: SnapshotContentInfo, now: float
) -> Decision:
    """Ask for the state of a snapshot that exists already. Raises MissingReferenceError."""
    service = _find_service(view, content)
    if csi.LIST_SNAPSHOTS not in service.capabilities:  # As in Kubernetes, it counts as ready.
        return _record(entry, wire.Snapshot(snapshot_id=content.handle, ready_to_use=True), now)
    values = {"volumesnapshotcontent.name": content.metadata.name}
    parameters = _class_parameters(view, content)
    secret = requests.expand_secret_reference(parameters, "snapshotter-list", values)
    request = wire.ListSnapshotsRequest(
        snapshot_id=content.handle, secrets=requests.secret_data(view, *secret)
    )
    return _call(content, service, request, _on_listed)


def _delete(
    view: ClusterView, _entry: CacheEntry, content: SnapshotContentInfo, _now: float
) -> Decision:
    """Delete the snapshot's data. Raises MissingReferenceError."""
    secrets = _secret_data(view, content)
    request = wire.DeleteSnapshotRequest(snapshot_id=content.handle, secrets=secrets)
    return _call(content, _find_service(view, content), request, _on_deleted)


def _find_service(view: ClusterView, content: SnapshotContentInfo) -> services.CsiControllerService:
    """Return the controller service to call. Raises MissingReferenceError."""
    driver = content.driver
    if driver == claims.LOCAL:
        return _LOCAL_SERVICE
    snapshot = view.get(snapshots.SNAPSHOTS, content.snapshot_namespace, content.snapshot_name)
    claim_name = snapshots.read_snapshot(snapshot.message).claim if snapshot else ""
    claim = view.get(claims.CLAIMS, content.snapshot_namespace, claim_name)
    volume = data_sources.bound_volume(view, claim.message) if claim else None
    service = services.find(
        view,
        driver,
        near=content.metadata.annotations.get(NODE_ANNOTATION, ""),
        volume=csi_migration.volume(volume) if volume else None,
    )
    if service is None:
        raise MissingReferenceError(f'no node runs the controller service of the driver "{driver}"')
    if csi.SNAPSHOT not in service.capabilities:
        raise MissingReferenceError(f'the driver "{driver}" does not support snapshots')
    return service


def _class_parameters(view: ClusterView, content: SnapshotContentInfo) -> dict[str, str]:
    """Return the parameters of the content's class. Raises MissingReferenceError."""
    entry = view.get(snapshots.CLASSES, "", content.class_name)
    if entry is not None:
        return content_of(entry.message).get("parameters") or {}
    # For a deleted content, the call only serves to find a snapshot by its name.
    if content.class_name and not content.metadata.HasField("deletionTimestamp"):
        text = f'the VolumeSnapshotClass "{content.class_name}" does not exist'
        raise MissingReferenceError(text)
    return {}


def _secret_data(view: ClusterView, content: SnapshotContentInfo) -> dict[str, str]:
    annotations = content.metadata.annotations
    namespace = annotations.get(snapshots.SECRET_NAMESPACE, "")
    return requests.secret_data(view, namespace, annotations.get(snapshots.SECRET_NAME, ""))


def _call(
    content: SnapshotContentInfo,
    service: services.CsiControllerService,
    request: Any,
    on_response: _OnResponse,
) -> Decision:
    """Return a call whose result is applied to the content as it is by then."""
    method = request.DESCRIPTOR.name.removesuffix("Request")

    def apply(callback: _OnResponse, view: ClusterView, result: Any, now: float) -> Decision:
        entry = view.get(CONTENTS, "", content.metadata.name)
        if entry is None or entry.message.metadata.uid != content.metadata.uid:
            return NOTHING
        return callback(entry, result, now)

    callbacks = partial(apply, on_response), partial(apply, partial(_on_error, method))
    return Decision(csi_call=CsiCall(service.node, content.driver, method, request, *callbacks))


def _on_created(entry: CacheEntry, reply: wire.CreateSnapshotResponse, now: float) -> Decision:
    if not reply.snapshot.snapshot_id:
        text = "the driver returned a snapshot without an ID"
        decision = writes.report_error(entry, _REASONS["CreateSnapshot"], text, now)
        return replace(decision, requeue_at=now + RECHECK_S)
    return _record(entry, reply.snapshot, now)


def _on_listed(entry: CacheEntry, reply: wire.ListSnapshotsResponse, now: float) -> Decision:
    handle = snapshots.read_content(entry.message).handle
    for item in reply.entries:
        if item.snapshot.snapshot_id == handle:
            return _record(entry, item.snapshot, now)
    text = f'the driver has no snapshot "{handle}" (spec.source.snapshotHandle)'
    decision = writes.report_error(entry, _REASONS["ListSnapshots"], text, now)
    return replace(decision, requeue_at=now + RECHECK_S)


def _record(entry: CacheEntry, snapshot: wire.Snapshot, now: float) -> Decision:
    """Write what the driver reports to the status.

    Tools resume an application once `creationTime` is set, so it is never set early.
    """
    created_ns = snapshot.creation_time.seconds * 10**9 + snapshot.creation_time.nanos
    if not created_ns and snapshot.ready_to_use:
        created_ns = int(now) * 10**9
    fields = {
        "snapshotHandle": snapshot.snapshot_id,
        "readyToUse": snapshot.ready_to_use,
        "creationTime": snapshots.read_content(entry.message).status.get("creationTime")
        or created_ns
        or None,
        "restoreSize": max(0, snapshot.size_bytes) or None,
        "error": None,
    }
    requeue_at = None if snapshot.ready_to_use else now + POLL_S
    return replace(writes.set_fields(entry, "status", fields), requeue_at=requeue_at)


def _on_deleted(entry: CacheEntry, _reply: object, _now: float) -> Decision:
    return updates.remove_finalizer(entry, snapshots.CONTENT_FINALIZER)


def _on_error(method: str, entry: CacheEntry, error: CsiDriverError, now: float) -> Decision:
    meta = entry.message.metadata
    if error.final and meta.HasField("deletionTimestamp") and BEING_CREATED in meta.annotations:
        return writes.set_annotation(entry, BEING_CREATED, present=False)  # Nothing was created.
    return writes.report_error(entry, _REASONS[method], str(error), now)


def _custom_object_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return an updated content, or that of a snapshot that is gone."""
    entry = update.entry
    if entry.key.resource == CONTENTS:
        return [updates.key_of(entry)]
    if entry.key.resource == snapshots.SNAPSHOTS and update.new is None:
        return [ReconcileKey("", snapshots.read_snapshot(entry.message).content)]
    return ()


REGISTRATION = ControllerRegistration(create=lambda _: Snapshotter(), runs_in_plan=False)
