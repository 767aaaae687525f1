"""The volume binder: binds each PersistentVolumeClaim to an available or newly provisioned volume.

Binding takes three steps: the volume references the claim, the claim names the volume, and the
claim's status reports the volume's properties. A claim whose class has WaitForFirstConsumer is
bound once the scheduler has annotated it with a node, or a pod was assigned to a node directly. If
no volume can be found or provisioned on that node, the annotation is removed and the scheduler
chooses again. Binding the claim and its pod at once would save two commits, but could not wait for
a slow driver. A deleted claim remains while a scheduled pod uses it. The rules are those of
Kubernetes' persistent volume controller.

A built-in volume is a directory on one node, created by Holdfast's own provisioner
(`local_provisioner`). A copy of a claim or of a snapshot can only be on its source's node, so it
does not wait for a pod.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.kinds.columns.storage import class_of, node_of
from holdfast.api.objects import conditions
from holdfast.api.objects.quotas.names import CLAIMED, QUOTAS
from holdfast.api.objects.storage import claims, csi_migration, directories, matching, size_limits
from holdfast.control.cache.indexes import CLAIM, CLAIMS_AT, FREE, NODE_AT
from holdfast.control.controllers import updates
from holdfast.control.controllers.persistentvolume import data_sources, local_provisioner
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate

CLAIMS, VOLUMES, CLASSES = claims.CLAIMS, claims.VOLUMES, claims.CLASSES
RECHECK_S = 30.0
"""How often a copy checks whether the node of its source has become usable."""


class ClaimBinder:
    """Binds claims. A key names a PersistentVolumeClaim."""

    name = "persistent-volume-binder"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            CLAIMS: data_sources.claim_and_clones,
            VOLUMES: _volume_changed,
            CLASSES: _unbound_claims,
            kinds.CUSTOM: data_sources.affected_copies,
            "pods": _pod_changed,
            "nodes": _disk_changed,
            QUOTAS: _quota_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step in binding, updating or finalizing the claim."""
        entry = view.get(CLAIMS, key.namespace, key.name)
        if entry is None:
            return NOTHING
        claim: core.PersistentVolumeClaim = entry.message
        if claim.metadata.HasField("deletionTimestamp"):
            in_use = claims.CLAIM_PROTECTION in claim.metadata.finalizers and any(
                pod.message.spec.nodeName for pod in _pods_using(view, entry)
            )
            return NOTHING if in_use else updates.remove_finalizer(entry, claims.CLAIM_PROTECTION)
        if claims.is_bound(claim):
            return _sync_bound(view, entry, now)
        if claim.spec.volumeName:
            return _bind_named_volume(view, entry)
        return _bind_any_volume(view, entry, now)


def _sync_bound(view: ClusterView, entry: CacheEntry, now: float) -> Decision:
    """Copy the volume's properties to a bound claim's status, or mark the claim as Lost."""
    claim = entry.message
    volume = view.get(VOLUMES, "", claim.spec.volumeName)
    if volume is None:
        text = "Bound claim has lost its PersistentVolume. Data on the volume is lost!"
        return _mark_lost(entry, "ClaimLost", text)
    if not volume.message.spec.HasField("claimRef"):
        return _reserve(volume, claim)
    if volume.message.spec.claimRef.uid != claim.metadata.uid:
        text = "Two claims are bound to the same volume, this one is bound incorrectly"
        return _mark_lost(entry, "ClaimMisbound", text)
    if claims.is_builtin(volume.message) and (
        matching.capacity_bytes(volume.message) < matching.requested_bytes(claim)
    ):
        return _expand_volume(volume, claim)

    def copy_from_volume(copy: Any) -> None:
        """Copy the volume's access modes, attributes class and capacity to the claim's status."""
        copy.status.phase = "Bound"
        copy.status.accessModes[:] = volume.message.spec.accessModes
        if not claims.is_builtin(volume.message):  # A move may have replaced a built-in volume.
            updates.remove_conditions(copy, {local_provisioner.NOT_HONORED})
        attributes = volume.message.spec.volumeAttributesClassName
        # While the volume is being modified, the CSI resizer sets this field.
        if attributes and not claim.status.HasField("modifyVolumeStatus"):
            copy.status.currentVolumeAttributesClassName = attributes
        node_resize_pending = claims.NODE_EXPANSION_PENDING in volume.message.metadata.annotations
        if (node_resize_pending or claims.is_expanding(claim)) and copy.status.capacity:
            return  # keep the old capacity until the node has resized the file system
        copy.status.capacity.clear()
        for name, amount in volume.message.spec.capacity.items():
            copy.status.capacity.get_or_create(name).CopyFrom(amount)

    decision = updates.update_object(entry, copy_from_volume, "status")
    if decision.actions or not claims.is_builtin(volume.message):
        return decision
    return _sync_built_in(view, entry, volume, now)


