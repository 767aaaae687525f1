"""The garbage collector: deletes objects whose owners are gone, or orphans them on request.

It implements Kubernetes' three propagation policies:

- Background: the owner is gone, and dependents that have no other owner are deleted.
- Foreground (finalizer "foregroundDeletion"): the owner remains until its blocking dependents are
  gone.
- Orphan (finalizer "orphan"): references to the owner are removed, and the dependents remain.

An owner is looked up by name and must have the uid in the reference. An owner of an unsupported
kind is assumed to exist. A cluster-scoped object that names an owner of a namespaced kind is kept.
Dependents are found through the cache's index of controlling owners, and through a small index of
all other references that this module keeps.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.errors import ApiError
from holdfast.api.kinds import CUSTOM, is_custom
from holdfast.api.messages import remove_where
from holdfast.api.objects import events
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.cache.served_kinds import by_kind, by_resource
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
from holdfast.control.controllers.updates import remove_finalizer
from holdfast.control.registry.intents import Intent, IntentVerb, Propagation
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind
    from holdfast.api.meta.v1 import meta_pb2 as meta
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.store.commands import Key as Place

FOREGROUND = "foregroundDeletion"
ORPHAN = "orphan"
SOURCE = events.EventSource("garbage-collector-controller")
GONE = "gone"
"""The `resource` of a key that stands for a deleted owner, which the key's uid identifies."""


