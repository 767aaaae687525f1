"""The CSI provisioner: asks a driver to create the volume for a claim.

It acts once the PersistentVolume binder has annotated the claim with the driver's name, as in
Kubernetes. The claim has a finalizer from before the CreateVolume call until the PersistentVolume
exists, so a volume is never leaked, whichever component crashes. A claim that is deleted in between
still gets its volume, which is then reclaimed according to the class's policy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.messages import remove_where
from holdfast.api.objects.storage import claims, csi, csi_migration, matching
from holdfast.api.objects.storage.sidecars import Sidecar
from holdfast.control.controllers import updates
from holdfast.control.controllers.csi import requests, services, sidecars
from holdfast.control.controllers.csi.modifier import attributes_class_added
from holdfast.control.controllers.persistentvolume import binder, data_sources, local_provisioner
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
    from holdfast.api.csi.v1 import csi_pb2 as wire
    from holdfast.api.storage.v1 import storage_pb2 as storage
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.sessions.drivers import CsiDriverError

CLAIMS, VOLUMES = claims.CLAIMS, claims.VOLUMES
RESOURCE_EXHAUSTED = 8
"""gRPC's status code, with which a driver says that the topology has no space left."""
DELETION_SECRET = "volume.kubernetes.io/provisioner-deletion-secret-"  # noqa: S105
"""The prefix of the volume annotations that name the Secret for DeleteVolume."""


class CsiProvisioner:
    """Calls CreateVolume and creates PersistentVolumes. A key names a claim."""

    name = "csi-provisioner"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            CLAIMS: data_sources.claim_and_clones,
            VOLUMES: _volume_added,
            csi.ATTRIBUTES: attributes_class_added,
            kinds.CUSTOM: data_sources.affected_copies,
            csi.NODES: _drivers_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step in provisioning the claim's volume."""
        entry = view.get(CLAIMS, key.namespace, key.name)
        if entry is None:
            return NOTHING
        claim: core.PersistentVolumeClaim = entry.message
        has_finalizer = claims.PROVISIONING in claim.metadata.finalizers
        if claims.is_bound(claim) or view.get(VOLUMES, "", claims.volume_name_for(claim)):
            return (
                updates.remove_finalizer(entry, claims.PROVISIONING) if has_finalizer else NOTHING
            )
        driver = claim.metadata.annotations.get(claims.PROVISIONER)
        if not driver or (claim.metadata.HasField("deletionTimestamp") and not has_finalizer):
            return NOTHING
        class_entry = view.get(claims.CLASSES, "", class_of(claim))
        storage_class = (
            csi_migration.storage_class(class_entry.message) if class_entry is not None else None
        )
        node = claim.metadata.annotations.get(claims.SELECTED_NODE, "")
        if storage_class is None or storage_class.provisioner != driver:
            text = f'storageclass.storage.k8s.io "{class_of(claim)}" not found'
            return updates.event_decision(entry, "ProvisioningFailed", text, warning=True)
        if not has_finalizer and storage_class.volumeBindingMode == claims.WAIT and not node:
            return NOTHING  # wait for the scheduler to choose a node again
        sidecar = sidecars.find(view, driver, Sidecar.PROVISIONER)
        if "/" in driver or (
            sidecar and not has_finalizer
        ):  # No CSI driver has a slash in its name, so such a provisioner is an external one.
            text = f'waiting for the external provisioner "{driver}" to create the volume'
            text += f" (see {sidecar})" if sidecar else ""
            return sidecars.defer_to_sidecar(
                now, updates.event_decision(entry, "ExternalProvisioning", text)
            )
        if claims.source_kind(claim) and not claims.is_copy(claim):
            return binder.await_populator(entry)
        service = services.find(view, driver, near=node)
        if service is None:
            text = f'waiting for the controller service of the driver "{driver}" on a node'
            return updates.event_decision(entry, "ExternalProvisioning", text)
        if text := _unsupported_reason(claim, driver, service):
            return updates.event_decision(entry, "ProvisioningFailed", text, warning=True)
        decision = _create_volume(view, entry, storage_class, service, node)
        if decision.csi_call is not None and not has_finalizer:
            return updates.add_finalizer(entry, claims.PROVISIONING)
        return decision


def _unsupported_reason(
    claim: core.PersistentVolumeClaim, driver: str, service: services.CsiControllerService
) -> str:
    """Return why the driver cannot create the claim's volume, or "" if it can."""
    if csi.CREATE not in service.capabilities:
        return f'the driver "{driver}" cannot create volumes'
    if claim.spec.volumeAttributesClassName and csi.MODIFY not in service.capabilities:
        return f'the driver "{driver}" does not support volumeAttributesClassName'
    if claims.clone_source(claim) and csi.CLONE not in service.capabilities:
        return f'the driver "{driver}" cannot clone volumes (spec.dataSource)'
    if (
        claims.source_kind(claim) == claims.FROM_SNAPSHOT
        and csi.SNAPSHOT not in service.capabilities
    ):
        return f'the driver "{driver}" does not support snapshots (spec.dataSource)'
    return ""


