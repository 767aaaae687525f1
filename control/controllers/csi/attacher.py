"""The CSI attacher: attaches volumes to the nodes whose pods use them, and detaches unused ones.

A VolumeAttachment records that a volume should be on a node, and whether it is. It names a
PersistentVolume, or contains an inline spec if a pod uses a cloud disk without a claim. The node
agent keeps a finalizer (`csi.ON_NODE`) on the attachment while the volume may be mounted, so a
volume is never detached from under a pod. This controller removes that finalizer only if the node
is gone or its pods have certainly stopped; a `failover` also takes replicated volumes from an
unreachable node. A driver that does not attach volumes is never called.

A second finalizer is added before the driver is asked to attach, and removed after detaching. It
has the same name as the external-attacher's, so either can detach what the other attached.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.objects import readiness, taints
from holdfast.api.objects.storage import claims, csi, csi_migration, inline_volumes, replicated
from holdfast.api.objects.storage.sidecars import Sidecar, sanitize_driver_name
from holdfast.api.storage.v1 import storage_pb2 as storage
from holdfast.control.cache.indexes import CLAIM, CLAIMS_AT, NODE_AT
from holdfast.control.controllers import updates
from holdfast.control.controllers.csi import requests, services, sidecars
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    CsiCall,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.sessions.drivers import CsiDriverError

VOLUMES, ATTACHMENTS = claims.VOLUMES, csi.ATTACHMENTS
ATTACHER_FINALIZER_PREFIX = "external-attacher/"
"""The prefix of the finalizer that awaits the detach. The driver's sanitized name follows it.

Earlier Holdfast releases gave every attachment a finalizer with the driver's unsanitized name,
which no external-attacher removes. `_old_finalizer` finds such a finalizer.
"""
NODE_ID = "csi.alpha.kubernetes.io/node-id"
FENCED_TAINTS = frozenset({"node.kubernetes.io/out-of-service", taints.LEASE_OVER})
"""The taints of nodes on which no pod can be writing any more."""
SHARED = frozenset({"ReadWriteMany", "ReadOnlyMany"})
"""The access modes that let a volume be attached to several nodes."""
RETRY_S = 15.0
_ATTACHMENT_NAME = re.compile("csi-[0-9a-f]{64}")


class AttachableVolume(NamedTuple):
    """A volume in the form that its CSI driver understands."""

    message: core.PersistentVolume
    about: CacheEntry
    """The subject of Events: the PersistentVolume, or else its pod or attachment."""


class CsiAttacher:
    """Attaches and detaches volumes.

    A key's `namespace` holds a node's name. Its `name` is that of a PersistentVolume or, for an
    inline volume, that of the VolumeAttachment.
    """

    name = "csi-attacher"
    handles_templates = True  # The namespace of a key is the name of a node.
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            "pods": _pod_changed,
            claims.CLAIMS: _claim_changed,
            ATTACHMENTS: _attachment_changed,
            csi.NODES: _drivers_changed,
            "nodes": _node_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step in attaching the volume to the node, or in detaching it."""
        node, name = key.namespace, key.name
        entry = _find_attachment(view, node, name)
        volume = _resolve_volume(view, node, name, entry)
        wanted = volume is not None and any(_users(view, node, name))
        if entry is None:
            return _create_attachment(view, key, volume, now) if wanted and volume else NOTHING
        if entry.message.metadata.HasField("deletionTimestamp"):
            return _detach(view, entry, volume, now)
        if not wanted:
            if csi.ON_NODE in entry.message.metadata.finalizers and not _is_fenced(view, node):
                return NOTHING  # stay attached, so that the node's next pod can use it at once
            return Decision([WriteAction(Intent.deletion_of(entry))])
        assert volume is not None
        if entry.message.status.attached:
            return _migrate_finalizer(view, entry, volume)
        if sidecars.find(view, entry.message.spec.attacher, Sidecar.ATTACHER):
            return sidecars.defer_to_sidecar(now)
        return _publish(view, entry, volume, now)