class GarbageCollector:
    """Collects garbage. A key names an object to check, or a deleted owner (see `GONE`).

    It watches every supported built-in kind (`kind.built`) and all custom resources (`CUSTOM`).
    """

    name = "garbage-collector"
    handles_templates = True
    interval_s = 0.0
    """The minimum time between two reconciles of one key. 0 means no limit."""

    def __init__(self) -> None:
        self._resources = tuple(kind.resource for kind in kinds.all_kinds() if kind.built)
        # The store keys (`Place`) of dependents, by their owner's uid. See `_index_references`.
        self._other_references: dict[str, dict[Place, None]] = {}
        watched = (*self._resources, CUSTOM)
        self.event_handlers: Mapping[str, EventHandler] = dict.fromkeys(watched, self._on_change)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Delete or orphan the objects that the key refers to."""
        if key.resource == GONE:
            return self._sweep(view, key.uid, now)
        entry = view.get(key.resource, key.namespace, key.name)
        if entry is None:
            return NOTHING
        finalizers = entry.message.metadata.finalizers
        if entry.message.metadata.HasField("deletionTimestamp"):
            if ORPHAN in finalizers:
                return self._orphan_dependents(view, entry, now)
            if FOREGROUND in finalizers:
                return self._wait_for_dependents(view, entry, now)
        return Decision(
            self._attempt_to_delete(view, entry), events=_invalid_reference_events(view, entry)
        )

    def _sweep(self, view: ClusterView, uid: str, now: float) -> Decision:
        """Check every dependent of a deleted owner."""
        actions: list[WriteAction] = []
        for dependent in self._dependents(view, uid):
            if not dependent.is_deleting:
                actions += self._attempt_to_delete(view, dependent)
            if len(actions) >= WRITES_MAX:
                return Decision(actions, now)
        return Decision(actions)

    def _orphan_dependents(self, view: ClusterView, owner: CacheEntry, now: float) -> Decision:
        uid = owner.message.metadata.uid
        dependents = islice(self._dependents(view, uid), WRITES_MAX)
        actions = [_without_owners(dependent, {uid}) for dependent in dependents]
        return Decision(actions, now) if actions else remove_finalizer(owner, ORPHAN)

    def _wait_for_dependents(self, view: ClusterView, owner: CacheEntry, now: float) -> Decision:
        uid = owner.message.metadata.uid
        actions: list[WriteAction] = []
        blocked = False
        for dependent in self._dependents(view, uid):
            blocked = blocked or _blocks(dependent, uid)
            if not dependent.is_deleting:
                actions += self._attempt_to_delete(view, dependent)
            if len(actions) >= WRITES_MAX:
                return Decision(actions, now)
        if not blocked:
            actions += remove_finalizer(owner, FOREGROUND).actions
        return Decision(actions)

    def _dependents(self, view: ClusterView, uid: str) -> Iterator[CacheEntry]:
        for resource in self._resources:
            yield from view.by_index(resource, "owner", uid)
        for dependent_key in tuple(self._other_references.get(uid, ())):
            entry = view.get(*dependent_key)
            if entry is not None:
                yield entry

    def _on_change(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if update.new is None:
            self._index_references(update)
            return self._keys_after_deletion(view, update.old) if update.old else ()
        meta = update.new.message.metadata
        if update.old is None and not meta.ownerReferences and not meta.finalizers:
            return ()
        finalizing = meta.HasField("deletionTimestamp") and any(
            finalizer in (FOREGROUND, ORPHAN) for finalizer in meta.finalizers
        )
        old = update.old
        same_owners = (
            old is not None and old.message.metadata.ownerReferences == meta.ownerReferences
        )
        if same_owners and not finalizing:
            return ()
        self._index_references(update)
        keys = [] if same_owners or old is None else [*_deleting_owners(view, old)]
        if finalizing or not all(
            _is_solid(view, update.new, reference) for reference in meta.ownerReferences[:]
        ):
            keys.append(_key(update.new))
        return keys

    def _keys_after_deletion(self, view: ClusterView, old: CacheEntry) -> Iterable[ReconcileKey]:
        """Yield the keys to sweep a deleted object's dependents and to wake its waiting owners."""
        uid = old.message.metadata.uid
        if next(self._dependents(view, uid), None) is not None:
            yield ReconcileKey("", "", uid, GONE)
        yield from _deleting_owners(view, old)

    def _attempt_to_delete(self, view: ClusterView, entry: CacheEntry) -> list[WriteAction]:
        """Delete an object that has no owner left, or else remove its dangling owner references."""
        metadata = entry.message.metadata
        if metadata.HasField("deletionTimestamp") or _invalid_references(view, entry):
            return []
        dangling_or_waiting = [
            reference
            for reference in metadata.ownerReferences
            if not _is_solid(view, entry, reference)
        ]
        if not dangling_or_waiting:
            return []
        if len(dangling_or_waiting) < len(metadata.ownerReferences):
            return [_without_owners(entry, {reference.uid for reference in dangling_or_waiting})]
        owner_is_waiting = any(_owner(view, entry, reference) for reference in dangling_or_waiting)
        if owner_is_waiting and self._must_wait_for_dependents(view, metadata.uid):
            propagation = Propagation.FOREGROUND
        elif ORPHAN in metadata.finalizers:
            propagation = Propagation.ORPHAN
        elif FOREGROUND in metadata.finalizers:
            propagation = Propagation.FOREGROUND
        else:
            propagation = Propagation.BACKGROUND
        intent = Intent(IntentVerb.DELETE, *entry.key, uid=metadata.uid, propagation=propagation)
        return [WriteAction(intent)]

    def _must_wait_for_dependents(self, view: ClusterView, uid: str) -> bool:
        """Return whether an object has dependents that must be deleted before it.

        If a dependent is already waiting for its own dependents, there may be a cycle in which all
        objects would wait forever, so the answer is False.
        """
        dependents = [*self._dependents(view, uid)]
        return bool(dependents) and not any(map(_is_deleting_dependents, dependents))

    def _index_references(self, update: CacheUpdate) -> None:
        """Index the owner references that are not looked up in the cache's index.

        These are the non-controlling references, and all references of custom resources, of which
        there may be too many kinds to search one by one.
        """
        for entry, present in ((update.old, False), (update.new, True)):
            if not entry:
                continue
            for reference in entry.message.metadata.ownerReferences[:]:
                if reference.controller and not is_custom(entry.key.resource):
                    continue
                if present:
                    self._other_references.setdefault(reference.uid, {})[entry.key] = None
                else:
                    multimaps.discard(self._other_references, reference.uid, entry.key)


def _key(entry: CacheEntry) -> ReconcileKey:
    return ReconcileKey(entry.key.namespace, entry.key.name, resource=entry.key.resource)


def _deleting_owners(view: ClusterView, entry: CacheEntry) -> Iterator[ReconcileKey]:
    """Yield the object's owners that are being deleted and may be waiting for it."""
    for reference in entry.message.metadata.ownerReferences:
        owner = _owner(view, entry, reference)
        if owner is not None and owner.message.metadata.HasField("deletionTimestamp"):
            yield _key(owner)