def _sync_built_in(
    view: ClusterView, entry: CacheEntry, volume: CacheEntry, now: float
) -> Decision:
    """Pass a bound claim's annotations on to its built-in volume, and report what that lacks."""
    claim = entry.message
    if claim.metadata.annotations.get(directories.ACCEPT_LOSS) == "true":
        return _accept_loss(entry, volume)
    nominal = claim.metadata.annotations.get(size_limits.NOMINAL_SIZE, "")
    if nominal and any(map(_limits_storage, view.list(QUOTAS, entry.key.namespace))):
        nominal = ""  # The quota counts requests, so a volume must not outgrow its own.
    if nominal != volume.message.metadata.annotations.get(size_limits.NOMINAL_SIZE, ""):
        return _set_nominal_size(volume, nominal)
    return _report_shortcomings(view, entry, volume, now)


def _limits_storage(quota: CacheEntry | None) -> bool:
    return quota is not None and CLAIMED in quota.message.spec.hard


def _set_nominal_size(volume: CacheEntry, size: str) -> Decision:
    def annotate(copy: core.PersistentVolume) -> None:
        copy.metadata.annotations.pop(size_limits.NOMINAL_SIZE, None)
        if size:
            copy.metadata.annotations[size_limits.NOMINAL_SIZE] = size

    return updates.update_object(volume, annotate)


def _accept_loss(entry: CacheEntry, volume: CacheEntry) -> Decision:
    """Let the node replace a lost volume directory with an empty one, as the user has allowed.

    The claim's annotation is removed in the same commit, so that it does not cover a later loss.
    """

    def reset_directory_state(copy: Any) -> None:
        copy.metadata.annotations[directories.ANNOTATION] = directories.DirectoryState.PENDING

    def remove_annotation(copy: Any) -> None:
        del copy.metadata.annotations[directories.ACCEPT_LOSS]

    text = f"if the directory of volume {volume.key.name} is missing, an empty one will replace it"
    event = updates.volume_event(entry, "DataLossAccepted", text, warning=True)
    (annotation_removal,) = updates.update_object(entry, remove_annotation).actions
    actions = [
        *updates.update_object(volume, reset_directory_state).actions,
        replace(annotation_removal, success_event=event),
    ]
    return Decision(actions, atomic=True)


def _report_shortcomings(
    view: ClusterView, entry: CacheEntry, volume: CacheEntry, now: float
) -> Decision:
    """Keep a condition on the claim while its volume provides less than the claim requests.

    This applies to built-in volumes, which are directories on one node.
    """
    node = view.get("nodes", "", node_of(volume.message))
    if node is None:
        return NOTHING
    shortcomings = local_provisioner.unmet_requests(entry.message, node.message)

    def report(copy: Any) -> None:
        if shortcomings:
            reason, text = next(iter(shortcomings)), "; ".join(shortcomings.values())
            condition_type = local_provisioner.NOT_HONORED
            conditions.set_condition(
                copy.status.conditions, condition_type, "True", now, reason, text
            )
        else:
            updates.remove_conditions(copy, {local_provisioner.NOT_HONORED})

    actions = updates.update_object(entry, report, "status").actions
    pending_events = [
        updates.volume_event(entry, *shortcoming, warning=True)
        for shortcoming in shortcomings.items()
    ]
    return Decision(actions, events=pending_events) if actions else NOTHING


