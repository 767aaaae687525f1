"""The strategies of PersistentVolumes and PersistentVolumeClaims.

They do the work of Kubernetes' StorageObjectInUseProtection, DefaultStorageClass and
PersistentVolumeClaimResize admission plugins.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects.storage import claims, matching
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies import limit_ranges
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store.commands import StoreWrite


class VolumeStrategy(Strategy):
    """Adds the finalizer that keeps a volume while a claim is bound to it."""

    def allocate(self, new: Any, old: Any, _context: RequestContext) -> list[StoreWrite]:
        """Add the protection finalizer to a new volume. This hook allocates nothing here."""
        if old is None:
            _add_finalizer(new, claims.VOLUME_PROTECTION)
        return []


class CoreClaimStrategy(Strategy):
    """Adds a claim's protection finalizer and default class, and checks resizes and LimitRanges."""

    def allocate(self, new: Any, old: Any, context: RequestContext) -> list[StoreWrite]:
        """Set a new claim's finalizer and class, or check a resize. This hook allocates nothing."""
        if old is None:
            _add_finalizer(new, claims.CLAIM_PROTECTION)
            if not claims.specifies_class(new):
                name = claims.default_class(context.view.list(claims.CLASSES))
                if name:
                    new.spec.storageClassName = name
        elif old.status.phase == "Bound" and _grows(old, new):
            _check_expansion(old, context)
        return []

    def admit(self, new: Any, _old: Any, context: RequestContext) -> None:
        limit_ranges.check_claim(
            new, limit_ranges.in_namespace(new.metadata.namespace, context.view)
        )


def _check_expansion(claim: Any, context: RequestContext) -> None:
    storage_class = context.view.get(claims.CLASSES, "", class_of(claim))
    volume = context.view.get(claims.VOLUMES, "", claim.spec.volumeName)
    is_provisioned = volume is not None and claims.is_deletable(volume.message)
    if is_provisioned and storage_class is not None and storage_class.message.allowVolumeExpansion:
        return
    name = claim.metadata.name
    message = (
        f'persistentvolumeclaims "{name}" is forbidden: only dynamically provisioned pvc can be '
        "resized and the storageclass that provisions the pvc must support resize"
    )
    raise ApiError(Reason.FORBIDDEN, message, "PersistentVolumeClaim", name)


def _add_finalizer(new: Any, finalizer: str) -> None:
    if finalizer not in new.metadata.finalizers:
        new.metadata.finalizers.append(finalizer)


def _grows(old: Any, new: Any) -> bool:
    """Return whether the claim requests more storage. Validation reports malformed quantities."""
    try:
        return matching.requested_bytes(new) > matching.requested_bytes(old)
    except ValueError:
        return False


STRATEGIES = {"persistentvolumeclaims": CoreClaimStrategy(), "persistentvolumes": VolumeStrategy()}