def _create_volume(
    view: ClusterView,
    entry: CacheEntry,
    storage_class: storage.StorageClass,
    service: services.CsiControllerService,
    node: str,
) -> Decision:
    try:
        request = requests.create_volume_request(view, entry.message, storage_class, node)
        secret_references = _secret_references(storage_class, entry.message)
    except requests.MissingReferenceError as missing:
        return updates.event_decision(entry, "ProvisioningFailed", str(missing), warning=True)
    csi_call = CsiCall(
        service.node,
        storage_class.provisioner,
        "CreateVolume",
        request,
        partial(_on_created, entry.message, storage_class, secret_references),
        partial(_on_error, entry.key, storage_class),
    )
    return Decision(csi_call=csi_call)


def _secret_references(
    storage_class: storage.StorageClass, claim: core.PersistentVolumeClaim
) -> dict[str, tuple[str, str]]:
    """Return the volume's Secret references by field. The key "" is the deletion Secret."""
    names = {field: secret_kind for secret_kind, field in requests.SECRETS.items()}
    names[""] = "provisioner"
    references = {
        field: requests.secret_reference(storage_class.parameters, secret_kind, claim)
        for field, secret_kind in names.items()
    }
    return {field: reference for field, reference in references.items() if reference[1]}


def _on_created(
    claim: core.PersistentVolumeClaim,
    storage_class: storage.StorageClass,
    secret_references: Mapping[str, tuple[str, str]],
    _view: ClusterView,
    reply: wire.CreateVolumeResponse,
    _now: float,
) -> Decision:
    """Create the PersistentVolume for the volume that the driver has created."""
    volume = core.PersistentVolume()
    meta, spec, source = volume.metadata, volume.spec, volume.spec.persistentVolumeSource.csi
    meta.name = claims.volume_name_for(claim)
    meta.annotations[claims.PROVISIONED_BY] = storage_class.provisioner
    meta.finalizers.append(claims.PROVISIONER_FINALIZER)
    size_bytes = reply.volume.capacity_bytes or int(matching.requested_bytes(claim))
    spec.capacity.get_or_create(matching.STORAGE).string = requests.format_size(size_bytes)
    spec.accessModes.extend(claim.spec.accessModes)
    spec.persistentVolumeReclaimPolicy = storage_class.reclaimPolicy
    spec.storageClassName = storage_class.metadata.name
    if claim.spec.volumeAttributesClassName:
        spec.volumeAttributesClassName = claim.spec.volumeAttributesClassName
    spec.mountOptions.extend(storage_class.mountOptions)
    spec.volumeMode = claim.spec.volumeMode or "Filesystem"
    spec.claimRef.CopyFrom(local_provisioner.claim_reference(claim))
    source.driver, source.volumeHandle = storage_class.provisioner, reply.volume.volume_id
    if spec.volumeMode != "Block" and (fs_type := storage_class.parameters.get(requests.FS_TYPE)):
        source.fsType = fs_type
    source.volumeAttributes.update(reply.volume.volume_context)
    for field, (namespace, name) in secret_references.items():
        if field:
            getattr(source, field).MergeFrom(core.SecretReference(namespace=namespace, name=name))
        else:
            meta.annotations[f"{DELETION_SECRET}namespace"] = namespace
            meta.annotations[f"{DELETION_SECRET}name"] = name
    for segments in requests.topology_segments(iter(reply.volume.accessible_topology)):
        term = spec.nodeAffinity.required.nodeSelectorTerms.add()
        for key, value in sorted(segments.items()):
            term.matchExpressions.add(key=key, operator="In", values=[value])
    intent = Intent(IntentVerb.CREATE, VOLUMES, "", meta.name, volume)
    return Decision([WriteAction(intent)])


def _on_error(
    key: Any,
    storage_class: storage.StorageClass,
    view: ClusterView,
    error: CsiDriverError,
    _now: float,
) -> Decision:
    """Report the error. If there is no space, let the scheduler choose another node."""
    entry = view.get(*key)
    if entry is None:
        return NOTHING
    name = storage_class.metadata.name
    text = f'failed to provision volume with StorageClass "{name}": {error}'
    event = updates.volume_event(entry, "ProvisioningFailed", text, warning=True)
    waits_for_consumer = storage_class.volumeBindingMode == claims.WAIT

    def update_claim(copy: Any) -> None:
        """Update the claim after the error.

        A deleted claim loses its finalizer if the error is final. Otherwise, if the selected node
        has no space left, the claim's selected-node annotation is removed.
        """
        if error.final and copy.metadata.HasField("deletionTimestamp"):
            remove_where(
                copy.metadata.finalizers, lambda finalizer: finalizer == claims.PROVISIONING
            )
        elif error.code == RESOURCE_EXHAUSTED and waits_for_consumer:
            copy.metadata.annotations.pop(claims.SELECTED_NODE, None)

    return Decision(updates.update_object(entry, update_claim).actions, events=[event])


def _volume_added(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    if update.old is not None or update.new is None:
        return ()
    reference = update.new.message.spec.claimRef
    return [ReconcileKey(reference.namespace, reference.name)] if reference.name else ()


def _drivers_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Yield the unbound claims with a provisioner, whose driver may now be available."""
    if update.new is None:
        return
    for entry in view.list(CLAIMS):
        driver = entry.message.metadata.annotations.get(claims.PROVISIONER)
        if driver and not claims.is_bound(entry.message):
            yield updates.key_of(entry)


REGISTRATION = ControllerRegistration(
    create=lambda _: CsiProvisioner(), runs_in_plan=False, order=270
)