def _finalizer(attachment: CacheEntry) -> str:
    return ATTACHER_FINALIZER_PREFIX + sanitize_driver_name(attachment.message.spec.attacher)


def _old_finalizer(attachment: CacheEntry) -> str:
    """Return the attachment's finalizer from an earlier Holdfast release, or "" if it has none."""
    name = ATTACHER_FINALIZER_PREFIX + str(attachment.message.spec.attacher)
    differs = name != _finalizer(attachment)
    return name if differs and name in attachment.message.metadata.finalizers else ""


def _add_finalizer(entry: CacheEntry) -> Decision:
    """Add the attacher's finalizer, replacing the one that an earlier Holdfast release added."""

    def add(copy: Any) -> None:
        if old := _old_finalizer(entry):
            copy.metadata.finalizers.remove(old)
        if _finalizer(entry) not in copy.metadata.finalizers:
            copy.metadata.finalizers.append(_finalizer(entry))

    return updates.update_object(entry, add)


def _migrate_finalizer(view: ClusterView, entry: CacheEntry, volume: AttachableVolume) -> Decision:
    """Replace the finalizer that an earlier Holdfast release added with the attacher's own.

    An external-attacher sidecar that is installed later can then detach the volume.
    """
    if not _old_finalizer(entry):
        return NOTHING
    service = services.find(view, entry.message.spec.attacher, volume=volume.message)
    return _add_finalizer(entry) if service and csi.PUBLISH in service.capabilities else NOTHING


def _find_attachment(view: ClusterView, node: str, volume: str) -> CacheEntry | None:
    for entry in view.by_index(ATTACHMENTS, "spec.nodeName", node):
        if _is_ours(entry) and _key(entry).name == volume:
            return entry
    return None


def _key(attachment: CacheEntry) -> ReconcileKey:
    spec = attachment.message.spec
    return ReconcileKey(spec.nodeName, spec.source.persistentVolumeName or attachment.key.name)


def _resolve_volume(
    view: ClusterView, node: str, name: str, attachment: CacheEntry | None
) -> AttachableVolume | None:
    """Return the volume from its PersistentVolume, attachment or pod, or None if none has it."""
    entry = view.get(VOLUMES, "", name)
    if entry is not None:
        return AttachableVolume(csi_migration.volume(entry.message), entry)
    if attachment is not None and attachment.message.spec.source.HasField("inlineVolumeSpec"):
        inline_spec = attachment.message.spec.source.inlineVolumeSpec
        return AttachableVolume(core.PersistentVolume(spec=inline_spec), attachment)
    for pod in view.by_index("pods", "spec.nodeName", node):
        for disk in inline_volumes.cloud_disks(pod.message):
            if csi.attachment_name(disk, node) == name:
                return AttachableVolume(disk, pod)
    return None


def _create_attachment(
    view: ClusterView, key: ReconcileKey, volume: AttachableVolume, now: float
) -> Decision:
    """Create the VolumeAttachment, unless the volume must first be detached from another node."""
    node, source = key.namespace, volume.message.spec.persistentVolumeSource.csi
    csi_driver = view.get(csi.DRIVERS, "", source.driver)
    csi_node = view.get(csi.NODES, "", node)
    # The CSINode's entry for the driver, or None if the node lacks the driver.
    driver = csi.find_node_driver(csi_node.message, source.driver) if csi_node else None
    if driver is None or not csi.requires_attach(csi_driver.message if csi_driver else None):
        return NOTHING
    if source.driver == replicated.DRIVER and all(
        pod.is_deleting for pod in _users(view, node, key.name)
    ):
        return NOTHING  # A failover has taken the volume from these pods.
    if not SHARED.intersection(volume.message.spec.accessModes):
        for entry in view.list(ATTACHMENTS):
            other = entry.message.spec.nodeName
            if entry.key.name == csi.attachment_name(volume.message, other):
                text = f"the volume is still attached to node {other}"
                event = updates.volume_event(volume.about, "FailedAttachVolume", text, warning=True)
                return Decision(events=[event], requeue_at=now + RETRY_S)
    attachment = storage.VolumeAttachment()
    attachment.metadata.name = csi.attachment_name(volume.message, node)
    attachment.metadata.annotations[NODE_ID] = driver.nodeID
    attachment.spec.attacher, attachment.spec.nodeName = source.driver, node
    if volume.about.key.resource == VOLUMES:
        attachment.spec.source.persistentVolumeName = key.name
    else:
        attachment.spec.source.inlineVolumeSpec.CopyFrom(volume.message.spec)
    intent = Intent(IntentVerb.CREATE, ATTACHMENTS, "", attachment.metadata.name, attachment)
    return Decision([WriteAction(intent)])


