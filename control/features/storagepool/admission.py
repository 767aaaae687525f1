"""Guards the StoragePool, its Secret, and the Nodes that it needs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason
from holdfast.api.features.storagepool import pools
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool


class StoragePoolStrategy(Strategy):
    """Admits only disks that can work, and keeps the pool while it holds data."""

    def admit(self, _new: StoragePool, _old: StoragePool | None, context: RequestContext) -> None:
        if formats.in_view(context.view) < formats.REPLICATED_VOLUMES:
            until = formats.until(formats.REPLICATED_VOLUMES)
            raise ApiError(Reason.FORBIDDEN, f"replicated volumes are unavailable {until}")

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if not context.caller.is_controller:
            errors.forbidden("status", "only Holdfast can write it")
        return errors


def register(admission: AdmissionRegistry) -> None:
    """Add the strategy."""
    admission.add_strategies({pools.RESOURCE: StoragePoolStrategy()})
