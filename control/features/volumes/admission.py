"""Requires that the creator of a VolumeMove may evict pods and change claims in its namespace.

The status names the directories that nodes copy and delete, so only Holdfast may write it. A node's
lists of forgotten and deleted volumes arrive with its status.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason
from holdfast.api.features.volumes import moves
from holdfast.api.identity import ADMINS
from holdfast.api.objects import conditions
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.storage import claims, deleted, forgotten
from holdfast.control.access.authorization import decide
from holdfast.control.features.volumes import rebinding
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove

_PERMISSIONS = (("create", "pods", "eviction"), ("update", claims.CLAIMS, ""))
_LIST_BYTES_MAX = {forgotten.ANNOTATION: forgotten.BYTES_MAX, deleted.ANNOTATION: deleted.BYTES_MAX}


class VolumeMoveStrategy(Strategy):
    """Ties a VolumeMove to its creator's permissions, and adds its finalizer."""

    def before_create(self, new: VolumeMove, context: RequestContext) -> None:
        super().before_create(new, context)
        new.status.phase = moves.MovePhase.PENDING
        conditions.set_condition(
            new.status.conditions, moves.RECONCILING, "True", context.now, "Pending", "not started"
        )
        if moves.FINALIZER not in new.metadata.finalizers:
            new.metadata.finalizers.append(moves.FINALIZER)

    def before_update(self, new: VolumeMove, old: VolumeMove) -> None:
        super().before_update(new, old)
        if old.spec.cancel:  # Applying the original manifest again must not resume it.
            new.spec.cancel = True

    def admit(self, new: VolumeMove, old: VolumeMove | None, context: RequestContext) -> None:
        if old is not None:
            return
        permissions, needs = [*_PERMISSIONS], "update"
        if new.spec.targetStorageClassName:
            permissions.append(("create", claims.CLAIMS, ""))  # It gets a new volume.
            needs = "create and update"
        for verb, resource, subresource in permissions:
            decision = decide(
                context.caller,
                verb,
                resource,
                namespace=new.metadata.namespace,
                subresource=subresource,
                view=context.view,
            )
            if not decision.allowed:
                message = f"a VolumeMove needs the permission to evict pods and to {needs} claims: "
                raise ApiError(
                    Reason.FORBIDDEN, message + decision.reason, moves.RESOURCE, new.metadata.name
                )

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if ADMINS not in context.caller.groups:
            errors.forbidden("status", "only Holdfast writes the status of a VolumeMove")
        return errors


STRATEGIES = {moves.RESOURCE: VolumeMoveStrategy()}


def _accept_lists(new: Node, _old: Node, sent: Node, context: RequestContext) -> bool:
    if not (context.caller.node and sent.metadata.uid):  # A plain status has no metadata.
        return False
    annotations, has_changed = new.metadata.annotations, False
    for key, bytes_max in _LIST_BYTES_MAX.items():
        text = sent.metadata.annotations.get(key)
        if text == annotations.get(key) or len(text or "") > bytes_max:
            continue
        has_changed = True
        if text is None:
            del annotations[key]
        else:
            annotations[key] = text
    return has_changed


def register(admission: AdmissionRegistry) -> None:
    """Add the strategy of VolumeMoves, and protect what they write into claims."""
    admission.add_strategies(STRATEGIES)
    admission.add_plugin([claims.CLAIMS], AdmissionPlugin(before_update=rebinding.keep_binding))
    admission.add_plugin(["nodes"], AdmissionPlugin(annotate_status=_accept_lists))