def _publish(
    view: ClusterView, entry: CacheEntry, volume: AttachableVolume, now: float
) -> Decision:
    """Attach the volume: add the finalizer, and then call ControllerPublishVolume.

    If the driver does not attach volumes, the attachment is only marked as attached.
    """
    source = volume.message.spec.persistentVolumeSource.csi
    service = services.find(view, source.driver, volume=volume.message)
    if service is None and _has_controller(view, volume.message):
        text = f'waiting for the controller service of the driver "{source.driver}" on a node'
        return _record_error(entry, text, now)
    if service is None or csi.PUBLISH not in service.capabilities:
        return updates.update_object(entry, partial(_set_attached, {}), "status")
    reference = source.controllerPublishSecretRef
    try:
        secrets = requests.secret_data(view, reference.namespace, reference.name)
    except requests.MissingReferenceError as missing:
        return _record_error(entry, str(missing), now)
    if (decision := _add_finalizer(entry)).actions:
        return decision
    has_single_node_modes = csi.SINGLE_NODE_MULTI_WRITER in service.capabilities
    request = wire.ControllerPublishVolumeRequest(
        volume_id=source.volumeHandle,
        node_id=entry.message.metadata.annotations.get(NODE_ID, ""),
        volume_capability=csi.of_volume(volume.message, single_writers=has_single_node_modes),
        readonly=source.readOnly and "PUBLISH_READONLY" in service.capabilities,
        secrets=secrets,
        volume_context=source.volumeAttributes,
    )
    return _call_driver(entry, service, "ControllerPublishVolume", request, _on_published)


def _has_controller(view: ClusterView, volume: core.PersistentVolume) -> bool:
    """Return whether the driver has a controller service, even if none is available now.

    It is assumed to have one if it has a CSIDriver object, or if it provisioned the volume.
    """
    csi_driver = view.get(csi.DRIVERS, "", volume.spec.persistentVolumeSource.csi.driver)
    return csi_driver is not None or claims.is_deletable(volume)


def _detach(
    view: ClusterView, entry: CacheEntry, volume: AttachableVolume | None, now: float
) -> Decision:
    """Detach a volume: wait for the node to unmount it, and then call the driver."""
    attachment: storage.VolumeAttachment = entry.message
    if csi.ON_NODE in attachment.metadata.finalizers:
        is_fenced = _is_fenced(view, attachment.spec.nodeName)
        return updates.remove_finalizer(entry, csi.ON_NODE) if is_fenced else NOTHING
    driver = attachment.spec.attacher
    has_finalizer = _finalizer(entry) in attachment.metadata.finalizers
    old_finalizer = _old_finalizer(entry)
    if not has_finalizer and not old_finalizer:
        return NOTHING
    if volume is None or (has_finalizer and old_finalizer):
        return _remove_finalizer(entry)
    sidecar = sidecars.find(view, driver, Sidecar.ATTACHER)
    service = services.find(view, driver, volume=volume.message)
    if service is not None and csi.PUBLISH in service.capabilities:
        if sidecar and has_finalizer:
            return sidecars.defer_to_sidecar(now)
        return _unpublish(view, entry, volume, service, now)
    if old_finalizer and (sidecar or _was_detached(view, attachment)):
        return _remove_finalizer(entry)
    if sidecar:
        return sidecars.defer_to_sidecar(now)
    # If sanitizing does not change the driver's name, the finalizer may be from an earlier Holdfast
    # release, which added it to every attachment. The finalizer then does not prove that the
    # driver was asked to attach the volume.
    was_requested = has_finalizer and sanitize_driver_name(driver) != driver
    if was_requested or (service is None and _has_controller(view, volume.message)):
        text = f'waiting for the controller service of the driver "{driver}" on a node'
        return _record_error(entry, text, now)
    return _remove_finalizer(entry)