def _expand_volume(volume: CacheEntry, claim: core.PersistentVolumeClaim) -> Decision:
    """Raise a built-in volume's capacity to the claim's request.

    Only the reported capacity changes, because the directory can already use its whole disk.
    """

    def grow(copy: Any) -> None:
        size = claim.spec.resources.requests.get(matching.STORAGE)
        copy.spec.capacity.get_or_create(matching.STORAGE).CopyFrom(size)

    return updates.update_object(volume, grow)


def _mark_lost(entry: CacheEntry, reason: str, message: str) -> Decision:
    def set_lost(copy: Any) -> None:
        copy.status.phase = "Lost"
        copy.status.ClearField("accessModes")
        copy.status.capacity.clear()

    decision = updates.update_object(entry, set_lost, "status")
    pending_events = (
        [updates.volume_event(entry, reason, message, warning=True)] if decision.actions else []
    )
    return Decision(decision.actions, events=pending_events)


def _bind_named_volume(view: ClusterView, entry: CacheEntry) -> Decision:
    """Bind a claim that names its volume, or keep it waiting if that is missing or unsuitable."""
    claim = entry.message
    volume = view.get(VOLUMES, "", claim.spec.volumeName)
    if volume is None or not claims.may_bind(claim, volume.message):
        return NOTHING
    name = volume.key.name
    if volume.message.spec.HasField("claimRef"):
        if claims.refers_to(volume.message, claim):
            return _bind(entry, volume)
        text = f'volume "{name}" already bound to a different claim.'
        return updates.event_decision(entry, "FailedBinding", text, warning=True)
    if mismatch := matching.mismatch_reason(claim, volume.message):
        text = f'Cannot bind to requested volume "{name}": {mismatch}'
        return updates.event_decision(entry, "VolumeMismatch", text, warning=True)
    return _bind(entry, volume)


def _bind_any_volume(view: ClusterView, entry: CacheEntry, now: float) -> Decision:
    """Bind a claim to any suitable volume, or have one provisioned."""
    claim = entry.message
    class_name = class_of(claim)
    storage_class = view.get(CLASSES, "", class_name) if class_name else None
    waits_for_consumer = (
        storage_class is not None and storage_class.message.volumeBindingMode == claims.WAIT
    )
    node = _node_of(view, entry) if waits_for_consumer else None
    free = view.by_index(VOLUMES, CLAIM, FREE)
    reserved = view.by_index(VOLUMES, CLAIM, f"{entry.key.namespace}/{entry.key.name}")
    volumes = [candidate.message for candidate in (*reserved, *free)]
    volumes = [candidate for candidate in volumes if claims.may_bind(claim, candidate)]
    if waits_for_consumer:
        volumes = [
            candidate
            for candidate in volumes
            if claims.refers_to(candidate, claim)
            or (node is not None and _is_accessible_from(candidate, node))
        ]
    volume = matching.find_best_volume(claim, volumes)
    if volume is not None:
        volume_entry = view.get(VOLUMES, "", volume.metadata.name)
        assert volume_entry is not None
        return _bind(entry, volume_entry)
    if not claims.specifies_class(claim):
        return _assign_default_class(view, entry)
    if storage_class is None:
        if not class_name:
            text = "no persistent volumes available for this claim and no storage class is set"
            return updates.event_decision(entry, "FailedBinding", text)
        text = f'storageclass.storage.k8s.io "{class_name}" not found'
        return updates.event_decision(entry, "ProvisioningFailed", text, warning=True)
    if storage_class.message.provisioner == claims.LOCAL and claims.is_copy(claim):
        return _provision_copy(view, entry, storage_class, now)
    if waits_for_consumer and node is None:
        return _wait_for_consumer(view, entry)
    return _provision(entry, storage_class, node)


def _assign_default_class(view: ClusterView, entry: CacheEntry) -> Decision:
    """Assign the default StorageClass to a claim that was created before there was one."""
    name = claims.default_class(view.list(CLASSES))
    if not name:
        text = "no persistent volumes available for this claim and no storage class is set"
        return updates.event_decision(entry, "FailedBinding", text)

    def set_class_name(copy: Any) -> None:
        copy.spec.storageClassName = name

    return updates.update_object(entry, set_class_name)


