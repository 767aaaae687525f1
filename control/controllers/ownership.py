"""The pod operations that all workload controllers share: create, adopt, release and delete.

They correspond to Kubernetes' `PodControl` and `ControllerRefManager`.

The tally (`PodTally`) counts each owner's pods incrementally, in groups of pods with the same
state, ready time and labels. Writes are returned as `Intent` values, which the registry validates
and commits.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api import kinds, selectors
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import remove_where
from holdfast.api.objects import events, owners
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.controllers.reconcile import (
    WRITES_MAX,
    ClusterView,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.pod_tally import PodTally, ReplicaGroup

CREATED_BYTES_MAX = 2 << 20
NAME_PREFIX_MAX = 57
"""The longest part of the owner's name in a pod's name. With the generated suffix, the pod's name
must still fit into a label value.
"""


class PodOwner(NamedTuple):
    """An object that controls pods. Its methods return the writes that manage them."""

    kind: Kind
    message: Any
    """The owner object."""
    source: events.EventSource
    """The source of the Events that are recorded about the owner."""

    def claim_pods(
        self,
        view: ClusterView,
        tally: PodTally,
        selector: selectors.LabelSelector,
        name_filter: Callable[[str], bool] = bool,
        *,
        finished: bool = False,
        finalizer: str = "",
    ) -> list[WriteAction]:
        """Adopt orphans that match the selector, and release owned pods that do not.

        `name_filter` says whether a pod with a given name may be adopted. If `finished` is set,
        pods that have succeeded or failed are adopted too. `finalizer` is added to each adopted
        pod.
        """
        meta = self.message.metadata
        orphans = {
            group: names
            for group, names in tally.orphans(meta.namespace).items()
            if finished or group.active
        }
        groups = tally.groups_of(meta.uid)
        label_sets = {group.labels for group in groups}  # far fewer than there are groups
        unselected = {pairs for pairs in label_sets if not selector.matches(dict(pairs))}
        mismatched = {
            group: names
            for group, names in groups.items()
            if group.labels in unselected and group.active
        }
        entries = self._pods(view, orphans, selector)
        actions = [
            WriteAction(self.adopt(pod, finalizer)) for pod in entries if name_filter(pod.key.name)
        ]
        actions += [WriteAction(self.release(pod)) for pod in self._pods(view, mismatched, None)]
        return actions[:WRITES_MAX]

    def _pods(
        self,
        view: ClusterView,
        groups: Mapping[ReplicaGroup, Mapping[str, None]],
        selector: selectors.LabelSelector | None,
    ) -> Iterator[CacheEntry]:
        """Yield the pods of the tally groups that `selector` matches, or of all if it is None."""
        for group, names in groups.items():
            if selector is None or selector.matches(dict(group.labels)):
                for name in names:
                    entry = view.get("pods", self.message.metadata.namespace, name)
                    if entry is not None:
                        yield entry

    def creations_max(self, count_max: int) -> int:
        """Return how many pods one decision may create, which is fewer if they are large."""
        size: int = self.message.spec.template.ByteSize()
        return min(count_max, 1 + CREATED_BYTES_MAX // (1 + size))

    def create_pods(
        self, template: core.PodTemplateSpec, number: int, suffix: str = ""
    ) -> list[WriteAction]:
        """Return the creations of `number` identical pods, named after the owner plus `suffix`.

        They share one message, which the registry copies.
        """
        prefix = self.message.metadata.name[: NAME_PREFIX_MAX - len(suffix)].rstrip(".")
        return [self.create_pod(template, prefix=f"{prefix}{suffix}-")] * number

    def create_pod(
        self, template: core.PodTemplateSpec, name: str = "", prefix: str = ""
    ) -> WriteAction:
        """Return the creation of a pod called `name`, or with a name generated from `prefix`."""
        namespace = self.message.metadata.namespace
        pod = core.Pod(spec=template.spec)
        pod.metadata.CopyFrom(template.metadata)
        pod.metadata.name, pod.metadata.generateName = name, prefix
        pod.metadata.namespace = namespace
        pod.metadata.ownerReferences.append(owners.controller_reference(self.kind, self.message))
        return WriteAction(
            Intent(IntentVerb.CREATE, "pods", namespace, name, pod),
            self.event(events.EventSeverity.NORMAL, "SuccessfulCreate", "Created pod: {name}"),
            self.event(events.EventSeverity.WARNING, "FailedCreate", "Error creating: {error}"),
        )

    def delete_pod(self, view: ClusterView, name: str) -> WriteAction:
        """Return the deletion of one of the owner's pods."""
        namespace = self.message.metadata.namespace
        entry = view.get("pods", namespace, name)
        uid = entry.message.metadata.uid if entry else ""
        return WriteAction(
            Intent(IntentVerb.DELETE, "pods", namespace, name, uid=uid),
            self.event(events.EventSeverity.NORMAL, "SuccessfulDelete", "Deleted pod: {name}"),
            self.event(events.EventSeverity.WARNING, "FailedDelete", "Error deleting: {error}"),
        )

    def adopt(self, entry: CacheEntry, finalizer: str = "") -> Intent:
        """Return the write that makes this owner the controller of an orphan of any kind."""
        copy = entry.copy_message()
        copy.metadata.ownerReferences.append(owners.controller_reference(self.kind, self.message))
        if finalizer and finalizer not in copy.metadata.finalizers:
            copy.metadata.finalizers.append(finalizer)
        return Intent.update_of(entry, copy)

    def release(self, entry: CacheEntry) -> Intent:
        """Return the write that removes this owner's reference from an object of any kind."""
        copy, uid = entry.copy_message(), self.message.metadata.uid
        remove_where(copy.metadata.ownerReferences, lambda owner: owner.uid == uid)
        return Intent.update_of(entry, copy)

    def event(self, severity: events.EventSeverity, reason: str, message: str) -> RecordedEvent:
        """Return an Event about the owner."""
        reference = events.object_reference(self.kind, self.message)
        return RecordedEvent(reference, events.EventInfo(severity, reason, message), self.source)


