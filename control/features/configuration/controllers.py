"""Creates and deletes the copies of a workload's configuration, and writes its record.

A change takes three steps. The record is first marked as pending, which raises the workload's
generation, so that no client reports the workload as rolled out. Once the template and the sources
have been quiet for `QUIET_S`, the copies are created. The record then names them, which starts the
rollout. Everything that matters is stored, so a new leader only starts the timers again.

A workload with automatic rollbacks also gets copies of the sources that its pods read directly.
Those are recorded on its revisions, and never delay or start a rollout.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from holdfast.api import identity, kinds
from holdfast.api.objects import configuration, events, last_good, release_marks, rollouts
from holdfast.api.objects.configuration import (
    RECORD,
    ConfigurationRecord,
    PendingChange,
    SourceKey,
)
from holdfast.control.controllers import history
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
)
from holdfast.control.controllers.registration import ControllerRegistration, ControllerRegistry
from holdfast.control.controllers.updates import event_about
from holdfast.control.features.configuration import bindings, pins
from holdfast.control.features.configuration.bindings import REPLICA_SETS
from holdfast.control.features.configuration.copies import CopySet, origin_of
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import ConfigMap, Secret
    from holdfast.api.messages import ApiObject, RollingWorkload
    from holdfast.control.cache import CacheEntry, CacheUpdate

QUIET_S = 2.0
"""How long the template and the sources must be unchanged, so that one apply is one rollout."""
DELAY_MAX_S = 10.0
"""The longest that a rollout waits for sources that keep changing."""
RETRY_S = 30.0
"""The time after which a rejected copy is tried again."""
UNUSED_S = 30.0
"""How long a copy must be unused before it is deleted. A revision may be about to be created."""
REPOINTED_MAX = 20
"""The most ReplicaSets that are rewritten together with a record."""
ERROR_CHARACTERS_MAX = 500
SOURCE = events.EventSource(configuration.CONTROLLER)
IDENTITY = identity.for_controller(configuration.CONTROLLER)
_RESOURCES = {kinds.by_resource(name).singular: name for name in configuration.WORKLOADS}


@dataclass(slots=True)
class _WorkloadTimers:
    """What the controller remembers about one workload. Times are Unix seconds."""

    inputs: object = None
    """The template and the sources' revisions of the change that waits, or None."""
    first_change_at: float = 0.0
    last_change_at: float = 0.0
    is_churning: bool = False
    """Whether the last wait reached `DELAY_MAX_S`. The workload is then not marked as pending, or
    it would never scale or heal."""
    rejection: str = ""
    """Why a copy could not be created."""
    retry_at: float = 0.0
    may_repoint: bool = True
    """False after a policy has rejected the update of a ReplicaSet."""
    unused_since: dict[SourceKey, float] = field(default_factory=dict)
    unsettled: pins.UnsettledChanges = field(default_factory=dict)
    pins_retry_at: float = 0.0
    """When to try again after a copy for rollbacks was rejected."""


