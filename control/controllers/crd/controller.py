"""The CRD controller: accepts the names of CustomResourceDefinitions and finalizes deleted ones.

Two CRDs in a group cannot share a name. The older one gets it, and the other reports the conflict
in a condition. All names are evaluated under one workqueue key, so that two decisions about them
are never in flight together. Each pass covers only the CRDs that changed or that wait for a name. A
CRD that is being deleted keeps its finalizer until its custom resources are gone.

This follows the naming and finalizing controllers of apiextensions-apiserver.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.crd.definitions import CLEANUP_FINALIZER, CRD_RESOURCE, ESTABLISHED
from holdfast.api.kinds import CUSTOM
from holdfast.api.messages import copy_of
from holdfast.api.objects import readiness
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import remove_finalizer, status_writes
from holdfast.control.registry.intents import Intent
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.apiextensions.v1 import apiextensions_pb2 as wire
    from holdfast.control.cache import CacheEntry, CacheUpdate

NAMES = ReconcileKey("", "", resource="names")
"""The key under which the names of all CRDs are reconciled together."""
ACCEPTED, TERMINATING = "NamesAccepted", "Terminating"
_NAME_FIELDS = ("plural", "singular", "shortNames", "kind", "listKind")


class CrdController:
    """Reconciles CRDs. A key is `NAMES`, or names a CRD that is being deleted."""

    name = "customresourcedefinition-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self._holders: dict[tuple[str, str], dict[str, int]] = {}
        """Maps (group, accepted name) to the CRDs that have it, with their creation revisions."""
        self._pending: dict[str, None] = {}
        """The CRDs whose status may be out of date, or that want another CRD's name."""
        self.event_handlers: Mapping[str, EventHandler] = {
            CRD_RESOURCE: self._crd_changed,
            CUSTOM: _object_gone,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Evaluate the names of all pending CRDs, or take the next step in deleting one CRD."""
        if key == NAMES:
            return self._reconcile_names(view, now)
        entry = view.get(CRD_RESOURCE, "", key.name)
        if entry is None or CLEANUP_FINALIZER not in entry.message.metadata.finalizers:
            return NOTHING
        return _finalize(view, entry, now) if entry.is_deleting else NOTHING

    def _crd_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        name = entry.key.name
        before, after = _accepted_names(update.old), _accepted_names(update.new)
        for freed in before - after:
            multimaps.discard(self._holders, freed, name)
        for accepted_name in after:
            self._holders.setdefault(accepted_name, {})[name] = entry.created
        self._pending[name] = None
        is_deleting = update.new is not None and entry.is_deleting
        return (NAMES, ReconcileKey("", name)) if is_deleting else (NAMES,)

    def _reconcile_names(self, view: ClusterView, now: float) -> Decision:
        """Assign names. A CRD keeps those it has, and a free name goes to the oldest claimant."""
        entries = [view.get(CRD_RESOURCE, "", name) for name in self._pending]
        self._pending = {}
        name_owners: dict[tuple[str, str], str] = {}  # the CRD that holds each (group, name)
        actions: list[WriteAction] = []
        for entry in sorted(filter(None, entries), key=lambda crd_entry: crd_entry.created):
            name, group = entry.key.name, entry.message.spec.group
            for wanted in _all_names(entry.message.spec.names):
                if holders := self._holders.get((group, wanted)):
                    name_owners[group, wanted] = min(holders, key=holders.__getitem__)
            status = _compute_status(entry, name_owners, now)
            for accepted in _all_names(status.acceptedNames):
                name_owners.setdefault((group, accepted), name)
            writes = status_writes(entry.key.resource, entry.message, status)
            actions += writes
            if writes or not readiness.is_true(status.conditions, ACCEPTED):
                self._pending[name] = None  # the write may fail, and the name may become free
        return Decision(actions[:WRITES_MAX], now if len(actions) > WRITES_MAX else None)


def _accepted_names(entry: CacheEntry | None) -> set[tuple[str, str]]:
    """Return the group and each accepted name of a definition."""
    if entry is None:
        return set()
    return {
        (entry.message.spec.group, name) for name in _all_names(entry.message.status.acceptedNames)
    }


def _object_gone(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the key of a terminating CRD when one of its custom resources has been deleted."""
    if update.new is not None or update.old is None:
        return ()
    resource = update.old.key.resource
    definition = view.get(CRD_RESOURCE, "", resource)
    if definition is None or not definition.message.metadata.HasField("deletionTimestamp"):
        return ()
    return (ReconcileKey("", resource),)


def _finalize(view: ClusterView, entry: CacheEntry, now: float) -> Decision:
    """Delete the CRD's custom resources, and remove its finalizer when none are left."""
    remaining = view.list(entry.key.name)
    if not remaining:
        return remove_finalizer(entry, CLEANUP_FINALIZER)
    to_delete = [instance for instance in remaining if not instance.is_deleting]
    actions = [
        WriteAction(Intent.deletion_of(instance)) for instance in to_delete[: WRITES_MAX - 1]
    ]
    status = copy_of(entry.message.status)
    message = "CustomResource deletion is in progress"
    if len(remaining) < 10:
        message += f": {len(remaining)} left"
    readiness.set_condition(
        status.conditions, TERMINATING, "True", now, "InstanceDeletionInProgress", message
    )
    actions += status_writes(entry.key.resource, entry.message, status)
    return Decision(actions, now if len(to_delete) >= WRITES_MAX else None)


def _compute_status(
    entry: CacheEntry, name_owners: Mapping[tuple[str, str], str], now: float
) -> wire.CustomResourceDefinitionStatus:
    """Return the CRD's status, given the names that are already taken."""
    definition: wire.CustomResourceDefinition = entry.message
    status = copy_of(definition.status)
    group, wanted, accepted = definition.spec.group, definition.spec.names, status.acceptedNames
    reason, message = "", ""
    for field in _NAME_FIELDS:
        names = _prefixed_names(wanted, field)
        conflicting = [
            name
            for name in names
            if name_owners.get((group, name), entry.key.name) != entry.key.name
        ]
        if conflicting:
            reason = f"{field[0].upper()}{field[1:]}Conflict"
            message = ", ".join(
                f'"{name.partition(":")[2]}" is already in use' for name in conflicting
            )
        elif field == "shortNames":
            accepted.shortNames[:] = wanted.shortNames
        else:
            setattr(accepted, field, getattr(wanted, field))
    accepted.categories[:] = wanted.categories
    conditions, is_accepted = status.conditions, not reason
    readiness.set_condition(
        conditions,
        ACCEPTED,
        "True" if is_accepted else "False",
        now,
        reason or "NoConflicts",
        message or "no conflicts found",
    )
    established = readiness.is_true(conditions, ESTABLISHED)
    if is_accepted and not established:
        text = "the initial names have been accepted"
        readiness.set_condition(conditions, ESTABLISHED, "True", now, "InitialNamesAccepted", text)
    elif not established:
        text = "not all names are accepted"
        readiness.set_condition(conditions, ESTABLISHED, "False", now, "NotAccepted", text)
    return status


def _prefixed_names(names: wire.CustomResourceDefinitionNames, field: str) -> list[str]:
    """Return the names in a field, prefixed so that kinds and resources never conflict."""
    value = getattr(names, field)
    category = "kind" if field in ("kind", "listKind") else "resource"
    words = value if field == "shortNames" else [value] if value else []
    return [f"{category}:{word}" for word in words]


def _all_names(names: wire.CustomResourceDefinitionNames) -> list[str]:
    return [name for field in _NAME_FIELDS for name in _prefixed_names(names, field)]


REGISTRATION = ControllerRegistration(
    create=lambda _: CrdController(), runs_in_plan=True, order=140
)