class OrphanIndex:
    """The objects of one resource that have no controller and are not being deleted.

    An event handler passes it every update, so a reconcile finds orphans without listing the
    namespace. Orphaned pods are not kept here but in the `PodTally`.
    """

    def __init__(self, resource: str) -> None:
        self._resource = resource
        self._names: dict[str, dict[str, None]] = {}  # by namespace

    def observe(self, update: CacheUpdate) -> bool:
        """Record a change, and return whether the object is now an orphan."""
        entry = update.entry
        namespace, name = entry.key.namespace, entry.key.name
        deleted = update.new is None or entry.message.metadata.HasField("deletionTimestamp")
        if not deleted and not entry.owner:
            self._names.setdefault(namespace, {})[name] = None
            return True
        multimaps.discard(self._names, namespace, name)
        return False

    def in_namespace(self, view: ClusterView, namespace: str) -> Iterator[CacheEntry]:
        """Yield the orphans of a namespace."""
        for name in self._names.get(namespace, ()):
            entry = view.get(self._resource, namespace, name)
            if entry is not None:
                yield entry


def pod_event_handler(tally: PodTally, resource: str) -> EventHandler:
    """Return the pod event handler for the controller of `resource`.

    The handler updates the tally, which returns the pod's slot (its owner and group) before and
    after the change. The handler returns the keys of those owners, and of the objects that may
    adopt an orphaned pod.
    """
    kind = kinds.by_resource(resource).kind

    def changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        before, after = tally.count(update)
        if before is after:
            return ()
        if after and after.kind not in ("", kind) and (before is None or before.kind != kind):
            return ()  # most pods belong to another kind, and every handler sees every pod
        entry = update.entry
        if after and after.kind == kind and (before is None or before.owner == after.owner):
            return (ReconcileKey(entry.key.namespace, after.name),)
        slots = [slot for slot in (before, after) if slot is not None and slot.kind == kind]
        keys = dict.fromkeys(ReconcileKey(entry.key.namespace, slot.name) for slot in slots)
        if after is not None and not after.kind:
            keys.update(dict.fromkeys(find_adopters(view, resource, entry)))
        return keys

    return changed


def controller_keys(update: CacheUpdate, kind: str) -> dict[ReconcileKey, None]:
    """Return the owners of one kind that control an object before and after a change."""
    return {
        ReconcileKey(entry.key.namespace, owner.name): None
        for entry in filter(None, (update.old, update.new))
        if (owner := owners.controller_of(entry.message.metadata)) and owner.kind == kind
    }


def find_adopters(view: ClusterView, resource: str, entry: CacheEntry) -> Iterator[ReconcileKey]:
    """Yield the objects of `resource` whose selector matches an orphan."""
    labels = entry.labels
    for other in view.list(resource, entry.key.namespace):
        if selectors.from_message(other.message.spec.selector).matches(labels):
            yield ReconcileKey(other.key.namespace, other.key.name)
