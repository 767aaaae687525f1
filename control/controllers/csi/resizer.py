"""The CSI resizer: expands a volume when its claim requests more storage.

An expansion has two steps. First the driver's controller service expands the volume. Then, if the
driver requires it, the node that has the volume mounted expands the file system. If the driver has
an external-resizer sidecar, this controller leaves the first step to it. This controller always
requests the second step.

To record that the second step is outstanding, this controller annotates the volume, whereas the
external-resizer updates the claim's status.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.objects import conditions
from holdfast.api.objects.storage import claims, csi, matching
from holdfast.api.objects.storage.sidecars import Sidecar
from holdfast.control.cache.indexes import CLAIM, CLAIMS_AT
from holdfast.control.controllers import updates
from holdfast.control.controllers.csi import requests, services, sidecars
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    CsiCall,
    Decision,
    EventHandler,
    ReconcileKey,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate

RETRY_S = 15.0
FAILED = "VolumeResizeFailed"
_NODE_STEP_STATUSES = ("NodeResizePending", "NodeResizeInProgress")
"""The values of `allocatedResourceStatuses` which mean that the node's step is outstanding."""
_CONDITIONS = ("Resizing", claims.FILE_SYSTEM_PENDING, "ControllerResizeError", "NodeResizeError")


class CsiResizer:
    """Expands CSI volumes. A key names a claim."""

    name = "csi-resizer"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            claims.CLAIMS: own_key,
            claims.VOLUMES: _volume_changed,
            "pods": _pod_started_running,
            csi.NODES: _driver_registered,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step in expanding a volume that is smaller than its claim requests."""
        claim = view.get(claims.CLAIMS, key.namespace, key.name)
        if claim is None or not claims.is_bound(claim.message):
            return NOTHING
        volume = view.get(claims.VOLUMES, "", claim.message.spec.volumeName)
        if volume is None or not volume.message.spec.persistentVolumeSource.HasField("csi"):
            return NOTHING
        if claims.NODE_EXPANSION_PENDING in volume.message.metadata.annotations or _awaits_node(
            claim
        ):
            return _node_expand(view, claim, volume, now)
        too_small = matching.capacity_bytes(volume.message) < matching.requested_bytes(
            claim.message
        )
        if not too_small and not claims.is_expanding(claim.message):
            return NOTHING
        driver = volume.message.spec.persistentVolumeSource.csi.driver
        if sidecars.find(view, driver, Sidecar.RESIZER):
            return sidecars.defer_to_sidecar(now)
        return _controller_expand(view, claim, volume, now)


def _awaits_node(claim: CacheEntry) -> bool:
    """Return whether an external-resizer has done its step and left the rest to the node."""
    status = claim.message.status
    if step := status.allocatedResourceStatuses.get(matching.STORAGE):
        return step in _NODE_STEP_STATUSES
    return conditions.is_true(status.conditions, claims.FILE_SYSTEM_PENDING)


def _controller_expand(
    view: ClusterView, claim: CacheEntry, volume: CacheEntry, now: float
) -> Decision:
    source = volume.message.spec.persistentVolumeSource.csi
    service = services.find(view, source.driver, volume=volume.message)
    if service is None:
        text = f'waiting for the controller service of the driver "{source.driver}" on a node'
        return updates.event_decision(claim, "ExternalExpanding", text)
    wanted = int(matching.requested_bytes(claim.message))
    on_expanded = partial(_on_controller_expanded, claim.key, volume.key, wanted)
    if csi.EXPAND not in service.capabilities:
        capabilities = (
            csi.node_capabilities(item.message, source.driver) for item in view.list(csi.NODES)
        )
        if any(item is not None and item.node_expands for item in capabilities):
            return on_expanded(
                view, wire.ControllerExpandVolumeResponse(node_expansion_required=True), now
            )
        text = f'the driver "{source.driver}" cannot expand volumes'
        return updates.event_decision(claim, FAILED, text, warning=True)
    reference = source.controllerExpandSecretRef
    try:
        secrets = requests.secret_data(view, reference.namespace, reference.name)
    except requests.MissingReferenceError as missing:
        return _report_missing_secret(claim, missing, now)
    request = wire.ControllerExpandVolumeRequest(
        volume_id=source.volumeHandle,
        capacity_range=wire.CapacityRange(required_bytes=wanted),
        secrets=secrets,
        volume_capability=csi.of_volume(volume.message),
    )
    on_error = partial(updates.report_csi_error, FAILED, claim.key)
    return Decision(
        csi_call=CsiCall(
            service.node, source.driver, "ControllerExpandVolume", request, on_expanded, on_error
        )
    )


def _node_expand(view: ClusterView, claim: CacheEntry, volume: CacheEntry, now: float) -> Decision:
    source = volume.message.spec.persistentVolumeSource.csi
    users = view.by_index("pods", CLAIM, f"{claim.key.namespace}/{claim.key.name}")
    pod = next((user.message for user in users if user.message.status.phase == "Running"), None)
    if pod is None:
        return NOTHING  # wait until a pod runs with the volume
    reference = source.nodeExpandSecretRef
    try:
        secrets = requests.secret_data(view, reference.namespace, reference.name)
    except requests.MissingReferenceError as missing:
        return _report_missing_secret(claim, missing, now)
    # The volume's size, not the claim's: the claim may already ask for more.
    size = int(matching.capacity_bytes(volume.message))
    request = wire.NodeExpandVolumeRequest(
        volume_id=source.volumeHandle,
        capacity_range=wire.CapacityRange(required_bytes=size),
        volume_capability=csi.of_volume(volume.message),
        secrets=secrets,
    )
    on_response = partial(_on_node_expanded, claim.key, volume.key, size)
    on_error = partial(updates.report_csi_error, FAILED, claim.key)
    node = pod.spec.nodeName
    return Decision(
        csi_call=CsiCall(node, source.driver, "NodeExpandVolume", request, on_response, on_error)
    )


def _on_controller_expanded(
    claim_key: Any,
    volume_key: Any,
    requested_bytes: int,
    view: ClusterView,
    reply: wire.ControllerExpandVolumeResponse,
    _now: float,
) -> Decision:
    claim, volume = view.get(*claim_key), view.get(*volume_key)
    if claim is None or volume is None:
        return NOTHING

    def allocate(copy: Any) -> None:
        size = requests.format_size(requested_bytes)
        copy.status.allocatedResources.get_or_create(matching.STORAGE).string = size

    def grow(copy: Any) -> None:
        size = requests.format_size(max(requested_bytes, reply.capacity_bytes))
        copy.spec.capacity.get_or_create(matching.STORAGE).string = size
        if reply.node_expansion_required:
            copy.metadata.annotations[claims.NODE_EXPANSION_PENDING] = "yes"

    decision = updates.update_object(volume, grow)
    # If the volume needs no update, clear the resize status that an external-resizer left on the
    # claim when it was uninstalled in the middle of a resize.
    if not decision.actions:
        return updates.update_object(claim, _clear_resize_status, "status")
    return Decision([*updates.update_object(claim, allocate, "status").actions, *decision.actions])


def _on_node_expanded(
    claim_key: Any, volume_key: Any, size: int, view: ClusterView, _reply: Any, _now: float
) -> Decision:
    claim, volume = view.get(*claim_key), view.get(*volume_key)
    if claim is None or volume is None:
        return NOTHING

    def finish_claim(copy: Any) -> None:
        copy.status.capacity.get_or_create(matching.STORAGE).string = requests.format_size(size)
        _clear_resize_status(copy)

    def finish_volume(copy: Any) -> None:
        copy.metadata.annotations.pop(claims.NODE_EXPANSION_PENDING, None)

    actions = updates.update_object(claim, finish_claim, "status").actions
    return Decision([*actions, *updates.update_object(volume, finish_volume).actions])


def _clear_resize_status(claim: Any) -> None:
    """Remove the resize statuses and conditions from a copy of a claim."""
    claim.status.allocatedResourceStatuses.clear()
    updates.remove_conditions(claim, _CONDITIONS)


def _report_missing_secret(
    claim: CacheEntry, error: requests.MissingReferenceError, now: float
) -> Decision:
    """Report that the Secret for an expansion is missing, and retry later."""
    event = updates.volume_event(claim, FAILED, str(error), warning=True)
    return Decision(events=[event], requeue_at=now + RETRY_S)


def _volume_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    if update.new is None or not update.new.message.spec.persistentVolumeSource.HasField("csi"):
        return ()
    reference = update.new.message.spec.claimRef
    return (ReconcileKey(reference.namespace, reference.name),)


def _driver_registered(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Yield the claims whose capacity differs from their request; they may await the driver."""
    if update.new is None:
        return
    for entry in view.list(claims.CLAIMS):
        claim = entry.message
        capacity = claim.status.capacity.get(matching.STORAGE)
        if capacity is not None and capacity != claim.spec.resources.requests.get(matching.STORAGE):
            yield updates.key_of(entry)


def _pod_started_running(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    entry, old = update.new, update.old
    if entry is None or not entry.listed[CLAIMS_AT] or entry.message.status.phase != "Running":
        return ()
    if old is not None and old.message.status.phase == "Running":
        return ()
    return [ReconcileKey(entry.key.namespace, name) for name in claims.used_by(entry.message)]


REGISTRATION = ControllerRegistration(create=lambda _: CsiResizer(), runs_in_plan=False, order=300)