class ConfigurationController:
    """Reconciles the workloads that roll on changes or roll back, or that still have copies."""

    name = configuration.CONTROLLER
    interval_s = 0.0

    def __init__(self) -> None:
        self._reads: dict[ReconcileKey, set[SourceKey]] = {}
        self._readers: dict[tuple[str, SourceKey], set[ReconcileKey]] = {}  # by namespace, source
        self._copies: dict[ReconcileKey, set[SourceKey]] = {}
        self._timers: dict[ReconcileKey, _WorkloadTimers] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            **dict.fromkeys(configuration.WORKLOADS, self._workload_changed),
            **dict.fromkeys(configuration.KINDS, self._source_changed),
            **dict.fromkeys((REPLICA_SETS, history.RESOURCE), self._revision_changed),
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step towards a record that names the present configuration."""
        entry = view.get(key.resource, key.namespace, key.name)
        if entry is None or not accepts_new_objects(view, key.namespace):
            self._timers.pop(key, None)
            return NOTHING
        if entry.message.metadata.HasField("deletionTimestamp"):
            return NOTHING
        timers = self._timers.setdefault(key, _WorkloadTimers())
        copies = CopySet(view, entry, self._copies.get(key, ()))
        recorded = configuration.record_of(entry.message)
        desired = bindings.desired_record(view, entry, copies)
        is_blocked = bool(copies.missing and timers.rejection)
        must_wait = not is_blocked and (recorded.pending or desired.renames != recorded.renames)
        must_wait = must_wait and not release_marks.is_being_released(view, entry.message)
        if must_wait and (wait := _wait_for_quiet(view, entry, desired, timers, now)) is not None:
            return wait
        if copies.missing:
            return _create_copies(entry, copies, timers, now)
        timers.inputs, timers.rejection, timers.retry_at = None, "", 0.0
        if desired != recorded:
            return _write_record(view, entry, desired, timers)
        pinning = _sync_pins(view, entry, copies, timers, now)
        if pinning.actions:
            return pinning
        maintenance = _maintain_copies(view, entry, copies, timers, now)
        deadlines = filter(None, (pinning.requeue_at, maintenance.requeue_at))
        return replace(maintenance, requeue_at=min(deadlines, default=None))

    def _workload_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        key = ReconcileKey(entry.key.namespace, entry.key.name, resource=entry.key.resource)
        workload = entry.message
        is_involved = update.new is not None and (
            RECORD in workload.metadata.annotations
            or configuration.is_opted_in(workload)
            or rollouts.policy_of(workload) is not None
        )
        if not (is_involved or key in self._reads or key in self._copies or key in self._timers):
            return ()
        if update.old and update.new and _only_status_differs(update.old.message, workload):
            return ()
        for source in self._reads.pop(key, ()):
            multimaps.discard(self._readers, (key.namespace, source), key)
        if is_involved:
            record = configuration.record_of(workload)
            self._reads[key] = {(binding.resource, binding.source) for binding in record.bindings}
            self._reads[key].update(configuration.used_keys(workload.spec.template))
            # The last good revision may read sources that the template no longer names.
            for resource in (REPLICA_SETS, history.RESOURCE):
                for revision in view.by_index(resource, "owner", workload.metadata.uid):
                    kept = last_good.record_of(revision.message).bindings
                    self._reads[key].update((binding.resource, binding.name) for binding in kept)
            for source in self._reads[key]:
                self._readers.setdefault((key.namespace, source), set()).add(key)
        return (key,)

    def _source_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        resource, namespace, name = update.entry.key
        keys = sorted(self._readers.get((namespace, (resource, name)), ()))
        if update.old is not None and (owner := _workload_of_copy(update.old)):
            multimaps.discard(self._copies, owner, (resource, name))
            keys.append(owner)
        if update.new is not None and (owner := _workload_of_copy(update.new)):
            self._copies.setdefault(owner, set()).add((resource, name))
            keys.append(owner)
        return keys

    def _revision_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        old, new = update.old, update.new
        entry = new or old
        if entry is None or not (self._reads or self._copies):
            return ()
        if old and new and _revision_state(old) == _revision_state(new):
            return ()
        keys = (
            ReconcileKey(entry.key.namespace, owner.name, "", resource)
            for owner in entry.message.metadata.ownerReferences
            if (resource := _RESOURCES.get(owner.kind.lower()))
        )
        return [key for key in keys if key in self._copies or self._reads.get(key)]


def _wait_for_quiet(
    view: ClusterView,
    entry: CacheEntry[RollingWorkload],
    desired: ConfigurationRecord,
    timers: _WorkloadTimers,
    now: float,
) -> Decision | None:
    """Return the decision that delays a rollout for further changes, or None if it is due."""
    sources = (view.get(b.resource, entry.key.namespace, b.source) for b in desired.bindings)
    template = entry.message.spec.template.SerializeToString(deterministic=True)
    inputs = (template, [source and source.revision for source in sources])
    if timers.inputs is None:
        timers.first_change_at = now
    if inputs != timers.inputs:
        timers.inputs, timers.last_change_at = inputs, now
    quiet_at, latest_at = timers.last_change_at + QUIET_S, timers.first_change_at + DELAY_MAX_S
    if now >= min(quiet_at, latest_at):
        timers.is_churning = now < quiet_at
        return None
    recorded = configuration.record_of(entry.message)
    actions = []
    if not recorded.pending and not timers.is_churning:
        actions.append(_record_action(entry, recorded._replace(pending=PendingChange.SOURCE)))
    return Decision(actions, min(quiet_at, latest_at))


def _create_copies(
    entry: CacheEntry, copies: CopySet, timers: _WorkloadTimers, now: float
) -> Decision:
    """Create the missing copies. While they are rejected, let the workload go on without them."""
    if timers.rejection:
        timers.inputs = None
        fallback = bindings.fallback_record(entry, timers.rejection)
        if fallback != configuration.record_of(entry.message):
            return Decision([_record_action(entry, fallback)], timers.retry_at)
        if now < timers.retry_at:
            return Decision(requeue_at=timers.retry_at)
    timers.retry_at = now + RETRY_S

    def on_rejected(message: str) -> None:
        timers.rejection = message[:ERROR_CHARACTERS_MAX]

    return Decision(_creations(entry, copies, on_rejected))


def _creations(
    entry: CacheEntry, copies: CopySet, on_rejected: Callable[[str], None]
) -> list[WriteAction]:
    def create(resource: str, copy: ConfigMap | Secret) -> WriteAction:
        source = copy.metadata.annotations.get(configuration.COPY_OF, "").partition(" ")[0]
        prefix = f"{configuration.label(resource, source)} cannot be copied: "
        key = resource, entry.key.namespace, copy.metadata.name
        return WriteAction(
            Intent(IntentVerb.CREATE, *key, copy, caller=IDENTITY),
            failure_event=event_about(
                SOURCE, entry, "ConfigurationCopyFailed", prefix + "{error}", warning=True
            ),
            on_failure=lambda message: on_rejected(prefix + message),
        )

    return [create(key[0], copy) for key, copy in copies.missing.items()]


def _sync_pins(
    view: ClusterView, entry: CacheEntry, copies: CopySet, timers: _WorkloadTimers, now: float
) -> Decision:
    """Keep the copies that a rollback returns to, and the revisions' records of them."""
    review = pins.PinReview(view, entry, copies, timers.unsettled, now)
    actions = []
    for revision, record in review.records():
        if record != last_good.record_of(revision.message):
            changed = revision.copy_message()
            changed.metadata.annotations[last_good.RECORD] = record.encode()
            if record == last_good.LastGoodRecord():
                del changed.metadata.annotations[last_good.RECORD]
            actions.append(WriteAction(_update(revision, changed)))
    timers.unsettled = review.unsettled

    def on_rejected(_message: str) -> None:
        timers.pins_retry_at = now + RETRY_S

    if now >= timers.pins_retry_at:
        actions += _creations(entry, copies, on_rejected)
    deadlines = (timers.pins_retry_at, *(change.due_at for change in review.unsettled.values()))
    return Decision(actions[:WRITES_MAX], min((at for at in deadlines if at > now), default=None))


