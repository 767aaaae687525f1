"""The controller that creates the required built-in objects again after their deletion.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.objects.rules.addresses import CIDRS, IN_USE_FINALIZER
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.registry.addresses import cidrs

if TYPE_CHECKING:
    from holdfast.control.cache import CacheUpdate
    from holdfast.control.registry.intents import Intent

RECREATE_AFTER_S = 3.0
"""How long a deleted object stays absent, so that `replace --force` can create its successor."""
_DEFAULT_CIDR = ReconcileKey("", cidrs.DEFAULT_NAME, resource=CIDRS)


class BuiltinObjectsController:
    """Repeats the `creations` of the objects that are missing. A key names one of them."""

    name = "builtin-objects"
    interval_s = 0.0

    def __init__(self, creations: Iterable[Intent]) -> None:
        self._creations = {
            ReconcileKey(item.namespace, item.name, resource=item.resource): item
            for item in creations
        }
        self.missing_since: dict[ReconcileKey, float] = {}
        """When each missing object was first found absent, in Unix seconds."""
        self.rejections: dict[ReconcileKey, str] = {}
        """Why a missing object could not be created."""
        self.event_handlers: Mapping[str, EventHandler] = {
            **{key.resource: self._object_changed for key in self._creations},
            CIDRS: lambda _view, _update: (_DEFAULT_CIDR,),
            "namespaces": self._missing_at_start,
        }

    def _object_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        resource, namespace, name = update.entry.key
        key = ReconcileKey(namespace, name, resource=resource)
        return (key,) if key in (self.missing_since if update.new else self._creations) else ()

    def _missing_at_start(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        is_start = update.old is None and update.entry.key.name == "kube-system"
        return [key for key in self._creations if _is_missing(view, key)] if is_start else ()

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Create the object once it has been missing for `RECREATE_AFTER_S`."""
        if not _is_missing(view, key):
            self.missing_since.pop(key, None)
            self.rejections.pop(key, None)
            return NOTHING
        since = self.missing_since[key] = min(now, self.missing_since.get(key, now))
        if now < since + RECREATE_AFTER_S:
            return Decision(requeue_at=since + RECREATE_AFTER_S)
        creation = self._creations[key]
        if deleted := view.get(key.resource, key.namespace, key.name):
            # Its Services would hold a ServiceCIDR for ever, and the successor covers them too.
            is_same = deleted.message.spec == creation.message.spec
            return updates.remove_finalizer(deleted, IN_USE_FINALIZER) if is_same else NOTHING
        remember = partial(self.rejections.__setitem__, key)
        return Decision([WriteAction(creation, on_failure=remember)])


def _is_missing(view: ClusterView, key: ReconcileKey) -> bool:
    if key == _DEFAULT_CIDR:  # Any other ServiceCIDR can take its place.
        return all(entry.is_deleting for entry in view.list(CIDRS))
    return view.get(key.resource, key.namespace, key.name) is None
