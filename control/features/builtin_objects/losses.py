"""The controller that records which shipped CRDs were deleted together with users' objects.

When the CRD of Gateways goes, sites go down and no object is left that could report it. The
annotation `LOST_RESOURCES` therefore names the resource until it has an object again.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.features.backups.backups import LOST_RESOURCES
from holdfast.api.features.volumes import snapshots
from holdfast.api.identity import CONTROLLER_PREFIX
from holdfast.api.values import names
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import ClusterView, Decision, EventHandler, ReconcileKey
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.control.cache import CacheEntry, CacheUpdate

IRREPLACEABLE = (snapshots.SNAPSHOTS, snapshots.CONTENTS)
"""Neither a backup nor a manifest brings their objects back, so their CRD alone ends the loss."""
_HOLDER = Key("namespaces", "", "kube-system")
_KEYS = (ReconcileKey("", _HOLDER.name),)


def recorded_losses(view: ClusterView) -> set[str]:
    """Return the resources that the annotation names."""
    return _parse(view.get(*_HOLDER))


def is_defined(view: ClusterView, resource: str) -> bool:
    """Return whether a CRD exists and is not being deleted."""
    definition = view.get(CRD_RESOURCE, "", resource)
    return definition is not None and not definition.is_deleting


class LostResourcesController:
    """Maintains the annotation for the CRDs of these API groups. It has one key."""

    name = "lost-resources"
    interval_s = 0.0

    def __init__(self, groups: Collection[str]) -> None:
        self._groups = groups
        self._unrecorded: set[str] = set()
        self.event_handlers: Mapping[str, EventHandler] = {
            kinds.CUSTOM: self._object_changed,
            CRD_RESOURCE: lambda _view, _update: _KEYS,
            "namespaces": self._namespace_changed,
        }

    def _object_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        resource = update.entry.key.resource
        if (update.old and update.new) or resource.partition(".")[2] not in self._groups:
            return ()
        if update.old and not is_defined(view, resource) and _is_from_user(update.old):
            self._unrecorded.add(resource)
        return _KEYS

    def _namespace_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if update.entry.key != _HOLDER:
            return ()
        self._unrecorded -= _parse(update.old) | _parse(update.new)
        return _KEYS

    def reconcile(self, view: ClusterView, _key: ReconcileKey, _now: float) -> Decision:
        """Add the new losses to the annotation, and remove the resources that are back."""
        lost = {
            name for name in recorded_losses(view) | self._unrecorded if not _is_back(view, name)
        }
        self._unrecorded &= lost

        def record(copy: Namespace) -> None:
            if lost:
                copy.metadata.annotations[LOST_RESOURCES] = ",".join(sorted(lost))
            elif LOST_RESOURCES in copy.metadata.annotations:
                del copy.metadata.annotations[LOST_RESOURCES]

        return updates.update_if_present(view, _HOLDER, record)


def _parse(namespace: CacheEntry | None) -> set[str]:
    text = namespace.message.metadata.annotations.get(LOST_RESOURCES, "") if namespace else ""
    return {name for name in text.split(",") if "." in name and not names.subdomain(name)}


def _is_back(view: ClusterView, resource: str) -> bool:
    return is_defined(view, resource) and (
        resource in IRREPLACEABLE or any(map(_is_from_user, view.list(resource)))
    )


def _is_from_user(entry: CacheEntry) -> bool:
    managers = (item for item in entry.message.metadata.managedFields if not item.subresource)
    return any(not item.manager.startswith(CONTROLLER_PREFIX) for item in managers)
