"""The CSI modifier: applies a claim's new VolumeAttributesClass to its volume.

The driver changes the attributes (throughput, for example) while the volume is in use.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.objects.storage import claims, csi
from holdfast.api.objects.storage.sidecars import Sidecar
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
    from holdfast.control.cache import CacheUpdate

FAILED = "VolumeModifyFailed"


class CsiModifier:
    """Calls ControllerModifyVolume. A key names a claim."""

    name = "csi-volume-modifier"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            claims.CLAIMS: own_key,
            csi.ATTRIBUTES: attributes_class_added,
            csi.NODES: _driver_registered,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Call the driver if the claim's VolumeAttributesClass differs from its volume's."""
        entry = view.get(claims.CLAIMS, key.namespace, key.name)
        if entry is None or not claims.is_bound(entry.message):
            return NOTHING
        volume = view.get(claims.VOLUMES, "", entry.message.spec.volumeName)
        wanted = entry.message.spec.volumeAttributesClassName
        if volume is None or wanted in ("", volume.message.spec.volumeAttributesClassName):
            return NOTHING
        source = volume.message.spec.persistentVolumeSource.csi
        # If the driver runs an external-resizer sidecar, that sidecar makes the call instead.
        if sidecars.find(view, source.driver, Sidecar.RESIZER):
            return sidecars.defer_to_sidecar(now)
        service = services.find(view, source.driver, volume=volume.message)
        if service is None or csi.MODIFY not in service.capabilities:
            text = f'the driver "{source.driver}" cannot modify volumes'
            return updates.event_decision(entry, FAILED, text, warning=True)
        secret_ref = source.controllerExpandSecretRef
        try:
            parameters = requests.attributes(view, wanted, source.driver)
            secrets = requests.secret_data(view, secret_ref.namespace, secret_ref.name)
        except requests.MissingReferenceError as missing:
            return updates.event_decision(entry, FAILED, str(missing), warning=True)
        request = wire.ControllerModifyVolumeRequest(
            volume_id=source.volumeHandle, secrets=secrets, mutable_parameters=parameters
        )
        on_response = partial(_on_modified, volume.key, wanted)
        on_error = partial(updates.report_csi_error, FAILED, entry.key)
        method = "ControllerModifyVolume"
        return Decision(
            csi_call=CsiCall(service.node, source.driver, method, request, on_response, on_error)
        )


def _on_modified(
    key: Any, class_name: str, view: ClusterView, _reply: Any, _now: float
) -> Decision:
    def set_class(copy: Any) -> None:
        copy.spec.volumeAttributesClassName = class_name

    return updates.update_if_present(view, key, set_class)


def _driver_registered(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Yield the claims with a pending modification, which may have waited for the driver."""
    if update.new is None:
        return
    for entry in view.list(claims.CLAIMS):
        wanted = entry.message.spec.volumeAttributesClassName
        if wanted and wanted != entry.message.status.currentVolumeAttributesClassName:
            yield updates.key_of(entry)


def attributes_class_added(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the claims that name a newly created VolumeAttributesClass."""
    if update.new is None or update.old is not None:
        return ()
    name = update.new.key.name
    return [
        updates.key_of(claim)
        for claim in view.list(claims.CLAIMS)
        if claim.message.spec.volumeAttributesClassName == name
    ]


REGISTRATION = ControllerRegistration(create=lambda _: CsiModifier(), runs_in_plan=False, order=310)