def _was_detached(view: ClusterView, attachment: storage.VolumeAttachment) -> bool:
    """Return whether an external attacher has detached the volume.

    While the driver is missing from the node, a volume that is not marked as attached may instead
    be one whose attach response was lost.
    """
    csi_node = view.get(csi.NODES, "", attachment.spec.nodeName)
    has_driver = (
        csi_node is not None
        and csi.find_node_driver(csi_node.message, attachment.spec.attacher) is not None
    )
    return has_driver and not attachment.status.attached


def _unpublish(
    view: ClusterView,
    entry: CacheEntry,
    volume: AttachableVolume,
    service: services.CsiControllerService,
    now: float,
) -> Decision:
    source = volume.message.spec.persistentVolumeSource.csi
    reference = source.controllerPublishSecretRef
    try:
        secrets = requests.secret_data(view, reference.namespace, reference.name)
    except requests.MissingReferenceError as missing:
        return _record_error(entry, str(missing), now)
    request = wire.ControllerUnpublishVolumeRequest(
        volume_id=source.volumeHandle,
        node_id=entry.message.metadata.annotations.get(NODE_ID, ""),
        secrets=secrets,
    )
    return _call_driver(entry, service, "ControllerUnpublishVolume", request, _on_unpublished)


def _is_fenced(view: ClusterView, node: str) -> bool:
    """Return whether the node's pods have certainly stopped, without the node confirming it."""
    entry = view.get("nodes", "", node)
    return entry is None or any(taint.key in FENCED_TAINTS for taint in entry.message.spec.taints)


def _call_driver(
    entry: CacheEntry,
    service: services.CsiControllerService,
    method: str,
    request: Any,
    callback: Any,
) -> Decision:
    driver = entry.message.spec.attacher
    on_response, on_error = partial(callback, entry.key), partial(_on_error, entry.key)
    csi_call = CsiCall(service.node, driver, method, request, on_response, on_error)
    return Decision(csi_call=csi_call)


def _on_published(
    key: Any, view: ClusterView, reply: wire.ControllerPublishVolumeResponse, _now: float
) -> Decision:
    set_attached = partial(_set_attached, dict(reply.publish_context))
    return updates.update_if_present(view, key, set_attached, "status")


def _set_attached(context: Mapping[str, str], copy: Any) -> None:
    copy.status.Clear()
    copy.status.attached = True
    copy.status.attachmentMetadata.update(context)


def _on_unpublished(key: Any, view: ClusterView, _reply: Any, _now: float) -> Decision:
    entry = view.get(*key)
    if entry is None:
        return NOTHING
    return _remove_finalizer(entry)


def _remove_finalizer(entry: CacheEntry) -> Decision:
    return updates.remove_finalizer(entry, _old_finalizer(entry) or _finalizer(entry))


def _on_error(key: Any, view: ClusterView, error: CsiDriverError, now: float) -> Decision:
    entry = view.get(*key)
    return NOTHING if entry is None else Decision(_record_error(entry, str(error), now).actions)


def _record_error(entry: CacheEntry, message: str, now: float) -> Decision:
    """Write the error to the attachment's status, where the node agent and users read it."""
    detaching = entry.message.metadata.HasField("deletionTimestamp")

    def set_error(copy: Any) -> None:
        volume_error = copy.status.detachError if detaching else copy.status.attachError
        if volume_error.message != message:
            volume_error.message = message
            volume_error.time.seconds = int(now)

    return Decision(
        updates.update_object(entry, set_error, "status").actions, requeue_at=now + RETRY_S
    )