def _wait_for_consumer(view: ClusterView, entry: CacheEntry) -> Decision:
    """Report that the claim waits for a pod, or clear a selected node that no longer exists."""
    if claims.SELECTED_NODE in entry.message.metadata.annotations:
        return _clear_selected_node(entry)
    pods = [pod.key.name for pod in _pods_using(view, entry)]
    if pods:
        return updates.event_decision(
            entry, "WaitForPodScheduled", f"waiting for pod {pods[0]} to be scheduled"
        )
    text = "waiting for first consumer to be created before binding"
    return updates.event_decision(entry, "WaitForFirstConsumer", text)


def _provision_copy(
    view: ClusterView, entry: CacheEntry, storage_class: CacheEntry, now: float
) -> Decision:
    """Provision a built-in volume on the node that has the claim's data source."""
    try:
        name = data_sources.find_local(view, entry.message).node
    except data_sources.DataSourceError as error:
        return updates.event_decision(entry, "ProvisioningFailed", str(error), warning=True)
    node = view.get("nodes", "", name)
    if node is None:
        problem = "is not in the cluster"
    elif not local_provisioner.allows_node(
        storage_class.message, dict(node.message.metadata.labels)
    ):
        problem = "the allowedTopologies of the storage class exclude"
    else:
        return _provision(entry, storage_class, node)
    text = f"the data source is on node {name}, which {problem}"
    decision = updates.event_decision(entry, "ProvisioningFailed", text, warning=True)
    return replace(decision, requeue_at=now + RECHECK_S)


def _provision(entry: CacheEntry, storage_class: CacheEntry, node: CacheEntry | None) -> Decision:
    """Provision a volume if the class can. Otherwise clear the selected node."""
    claim = entry.message
    is_local = storage_class.message.provisioner == claims.LOCAL
    if claims.backup_of(claim) and not is_local:
        return NOTHING  # `control.features.backups.populate` brings the volume.
    if is_local and claims.needs_external_populator(claim):
        return await_populator(entry)
    if is_local and claims.needs_driver(claim):
        text = f"{claims.LOCAL} creates only directories: name the class of a storage driver"
        return updates.event_decision(entry, "ProvisioningFailed", text, warning=True)
    if (
        is_local
        and node
        and local_provisioner.allows_node(storage_class.message, dict(node.message.metadata.labels))
    ):
        volume = local_provisioner.build_volume(claim, storage_class.message, node.key.name)
        text = f"Successfully provisioned volume {volume.metadata.name}"
        event = updates.volume_event(entry, "ProvisioningSucceeded", text)
        intent = Intent(IntentVerb.CREATE, VOLUMES, "", volume.metadata.name, volume)
        return Decision([WriteAction(intent, success_event=event)])
    if claims.is_driver(storage_class.message.provisioner):
        return _delegate(entry, csi_migration.storage_class(storage_class.message).provisioner)
    if claims.SELECTED_NODE in claim.metadata.annotations:
        return _clear_selected_node(entry)
    text = (
        f'no persistent volumes available for this claim, and "{storage_class.key.name}" '
        "provisions none"
    )
    return updates.event_decision(entry, "FailedBinding", text)


def await_populator(entry: CacheEntry) -> Decision:
    """Report that a claim is left to the volume populator for the kind of its data source."""
    source = entry.message.spec.dataSource
    text = f"waiting for a volume populator for {source.kind}.{source.apiGroup} to bring the volume"
    return updates.event_decision(entry, "ExternalProvisioning", text)


def _delegate(entry: CacheEntry, driver: str) -> Decision:
    """Annotate the claim with its provisioner: a CSI driver or an external provisioner."""

    def set_provisioner(copy: Any) -> None:
        copy.metadata.annotations[claims.PROVISIONER] = driver
        copy.metadata.annotations[claims.BETA_PROVISIONER] = driver

    return updates.update_object(entry, set_provisioner)


def _clear_selected_node(entry: CacheEntry) -> Decision:
    def remove_annotation(copy: Any) -> None:
        del copy.metadata.annotations[claims.SELECTED_NODE]

    return updates.update_object(entry, remove_annotation)


