"""The ephemeral volume controller: creates the claims for a pod's generic ephemeral volumes.

The pod owns these claims, so they are garbage-collected with it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import readiness
from holdfast.api.objects.owners import controller_reference
from holdfast.api.objects.storage import claims
from holdfast.control.cache.indexes import CLAIMS_AT
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate


class EphemeralVolumeController:
    """Creates the claims of ephemeral volumes. Each `ReconcileKey` names a pod."""

    name = "ephemeral-volume-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            "pods": _pod_added,
            claims.CLAIMS: _claim_gone,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Create the pod's missing claims."""
        entry = view.get("pods", key.namespace, key.name)
        if entry is None or not accepts_new_objects(view, key.namespace):
            return NOTHING
        pod: core.Pod = entry.message
        if not readiness.pod_active(pod):
            return NOTHING
        actions, pending_events = [], []
        for volume in pod.spec.volumes:
            if not volume.volumeSource.HasField("ephemeral"):
                continue
            name = claims.name_of(pod, volume)
            existing = view.get(claims.CLAIMS, key.namespace, name)
            if existing is None:
                claim = _claim(pod, volume, name)
                # Recorded only if the write is rejected, with the error in place of "{error}".
                failure_event = updates.volume_event(
                    entry, "FailedBinding", "{error}", warning=True
                )
                intent = Intent(IntentVerb.CREATE, claims.CLAIMS, key.namespace, name, claim)
                actions.append(WriteAction(intent, failure_event=failure_event))
            elif pod.metadata.uid not in [o.uid for o in existing.message.metadata.ownerReferences]:
                text = f"PVC {key.namespace}/{name} was not created for pod {key.name}"
                pending_events.append(
                    updates.volume_event(entry, "FailedBinding", text, warning=True)
                )
        return Decision(actions, events=pending_events)


def _claim(pod: core.Pod, volume: core.Volume, name: str) -> core.PersistentVolumeClaim:
    template = volume.volumeSource.ephemeral.volumeClaimTemplate
    claim = core.PersistentVolumeClaim(spec=template.spec)
    meta = claim.metadata
    meta.name, meta.namespace = name, pod.metadata.namespace
    meta.labels.update(template.metadata.labels)
    meta.annotations.update(template.metadata.annotations)
    meta.ownerReferences.append(controller_reference(kinds.by_resource("pods"), pod))
    return claim


def _has_ephemeral_volumes(entry: CacheEntry) -> bool:
    volumes = entry.message.spec.volumes if entry.listed[CLAIMS_AT] else ()
    return any(volume.volumeSource.HasField("ephemeral") for volume in volumes)


def _pod_added(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    entry = update.new
    if entry is None or update.old is not None or not _has_ephemeral_volumes(entry):
        return ()
    return (updates.key_of(entry),)


def _claim_gone(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the pod that owned a deleted claim, so that it gets a new one."""
    if update.new is not None or update.old is None:
        return ()
    owners = update.old.message.metadata.ownerReferences
    return [
        ReconcileKey(update.old.key.namespace, owner.name)
        for owner in owners
        if owner.kind == "Pod"
    ]


REGISTRATION = ControllerRegistration(
    create=lambda _: EphemeralVolumeController(), runs_in_plan=True, order=250
)
