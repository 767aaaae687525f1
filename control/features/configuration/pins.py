"""Decides which content of its sources a supervised revision returns to in a rollback.

`api.objects.last_good` explains the terms. Deployment tools write a ConfigMap before the workload,
so a change is not known at first to be a live update. It counts as one, and as the new good
content, once no release has followed it for `SETTLE_S` and the pods are still ready. Any other
difference that is seen during a rollout belongs to the release, and pins the source.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cached_property
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import configuration, last_good, rollouts
from holdfast.api.objects.configuration import SourceBinding, SourceKey
from holdfast.api.objects.last_good import LastGoodRecord
from holdfast.api.objects.rollouts import RevisionPhase
from holdfast.control.controllers import history
from holdfast.control.controllers.deployment import revisions
from holdfast.control.controllers.supervision import RevisionedWorkload, effective_workload
from holdfast.control.features.configuration.bindings import REPLICA_SETS
from holdfast.control.features.rollouts import pod_checks as health

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.configuration.copies import CopySet

SETTLE_S = 30.0
UNPROVEN_SETTLE_S = 2.0
"""The wait for a revision that is not known to be good, and so has no good content to lose."""
SETTLE_MAX_S = 300.0
"""The longest wait for a source that keeps changing."""


class UnsettledChange(NamedTuple):
    """A change of a source that may yet turn out to be part of a release."""

    store_revision: int
    """That of the source, or 0 if it was deleted."""
    first_seen_at: float
    due_at: float


UnsettledChanges = Mapping[tuple[str, SourceKey], UnsettledChange]
"""By the name of the workload's revision, and the source."""