def _write_record(
    view: ClusterView, entry: CacheEntry, desired: ConfigurationRecord, timers: _WorkloadTimers
) -> Decision:
    """Write the record, which starts a rollout if it changes what the pods read."""
    recorded = configuration.record_of(entry.message)
    action = _record_action(entry, desired)
    if desired.changed and desired.renames != recorded.renames:
        text = f"Rolling out a new revision because {desired.cause}"
        action = replace(
            action, success_event=event_about(SOURCE, entry, "ConfigurationChanged", text)
        )
    repoints = _repoint_replica_sets(view, entry, desired) if timers.may_repoint else []
    if not repoints:
        return Decision([action])

    def on_rejected(_message: str) -> None:
        timers.may_repoint = False

    actions = [replace(write, on_failure=on_rejected) for write in (action, *repoints)]
    return Decision(actions, atomic=True)


def _repoint_replica_sets(
    view: ClusterView, entry: CacheEntry, desired: ConfigurationRecord
) -> list[WriteAction]:
    """Make outgoing ReplicaSets that predate the opt-in refer to copies of what they ran with.

    That restarts no pod, and lets the first change be undone. A ControllerRevision is immutable,
    so StatefulSets and DaemonSets have no equivalent.
    """
    renames = {
        (binding.resource, binding.name): binding.seen
        for binding in configuration.record_of(entry.message).bindings
        if binding.seen
        and binding.used == binding.source
        and (binding.resource, binding.name) in desired.renames
    }
    actions = []
    for owned in view.by_index(REPLICA_SETS, "owner", entry.message.metadata.uid):
        template = configuration.renamed(owned.message.spec.template, renames)
        if owned.message.spec.replicas and template != owned.message.spec.template:
            changed = owned.copy_message()
            changed.spec.template.CopyFrom(template)
            actions.append(WriteAction(_update(owned, changed)))
    return actions[:REPOINTED_MAX]