def _bind(entry: CacheEntry, volume: CacheEntry) -> Decision:
    """Take the next binding step: first the volume's `claimRef`, then the claim's `volumeName`."""
    claim = entry.message
    if volume.message.spec.claimRef.uid != claim.metadata.uid:
        return _reserve(volume, claim)

    def complete(copy: Any) -> None:
        annotations = copy.metadata.annotations
        if not copy.spec.volumeName:
            annotations[claims.BOUND_BY_CONTROLLER] = "yes"
        annotations[claims.BIND_COMPLETED] = "yes"
        copy.spec.volumeName = volume.key.name

    return updates.update_object(entry, complete)


def _reserve(volume: CacheEntry, claim: core.PersistentVolumeClaim) -> Decision:
    """Point the volume's `claimRef` at the claim."""

    def set_claim_ref(copy: Any) -> None:
        if not copy.spec.HasField("claimRef"):
            copy.metadata.annotations[claims.BOUND_BY_CONTROLLER] = "yes"
        copy.spec.claimRef.CopyFrom(local_provisioner.claim_reference(claim))

    return updates.update_object(volume, set_claim_ref)


def _node_of(view: ClusterView, entry: CacheEntry) -> CacheEntry | None:
    """Return the node that needs the claim: the scheduler's choice, or that of an assigned pod."""
    chosen = entry.message.metadata.annotations.get(claims.SELECTED_NODE)
    if chosen:
        return view.get("nodes", "", chosen)
    for pod in _pods_using(view, entry):
        if pod.message.spec.nodeName:
            return view.get("nodes", "", pod.message.spec.nodeName)
    return None


def _is_accessible_from(volume: core.PersistentVolume, node: CacheEntry) -> bool:
    """Return whether the volume is accessible from the node."""
    labels = dict(node.message.metadata.labels)
    return matching.matches_node_affinity(csi_migration.volume(volume), labels, node.key.name)


def _pods_using(view: ClusterView, entry: CacheEntry) -> Iterable[CacheEntry]:
    """Return the pods that use the claim."""
    return view.by_index("pods", CLAIM, f"{entry.key.namespace}/{entry.key.name}")


def _volume_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Yield the volume's claim, its clones and, if the volume is available, all unbound claims."""
    yield from data_sources.affected_copies(view, update)
    for entry in (update.old, update.new):
        if entry is not None and entry.message.spec.HasField("claimRef"):
            reference = entry.message.spec.claimRef
            yield ReconcileKey(reference.namespace, reference.name)
    if update.new is not None and not update.new.message.spec.claimRef.uid:
        yield from _unbound_claims(view, update)


def _disk_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the claims of a node's volumes if the size of its disk has changed."""
    if update.new is None:
        return ()
    volumes = view.by_index(VOLUMES, "spec.nodeName", update.new.key.name)
    if not volumes or (update.old is not None and _disk_size(update.old) == _disk_size(update.new)):
        return ()
    references = [item.message.spec.claimRef for item in volumes]
    return [ReconcileKey(item.namespace, item.name) for item in references]


def _quota_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the claims of a namespace whose quota has begun or ceased to limit storage."""
    if _limits_storage(update.old) == _limits_storage(update.new):
        return ()
    return [updates.key_of(each) for each in view.list(CLAIMS, update.entry.key.namespace)]


def _disk_size(node: CacheEntry) -> Any:
    """Return the size of the node's disk as a Quantity message, or None if it is not reported."""
    return node.message.status.capacity.get("ephemeral-storage")


def _unbound_claims(view: ClusterView, _update: CacheUpdate) -> Iterable[ReconcileKey]:
    return [
        updates.key_of(entry) for entry in view.list(CLAIMS) if not claims.is_bound(entry.message)
    ]


def _pod_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the claims of a pod that was added, scheduled or deleted."""
    entry, old = update.entry, update.old
    if not entry.listed[CLAIMS_AT]:
        return ()
    # `indexed[NODE_AT]` is the pod's spec.nodeName, from the cache's index.
    if update.new and old and old.indexed[NODE_AT] == entry.indexed[NODE_AT]:
        return ()  # most pod updates, recognized without decoding the pod
    return [ReconcileKey(entry.key.namespace, name) for name in claims.used_by(entry.message)]


REGISTRATION = ControllerRegistration(create=lambda _: ClaimBinder(), runs_in_plan=True, order=240)