def _users(view: ClusterView, node: str, volume: str) -> Iterator[CacheEntry]:
    """Yield the unfinished pods on the node that use the volume."""
    for pod in view.by_index("pods", "spec.nodeName", node):
        if not readiness.pod_finished(pod.message) and volume in _pod_volume_names(view, pod):
            yield pod


def _pod_volume_names(view: ClusterView, pod: CacheEntry) -> Iterator[str]:
    """Yield the name that each of a pod's CSI volumes has in this controller's keys.

    That is the PersistentVolume's name or, for an inline volume, the VolumeAttachment's.
    """
    for disk in inline_volumes.cloud_disks(pod.message):
        yield csi.attachment_name(disk, pod.message.spec.nodeName)
    if not pod.listed[CLAIMS_AT]:
        return
    for name in claims.used_by(pod.message):
        claim = view.get(claims.CLAIMS, pod.key.namespace, name)
        if claim is None or not claims.is_bound(claim.message):
            continue
        volume = view.get(VOLUMES, "", claim.message.spec.volumeName)
        spec = csi_migration.volume(volume.message).spec if volume else None
        if spec is not None and spec.persistentVolumeSource.HasField("csi"):
            yield claim.message.spec.volumeName


def _pod_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the volumes of a pod that was scheduled, has finished or was deleted."""
    entry, old = update.entry, update.old
    node = entry.indexed[NODE_AT]  # the pod's spec.nodeName, from the cache's index
    if not node:
        return ()
    same_node = update.new and old and old.indexed[NODE_AT] == node
    if (
        same_node
        and old
        and readiness.pod_finished(old.message) == readiness.pod_finished(entry.message)
    ):
        return ()
    return [ReconcileKey(str(node), name) for name in _pod_volume_names(view, entry)]


def _claim_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Yield the volume of a claim that was bound after its pod had been assigned to a node."""
    entry = update.new
    if entry is None or not claims.is_bound(entry.message):
        return
    if update.old is not None and claims.is_bound(update.old.message):
        return
    for pod in view.by_index("pods", CLAIM, f"{entry.key.namespace}/{entry.key.name}"):
        if pod.message.spec.nodeName:
            yield ReconcileKey(pod.message.spec.nodeName, entry.message.spec.volumeName)


def _is_ours(attachment: CacheEntry) -> bool:
    """Return whether the attachment is named as this controller names them. Others are ignored."""
    return _ATTACHMENT_NAME.fullmatch(attachment.key.name) is not None


def _attachment_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the attachment's key and, if it was deleted, the keys that wait for its volume."""
    entry = update.entry
    if not _is_ours(entry):
        return ()
    key = _key(entry)
    keys = {key: None}
    if update.new is None:
        volume = view.get(VOLUMES, "", key.name)
        claim = volume.message.spec.claimRef if volume else None
        claim_value = "" if claim is None else f"{claim.namespace}/{claim.name}"
        for pod in view.by_index("pods", CLAIM, claim_value):
            if pod.message.spec.nodeName and key.name in _pod_volume_names(view, pod):
                keys[ReconcileKey(pod.message.spec.nodeName, key.name)] = None
    return keys


def _drivers_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Yield the keys that may have waited for a driver, or its controller service, on a node."""
    if update.new is None:
        return
    node = update.new.key.name
    for pod in view.by_index("pods", "spec.nodeName", node):
        for volume in _pod_volume_names(view, pod):
            yield ReconcileKey(node, volume)
    for entry in view.list(ATTACHMENTS):
        spec = entry.message.spec
        if csi.CAPABILITIES_PREFIX + spec.attacher in update.new.message.metadata.annotations:
            yield _key(entry)


def _node_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the attachments of a node that is gone or fenced."""
    entry = update.entry
    if not _is_fenced(view, entry.key.name):
        return ()
    attachments = view.by_index(ATTACHMENTS, "spec.nodeName", entry.key.name)
    return [_key(attachment) for attachment in attachments]


REGISTRATION = ControllerRegistration(create=lambda _: CsiAttacher(), runs_in_plan=False, order=290)
