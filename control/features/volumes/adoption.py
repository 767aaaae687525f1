"""The controller that gives a claim the volume that `holdfast volume adopt` has chosen for it.

A claim that has no volume yet is left to the binder, for which the chosen volume is reserved. A
claim that has another one is rebound, and its pods are deleted in the same commit. Those pods may
have written to the other volume (I12), so it is retained, or else becomes a deleted volume in place
of the one that was taken back.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, deleted, forgotten
from holdfast.control.cache.indexes import CLAIM
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.features.volumes import rebinding
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate

RECHECK_S = 5.0
PODS_MAX = 90
"""The most pods that fit into the atomic commit."""


class VolumeAdopter:
    """Carries out adoptions. A key names a PersistentVolume."""

    name = rebinding.ADOPTER
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            claims.VOLUMES: _volume_changed,
            claims.CLAIMS: _claim_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step in a volume's adoption."""
        volume = view.get(claims.VOLUMES, "", key.name)
        if volume is None or volume.is_deleting or (claim := _adopter(view, volume)) is None:
            return NOTHING
        if claim.is_deleting or not claims.is_bound(claim.message):
            return NOTHING
        if claim.message.spec.volumeName == key.name:
            return updates.update_object(
                volume, lambda copy: copy.metadata.annotations.pop(forgotten.ADOPT_FOR)
            )
        old = view.get(claims.VOLUMES, "", claim.message.spec.volumeName)
        pods = _scheduled_pods(view, claim)
        if cause := obstacle(view, claim):
            event = updates.volume_event(volume, "AdoptionWaiting", cause, warning=True)
            return Decision(events=[event], requeue_at=now + RECHECK_S)
        intents = [*_swap(claim, old, volume), *map(Intent.deletion_of, pods)]
        return Decision([*map(WriteAction, intents)], atomic=True)


def _adopter(view: ClusterView, volume: CacheEntry) -> CacheEntry | None:
    """Return the claim that is to get a volume. The volume must be reserved for it."""
    reference = volume.message.spec.claimRef
    wanted = volume.message.metadata.annotations.get(forgotten.ADOPT_FOR)
    claim = view.get(claims.CLAIMS, reference.namespace, reference.name)
    if claim is None or wanted != f"{reference.namespace}/{reference.name}":
        return None
    return claim if claims.refers_to(volume.message, claim.message) else None


def _scheduled_pods(view: ClusterView, claim: CacheEntry) -> list[CacheEntry]:
    pods = view.by_index("pods", CLAIM, f"{claim.key.namespace}/{claim.key.name}")
    return [p for p in pods if p.message.spec.nodeName and not readiness.pod_finished(p.message)]


def obstacle(view: ClusterView, claim: CacheEntry) -> str:
    """Return why a claim cannot get another volume now, or ""."""
    if not claims.is_bound(claim.message):
        return ""
    old = view.get(claims.VOLUMES, "", claim.message.spec.volumeName)
    pods = _scheduled_pods(view, claim)
    if old is not None and (move := claims.holding_move(old.message)):
        return f"the claim is being moved by volumemove/{move}"
    if len(pods) > PODS_MAX:
        return f"more than {PODS_MAX} pods use the claim; scale their workload down"
    if bare := next((pod for pod in pods if not pod.owner), None):
        return f"pod/{bare.key.name} uses the claim, and nothing would recreate it; delete it"
    return ""


def _swap(claim: CacheEntry, old: CacheEntry | None, new: CacheEntry) -> list[Intent]:
    rebound = rebinding.rebound_claim(claim, new.key.name, class_of(new.message))
    volume = new.copy_message()
    rebinding.reserve(volume, rebound)
    volume.metadata.annotations[claims.RESTORED_FOR] = rebound.metadata.uid
    writes = [Intent.update_of(claim, rebound), Intent.update_of(new, volume)]
    if old is not None and claims.refers_to(old.message, claim.message):
        released = rebinding.released_volume(old)
        was_deleted = new.message.spec.persistentVolumeReclaimPolicy == "Delete"
        if not (was_deleted and deleted.is_kept(released)):
            released.spec.persistentVolumeReclaimPolicy = "Retain"
        writes.append(Intent.update_of(old, released))
    return writes


def _volume_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    if update.new is not None and forgotten.ADOPT_FOR in update.new.message.metadata.annotations:
        yield updates.key_of(update.new)


def _claim_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    key = update.entry.key
    for volume in view.by_index(claims.VOLUMES, CLAIM, f"{key.namespace}/{key.name}"):
        if forgotten.ADOPT_FOR in volume.message.metadata.annotations:
            yield updates.key_of(volume)


REGISTRATION = ControllerRegistration(create=lambda _: VolumeAdopter(), runs_in_plan=False)