def _maintain_copies(
    view: ClusterView, entry: CacheEntry, copies: CopySet, timers: _WorkloadTimers, now: float
) -> Decision:
    """Adopt the copies of an earlier workload of this name, and delete those that nothing uses."""
    uid, namespace = entry.message.metadata.uid, entry.key.namespace
    actions = []
    for copy in copies.existing.values():
        if copy.owner != uid:
            adopted = copy.copy_message()
            adopted.metadata.ClearField("ownerReferences")
            adopted.metadata.ownerReferences.append(copies.owner)
            actions.append(WriteAction(_update(copy, adopted)))
    if actions:
        return Decision(actions[:WRITES_MAX])
    revisions = (REPLICA_SETS, history.RESOURCE)
    own = [entry, *(owned for name in revisions for owned in view.by_index(name, "owner", uid))]
    timers.unused_since = {
        key: timers.unused_since.get(key, now) for key in copies.existing if not _mention(own, key)
    }
    due = [key for key, since in timers.unused_since.items() if now >= since + UNUSED_S]
    if due:
        others = [other for name in ("pods", *revisions) for other in view.list(name, namespace)]
        for key in due[: configuration.SOURCES_MAX]:
            timers.unused_since[key] = now
            if not _mention(others, key):
                copy = copies.existing[key]
                delete = Intent.deletion_of(copy)
                actions.append(WriteAction(delete))
    oldest = min(timers.unused_since.values(), default=None)
    return Decision(actions, None if oldest is None else oldest + UNUSED_S)


def _mention(entries: Iterable[CacheEntry], key: SourceKey) -> bool:
    """Return whether any of the objects has a copy's name, which is distinctive, in any field."""
    name = key[1].encode()
    return any(name in entry.data for entry in entries)


def _record_action(entry: CacheEntry, record: ConfigurationRecord) -> WriteAction:
    workload = entry.copy_message()
    workload.metadata.annotations[RECORD] = record.encode()
    if record == ConfigurationRecord():
        del workload.metadata.annotations[RECORD]
    text = "The workload's configuration cannot be recorded: {error}"
    failure = event_about(SOURCE, entry, "ConfigurationRecordFailed", text, warning=True)
    return WriteAction(_update(entry, workload), failure_event=failure)


def _update(entry: CacheEntry, message: ApiObject) -> Intent:
    revision = entry.revision
    return Intent(IntentVerb.UPDATE, *entry.key, message, expect_revision=revision, caller=IDENTITY)


def _only_status_differs(old: RollingWorkload, new: RollingWorkload) -> bool:
    before, after = old.metadata, new.metadata
    return bool(
        (before.uid, before.generation) == (after.uid, after.generation)
        and before.annotations == after.annotations
    )


def _revision_state(revision: CacheEntry) -> object:
    annotations = revision.message.metadata.annotations
    return revision.owner, annotations.get(rollouts.RECORD), annotations.get(last_good.RECORD)


def _workload_of_copy(entry: CacheEntry) -> ReconcileKey | None:
    kind, _, name = origin_of(entry)[1].partition("/")
    resource = _RESOURCES.get(kind)
    return ReconcileKey(entry.key.namespace, name, resource=resource) if resource else None


REGISTRATION = ControllerRegistration(
    create=lambda _: ConfigurationController(), runs_in_plan=True, order=105
)


def register(controllers: ControllerRegistry) -> None:
    """Add the controllers of this feature."""
    controllers.add(REGISTRATION)