def _owner(
    view: ClusterView, entry: CacheEntry, reference: meta.OwnerReference
) -> CacheEntry | None:
    """Return the referenced owner, or None if it is gone.

    An owner is either in the same namespace as its dependent or cluster-scoped.
    """
    try:
        kind = by_kind(view, reference.apiVersion, reference.kind)
    except ApiError:
        return None
    namespace = entry.key.namespace if kind.namespaced else ""
    owner = view.get(kind.resource, namespace, reference.name)
    if owner is None or owner.message.metadata.uid != reference.uid:
        return None
    return owner


def _is_supported_kind(view: ClusterView, reference: meta.OwnerReference) -> bool:
    """Return whether the owner's kind is supported. Dependents of unsupported owners are kept."""
    try:
        return by_kind(view, reference.apiVersion, reference.kind).built
    except ApiError:
        return False


def _invalid_references(view: ClusterView, entry: CacheEntry) -> list[meta.OwnerReference]:
    """Return a cluster-scoped object's references to namespaced kinds, which cannot be resolved."""
    if entry.key.namespace:
        return []
    references = entry.message.metadata.ownerReferences
    return [
        reference
        for reference in references
        if _is_supported_kind(view, reference) and _kind_of(view, reference).namespaced
    ]


def _kind_of(view: ClusterView, reference: meta.OwnerReference) -> Kind:
    return by_kind(view, reference.apiVersion, reference.kind)


def _invalid_reference_events(view: ClusterView, entry: CacheEntry) -> list[RecordedEvent]:
    """Return warning Events for references to owners that could only be in another namespace."""
    if not entry.key.namespace:
        text = "is namespaced but this object is cluster-scoped, so it is kept"
        return [
            _invalid_reference_event(view, entry, reference, text)
            for reference in _invalid_references(view, entry)
        ]
    pending_events = []
    for reference in entry.message.metadata.ownerReferences:
        if _is_supported_kind(view, reference) and _owner(view, entry, reference) is None:
            owner_namespace = _find_owner_namespace(view, reference)
            if owner_namespace:
                text = f'is in the namespace "{owner_namespace}", and cannot own objects outside it'
                pending_events.append(_invalid_reference_event(view, entry, reference, text))
    return pending_events


def _find_owner_namespace(view: ClusterView, reference: meta.OwnerReference) -> str:
    """Return the namespace that contains the referenced owner, or "" if none does."""
    resource = _kind_of(view, reference).resource
    for namespace in view.list("namespaces"):
        owner = view.get(resource, namespace.key.name, reference.name)
        if owner is not None and owner.message.metadata.uid == reference.uid:
            return namespace.key.name
    return ""


def _invalid_reference_event(
    view: ClusterView, entry: CacheEntry, owner: meta.OwnerReference, reason: str
) -> RecordedEvent:
    involved = events.object_reference(by_resource(view, entry.key.resource), entry.message)
    text = f"owner {owner.kind} {owner.name} ({owner.apiVersion}, uid {owner.uid}) {reason}"
    content = events.EventInfo(events.EventSeverity.WARNING, "OwnerRefInvalidNamespace", text)
    return RecordedEvent(involved, content, SOURCE)


def _is_solid(view: ClusterView, entry: CacheEntry, reference: meta.OwnerReference) -> bool:
    """Return whether the owner exists and is not being deleted in the foreground.

    "Solid" is the term of Kubernetes' garbage collector. An owner of an unsupported kind is solid.
    """
    owner = _owner(view, entry, reference)
    if owner is None:
        return not _is_supported_kind(view, reference)
    return not _is_deleting_dependents(owner) or not _is_supported_kind(view, reference)


def _is_deleting_dependents(owner: CacheEntry) -> bool:
    """Return whether the owner is being deleted in the foreground."""
    metadata = owner.message.metadata
    return metadata.HasField("deletionTimestamp") and FOREGROUND in metadata.finalizers


def _blocks(dependent: CacheEntry, uid: str) -> bool:
    """Return whether the dependent blocks the foreground deletion of the owner with this uid."""
    return any(
        reference.uid == uid and reference.blockOwnerDeletion
        for reference in dependent.message.metadata.ownerReferences
    )


def _without_owners(entry: CacheEntry, uids: Container[str]) -> WriteAction:
    """Return the update that removes the object's references to the owners in `uids`."""
    copy = entry.copy_message()
    remove_where(copy.metadata.ownerReferences, lambda reference: reference.uid in uids)
    return WriteAction(Intent.update_of(entry, copy))


REGISTRATION = ControllerRegistration(
    create=lambda _: GarbageCollector(), runs_in_plan=True, order=150
)
