"""Gives a bound claim another volume, for a conversion, a standby, a lost volume or an adoption.

The claim keeps its name and UID, so nothing that refers to it changes. The writes belong in one
atomic commit, at a time when no pod uses the claim. The old volume becomes Released, and so only
its reclaim policy deletes it (I12).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.kinds.columns.storage import LEGACY_CLASS_ANNOTATION, class_of
from holdfast.api.objects.storage import claims
from holdfast.control.controllers.persistentvolume import local_provisioner

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.registry.drafts import RequestContext

MOVE_CONTROLLER = identity.for_controller("volume-move")
STANDBY_CONTROLLER = identity.for_controller("standby")
POOL_CONTROLLER = identity.for_controller("storage-pool")
ADOPTER = "volume-adoption"
_REBINDERS = (
    MOVE_CONTROLLER,
    STANDBY_CONTROLLER,
    POOL_CONTROLLER,
    identity.for_controller(ADOPTER),
)


def rebound_claim(
    entry: CacheEntry[core.PersistentVolumeClaim], volume: str, class_name: str
) -> core.PersistentVolumeClaim:
    """Return a copy of a claim that is bound to this volume of this class."""
    claim: core.PersistentVolumeClaim = entry.copy_message()
    annotations = claim.metadata.annotations
    if class_name != class_of(claim):
        annotations[claims.FORMER_CLASSES] = ",".join(
            sorted({*claims.former_classes(claim), class_of(claim)})
        )
        for key in (claims.SELECTED_NODE, claims.PROVISIONER, claims.BETA_PROVISIONER):
            annotations.pop(key, None)
        _set_class(claim, class_name)
    annotations[claims.BOUND_BY_CONTROLLER] = "yes"
    annotations[claims.REBOUND_TO] = claim.spec.volumeName = volume
    return claim


def reserve(volume: core.PersistentVolume, claim: core.PersistentVolumeClaim) -> None:
    """Make a helper claim's volume that of `claim`, in place."""
    volume.spec.claimRef.CopyFrom(local_provisioner.claim_reference(claim))
    volume.spec.accessModes[:] = claim.spec.accessModes


def released_volume(entry: CacheEntry[core.PersistentVolume]) -> core.PersistentVolume:
    """Return a copy of the old volume that no claim will get, not even one of the same name."""
    volume: core.PersistentVolume = entry.copy_message()
    volume.metadata.annotations.pop(claims.HELD_BY_MOVE, None)
    volume.spec.claimRef.uid = volume.metadata.uid  # No claim has this UID.
    return volume


def keep_binding(
    new: core.PersistentVolumeClaim, old: core.PersistentVolumeClaim, context: RequestContext
) -> None:
    """Keep users from rebinding a claim, and let their manifests go on naming a former class."""
    if context.caller in _REBINDERS:
        return
    for key in (claims.REBOUND_TO, claims.FORMER_CLASSES):
        if (value := old.metadata.annotations.get(key)) is not None:
            new.metadata.annotations[key] = value
        elif key in new.metadata.annotations:
            del new.metadata.annotations[key]
    former = claims.former_classes(old)
    if former and (class_of(new) in former or not claims.specifies_class(new)):
        _set_class(new, class_of(old))
        new.spec.accessModes[:] = old.spec.accessModes  # They may have changed with the class.


def _set_class(claim: core.PersistentVolumeClaim, name: str) -> None:
    claim.spec.storageClassName = name
    if LEGACY_CLASS_ANNOTATION in claim.metadata.annotations:
        claim.metadata.annotations[LEGACY_CLASS_ANNOTATION] = name
