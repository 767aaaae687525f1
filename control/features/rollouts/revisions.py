"""Gives ReplicaSets and ControllerRevisions one interface, for the supervisor of rollouts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.objects import rollouts
from holdfast.api.rollout import status
from holdfast.control.controllers import history
from holdfast.control.controllers.reconcile import ClusterView, WriteAction
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.rollouts import RevisionRecord
    from holdfast.control.cache import CacheEntry

SeriesKey = tuple[str, str, str]
"""The namespace, controller and revision in the labels of a revision's requests."""


class RevisionedWorkload(NamedTuple):
    """A stored Deployment, StatefulSet or DaemonSet with its revisions."""

    entry: CacheEntry
    new: CacheEntry | None
    """The revision that the workload asks for, or None if it does not exist yet."""
    olds: Sequence[CacheEntry]
    replicas: int

    @property
    def kind(self) -> str:
        """Return the workload's kind."""
        return str(self.entry.message.DESCRIPTOR.name)

    @property
    def in_place(self) -> bool:
        """Return whether the workload owns its pods, and replaces each in its place."""
        return self.kind != "Deployment"

    @property
    def revisions(self) -> Sequence[CacheEntry]:
        """Return all revisions."""
        return [*self.olds, self.new] if self.new else self.olds

    def pod_owner(self, revision: CacheEntry) -> str:
        """Return the uid of the owner of a revision's pods."""
        return str((self.entry if self.in_place else revision).message.metadata.uid)

    def pods(self, view: ClusterView) -> dict[str, list[core.Pod]]:
        """Return the pods of each revision, by its name."""
        if not self.in_place:
            return {
                revision.key.name: [
                    pod.message for pod in view.by_index("pods", "owner", self.pod_owner(revision))
                ]
                for revision in self.revisions
            }
        by_label: dict[str | None, list[core.Pod]] = {}
        for pod in view.by_index("pods", "owner", self.entry.message.metadata.uid):
            label = pod.message.metadata.labels.get(history.LABEL)
            by_label.setdefault(label, []).append(pod.message)
        return {
            revision.key.name: by_label.get(self._pod_label(revision), [])
            for revision in self.revisions
        }

    def series(self, revision: CacheEntry) -> SeriesKey:
        """Return the key of a revision's requests."""
        _, namespace, name = self.entry.key
        if self.in_place:
            return namespace, f"{self.kind}/{name}", self._pod_label(revision)
        return namespace, f"ReplicaSet/{revision.key.name}", ""

    def pod_labels(self) -> Any:
        """Return the labels of the new pods."""
        return self.entry.message.spec.template.metadata.labels

    def _pod_label(self, revision: CacheEntry) -> str:
        return revision.key.name if self.kind == "StatefulSet" else history.hash_of(revision)


def number_of(revision: CacheEntry) -> int:
    """Return the number that `rollout history` shows."""
    if revision.key.resource == history.RESOURCE:
        return int(revision.message.revision)
    return status.revision_of(revision.message)


def annotate(
    revision: CacheEntry, record: RevisionRecord | None, percent: int | None, number: int = 0
) -> list[WriteAction]:
    """Return the write, if one is needed, that sets a revision's record and share of requests.

    None removes them. A `number` renumbers the revision.
    """
    values = {
        rollouts.RECORD: None if record is None else record.encode(),
        rollouts.CANARY_TRAFFIC: None if percent is None else str(percent),
    }
    annotations = revision.message.metadata.annotations
    if not number and all(annotations.get(key) == value for key, value in values.items()):
        return []
    changed = _copy(revision)
    for key, value in values.items():
        if value is None:
            changed.metadata.annotations.pop(key, None)
        else:
            changed.metadata.annotations[key] = value
    if number and revision.key.resource == history.RESOURCE:
        changed.revision = number
    elif number:
        changed.metadata.annotations[status.REVISION] = str(number)
    return [_update(revision, changed)]


def remove_action(workload: CacheEntry) -> WriteAction:
    """Return the write that removes a workload's action annotation."""
    changed = _copy(workload)
    changed.metadata.annotations.pop(rollouts.ACTION, None)
    return _update(workload, changed)


def _copy(entry: CacheEntry) -> Any:
    message = type(entry.message)()
    message.CopyFrom(entry.message)
    return message


def _update(entry: CacheEntry, message: Any) -> WriteAction:
    return WriteAction(
        Intent(IntentVerb.UPDATE, *entry.key, message, expect_revision=entry.revision)
    )