class PinReview:
    """One reconcile of the records on a workload's revisions."""

    def __init__(
        self,
        view: ClusterView,
        entry: CacheEntry,
        copies: CopySet,
        unsettled: UnsettledChanges,
        now: float,
    ) -> None:
        """`entry` must have no pending change. `unsettled` is that of the previous review."""
        self._view, self._copies, self._earlier, self._now = view, copies, unsettled, now
        self._workload = _with_revisions(view, entry)
        self.unsettled: dict[tuple[str, SourceKey], UnsettledChange] = {}

    def records(self) -> Iterator[tuple[CacheEntry, LastGoodRecord]]:
        """Yield each revision with the record that it should have.

        A record names only copies that exist. The others are left in `copies.missing`.
        """
        workload = self._workload
        is_supervised = rollouts.policy_of(workload.entry.message) is not None
        has_stable = RevisionPhase.STABLE in map(_phase, workload.revisions)
        for revision in workload.revisions:
            phase, recorded = _phase(revision), last_good.record_of(revision.message)
            may_return = _is_proven(revision) or revision is workload.new or not has_stable
            if is_supervised and may_return and phase is not RevisionPhase.FAILED:
                yield revision, self._record(revision, recorded)
            else:
                yield revision, LastGoodRecord(was_pinned=recorded.was_pinned)

    def _record(self, revision: CacheEntry, recorded: LastGoodRecord) -> LastGoodRecord:
        new = self._workload.new
        is_rolled_back = new is not None and _phase(new) is RevisionPhase.FAILED
        is_releasing = revision is not new and not (is_rolled_back and recorded.is_rolled_back)
        previous = {(binding.resource, binding.name): binding for binding in recorded.bindings}
        message = revision.message
        template = (
            history.template_of(message) if self._workload.in_place else message.spec.template
        )
        read = configuration.used_keys(template)
        candidates = (
            self._bind(revision, key, keys, previous.get(key), is_releasing=is_releasing)
            for key, keys in islice(read.items(), configuration.SOURCES_MAX)
        )
        record = LastGoodRecord(tuple(filter(None, candidates)))
        return record._replace(
            is_rolled_back=is_rolled_back and bool(record.bindings),
            was_pinned=recorded.was_pinned or bool(record.pins),
        )

    def _bind(
        self,
        revision: CacheEntry,
        key: SourceKey,
        keys: frozenset[str] | None,
        previous: SourceBinding | None,
        *,
        is_releasing: bool,
    ) -> SourceBinding | None:
        """Return the binding of one source, or None if no good content is known for it."""
        (resource, name), copies = key, self._copies
        source = self._view.get(resource, revision.key.namespace, name)
        if source is not None and not configuration.is_copyable(source.message):
            return None
        is_wanted = revision is self._workload.new

        def with_present_content(used: str, fallback: SourceBinding | None) -> SourceBinding | None:
            seen = copies.copy_of(source, keys, "") if source else ""
            if (resource, seen) in copies.missing:
                return fallback
            return SourceBinding(resource, name, name, seen, used) if seen or used != name else None

        good = previous and (previous.seen if previous.used == name else previous.used)
        if previous is None or not good or (resource, good) not in copies.existing:
            return with_present_content(name, None) if is_wanted else None
        if self._has_content(source, keys, good):
            return previous._replace(seen=good, used=name)
        if is_releasing or (source is None and not is_wanted):
            return with_present_content(good, previous._replace(used=good))
        if self._has_content(source, keys, previous.seen):
            return previous
        if not self._has_settled(revision, key, source):
            return previous
        # A pin ends only once the failed template has left the spec.
        return with_present_content(name if is_wanted and source else previous.used, previous)

    def _has_content(
        self, source: CacheEntry | None, keys: frozenset[str] | None, copy_name: str
    ) -> bool:
        """Return whether a source equals a copy. The name "" stands for a missing source."""
        if source is None:
            return not copy_name
        copy = self._copies.existing.get((source.key.resource, copy_name))
        content = configuration.content_of(source.message, keys)
        return copy is not None and configuration.content_of(copy.message) == content

    def _has_settled(self, revision: CacheEntry, key: SourceKey, source: CacheEntry | None) -> bool:
        """Return whether a change counts as a live update, and note it in `unsettled`."""
        now, store_revision = self._now, source.revision if source else 0
        is_proven = _is_proven(revision)
        change = self._earlier.get((revision.key.name, key))
        if change is None or change.store_revision != store_revision:
            first_seen_at = change.first_seen_at if change else now
            due_at = now + (SETTLE_S if is_proven else UNPROVEN_SETTLE_S)
            due_at = min(due_at, first_seen_at + SETTLE_MAX_S)
            change = UnsettledChange(store_revision, first_seen_at, due_at)
        is_read = key not in last_good.record_of(revision.message).pins
        if change.due_at <= now and is_proven and is_read and revision.key.name in self._failing:
            change = change._replace(due_at=now + SETTLE_S)
        self.unsettled[revision.key.name, key] = change
        return change.due_at <= now

    @cached_property
    def _failing(self) -> set[str]:
        """The names of the revisions whose pods are mostly not ready."""
        return {
            name
            for name, pods in self._workload.pods(self._view).items()
            if health.is_failing(health.placed_pods(self._view, pods))
        }


def _with_revisions(view: ClusterView, entry: CacheEntry) -> RevisionedWorkload:
    workload, uid = effective_workload(entry.message), entry.message.metadata.uid
    assert workload is not None
    if entry.key.resource == revisions.RESOURCE:
        owned = view.by_index(REPLICA_SETS, "owner", uid)
        new = revisions.find_new_set(workload, owned)
        olds = [old for old in owned if old is not new]
    else:
        new, olds = history.load(view, uid, workload.spec.template)
    return RevisionedWorkload(entry, new, olds, replicas=0)


def _is_proven(revision: CacheEntry) -> bool:
    """Return whether a revision is the last good one, or an earlier one that an undo returns to."""
    record = rollouts.record_of(revision.message)
    if record is None or record.superseded:
        return False
    return record.phase is RevisionPhase.STABLE or record.is_undo


def _phase(revision: CacheEntry) -> RevisionPhase | None:
    record = rollouts.record_of(revision.message)
    return None if record is None or record.superseded else record.phase
